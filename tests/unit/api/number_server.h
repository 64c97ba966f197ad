/* number_server.h - a C behaviour that stores a number, and helpers to start and call it. */
#ifndef TESTS_API_NUMBER_SERVER_H
#define TESTS_API_NUMBER_SERVER_H

#include "hosted.h"

static inline int number_server_init(dz_context *context, dz_reader *args, void **state)
{
    uint32_t count = 0;
    int64_t start = 0;
    dz_reader_array(args, &count);
    if (count > 0 && !dz_reader_int(args, &start))
        return dz_context_fail(context, -1, "the start is no number");
    int64_t *number = malloc(sizeof *number);
    *number = start;
    *state = number;
    return 0;
}

static inline int number_server_call(dz_context *context, void *state, dz_reader *message, dz_from from,
                                     dz_builder *reply)
{
    int64_t *number = state;
    if (dz_reader_is(message, "crash"))
        return dz_context_fail(context, -1, "as you wish");
    if (dz_reader_is(message, "silence"))
        return DZ_NO_REPLY;
    if (dz_reader_is(message, "later")) {
        dz_builder_string(reply, "now");
        assert_int_equal(dz_context_reply(context, from, reply), 0);
        return DZ_NO_REPLY;
    }
    if (!dz_reader_is(message, "get"))
        return DZ_UNHANDLED;
    dz_builder_int(reply, *number);
    return 0;
}

static inline int number_server_cast(dz_context *context, void *state, dz_reader *message)
{
    (void)context;
    dz_reader_int(message, state);
    return 0;
}

static const dz_native_behavior number_server = {
    .size = sizeof number_server,
    .init = number_server_init,
    .call = number_server_call,
    .cast = number_server_cast,
    .free_state = free,
};

static inline int spawn(struct hosted *f, const char *behavior, const char *name, dz_process *out)
{
    return hosted_spawn(f, behavior, "{}", name, out);
}

static inline int call(struct hosted *f, dz_process to, const char *text, uint64_t timeout_ms,
                       dz_reader *value)
{
    dz_builder_clear(f->b);
    dz_builder_string(f->b, text);
    return hosted_wait(f, dz_host_call(f->host, to, f->b, timeout_ms, dz_future_done, f->future), value);
}

#endif
