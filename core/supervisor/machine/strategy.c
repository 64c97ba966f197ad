#include "supervisor/machine/strategy.h"

#include "base/assert.h"
#include "proc/message.h"
#include "term/read.h"

enum strategy_scope strategy_scope_of(enum strategy strategy)
{
    switch (strategy) {
    case ONE_FOR_ALL:
        return SCOPE_ALL;
    case REST_FOR_ONE:
        return SCOPE_SUFFIX;
    case ONE_FOR_ONE:
    case SIMPLE_ONE_FOR_ONE:
        break;
    }
    return SCOPE_SELF;
}

bool strategy_reason_is_normal(const uint8_t *reason, size_t len)
{
    return reason_is(reason, len, "normal") || reason_is(reason, len, "shutdown") ||
           read_field_is(reason, len, "code", "shutdown");
}

bool strategy_reason_is_too_old(const uint8_t *reason, size_t len)
{
    return read_field_is(reason, len, "code", "saved_by_newer");
}

bool strategy_restarts(enum restart restart, const uint8_t *reason, size_t len)
{
    switch (restart) {
    case PERMANENT:
        return true;
    case TRANSIENT:
        return !strategy_reason_is_normal(reason, len);
    case TEMPORARY:
        break;
    }
    return false;
}

const char *strategy_name(enum strategy strategy)
{
    static const char *const names[] = {"one_for_one", "one_for_all", "rest_for_one", "simple_one_for_one"};
    ASSERT((unsigned)strategy < 4);
    return names[strategy];
}
