/* test_transport.c - the names that logs and events use for refusals and for close reasons. */
#include "../base/check.h"
#include <string.h>
#include "net/transport.h"

static void every_refusal_has_a_unique_name(void **state)
{
    (void)state;
    static const enum refusal all[] = {
        REFUSAL_NONE,   REFUSAL_VERSION,  REFUSAL_SELF,        REFUSAL_WRONG_RECEIVER,
        REFUSAL_STALE,  REFUSAL_SECRET,   REFUSAL_BUSY,        REFUSAL_INSECURE,
        REFUSAL_DENIED, REFUSAL_STOPPING, REFUSAL_GARBAGE,     REFUSAL_TIMEOUT,
        REFUSAL_CLOSED, REFUSAL_CONNECT,  REFUSAL_UNREACHABLE, REFUSAL_LIMIT};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        assert_string_not_equal(refusal_name(all[i]), "unknown");
        for (size_t k = 0; k < i; k++)
            assert_string_not_equal(refusal_name(all[k]), refusal_name(all[i]));
    }
    assert_string_equal(refusal_name(REFUSAL_SECRET), "secret_mismatch");
    assert_string_equal(refusal_name(REFUSAL_CONNECT), "connection_refused");
    assert_string_equal(refusal_name((enum refusal)20), "unknown");
    assert_string_equal(refusal_name((enum refusal)99), "unknown");
}

static void every_close_reason_has_a_unique_name(void **state)
{
    (void)state;
    const char *names[PEER_REPLACED + 1];
    for (int i = PEER_EOF; i <= PEER_REPLACED; i++) {
        names[i] = peer_closed_name((enum peer_closed)i);
        assert_string_not_equal(names[i], "unknown");
        for (int k = PEER_EOF; k < i; k++)
            assert_string_not_equal(names[k], names[i]);
    }
    assert_string_equal(peer_closed_name(PEER_GOODBYE), "goodbye");
    assert_string_equal(peer_closed_name((enum peer_closed)99), "unknown");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_refusal_has_a_unique_name),
        cmocka_unit_test(every_close_reason_has_a_unique_name),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
