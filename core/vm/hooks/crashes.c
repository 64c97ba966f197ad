#include "vm/hooks/crashes.h"

#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "proc/message.h"
#include "term/read.h"
#include "term/term.h"

/* The errors that correct code can get when nodes, connections or the store fail. */
static const char *const fault_codes[] = {"call_failed",
                                          "child_start_failed",
                                          "connect_failed",
                                          "fenced",
                                          "noconnection",
                                          "noproc",
                                          "no_available_node",
                                          "owned_elsewhere",
                                          "store_unavailable",
                                          "superseded",
                                          "supervisor_not_found",
                                          "timeout",
                                          NULL};
static const char *const refusal_codes[] = {"saved_by_newer", "saved_by_another_behavior", NULL};

void crashes_init(struct crash_tally *c)
{
    *c = (struct crash_tally){.count = 0};
    pthread_mutex_init(&c->lock, NULL);
    buf_init(&c->expected);
    buf_init(&c->first);
}

void crashes_fini(struct crash_tally *c)
{
    buf_fini(&c->first);
    buf_fini(&c->expected);
    pthread_mutex_destroy(&c->lock);
}

void crashes_expect(struct crash_tally *c, const char *text)
{
    pthread_mutex_lock(&c->lock);
    int err = buf_append(&c->expected, text, strlen(text) + 1);
    ASSERT(err == OK);
    pthread_mutex_unlock(&c->lock);
}

static bool has_code(const struct blob *reason, const char *const *codes)
{
    for (; *codes; codes++)
        if (read_field_is(reason->data, reason->len, "code", *codes))
            return true;
    return false;
}

static bool is_expected(const struct crash_tally *c, const struct blob *reason)
{
    char error[1024];
    term_error_text(reason->data, reason->len, error, sizeof error);

    for (size_t at = 0; at < c->expected.len;) {
        const char *text = (const char *)c->expected.data + at;
        if (strstr(error, text))
            return true;
        at += strlen(text) + 1;
    }
    return false;
}

void crashes_add(struct crash_tally *c, const struct blob *reason, const struct log_field *fields,
                 size_t count)
{
    if (!c)
        return;

    pthread_mutex_lock(&c->lock);
    bool counts = !is_expected(c, reason) && !(c->has_faults && has_code(reason, fault_codes));
    if (counts && c->count++ == 0) {
        int err = log_format_text(&c->first, "process crashed", fields, count);
        ASSERT(err == OK);
        c->is_unreadable = has_code(reason, refusal_codes);
    }
    pthread_mutex_unlock(&c->lock);
}

uint32_t crashes_count(struct crash_tally *c)
{
    pthread_mutex_lock(&c->lock);
    uint32_t count = c->count;
    pthread_mutex_unlock(&c->lock);
    return count;
}

uint32_t crashes_take(struct crash_tally *c, struct buf *report)
{
    pthread_mutex_lock(&c->lock);
    uint32_t count = c->count;
    *report = c->first;

    buf_init(&c->first);
    buf_clear(&c->expected);
    c->count = 0;
    c->has_faults = false;
    pthread_mutex_unlock(&c->lock);
    return count;
}
