/* native.c - the matrix's worker in C. It handles the messages of worker.lua, and leaves the same marks. */
#include "dozor.h"

#include <stdio.h>
#include <stdlib.h>

#define POLL_MS 400

struct worker {
    char path[128];
    int64_t count;
    dz_from poll; /* the client has one poll open at a time */
};

static void mark(dz_context *context, const struct worker *w, const char *what, int64_t value)
{
    dz_host *host = dz_context_host(context);
    char pid[128];
    dz_host_process_text(host, dz_context_self(context), pid, sizeof pid);

    FILE *file = fopen("marks", "a");
    if (!file)
        abort();
    fprintf(file, "%s\t%s\t%s\t%s\t%lld\n", w->path, what, dz_host_node(host), pid, (long long)value);
    fclose(file);
}

static int init(dz_context *context, dz_reader *args, void **state)
{
    const char *path;
    size_t len;
    uint32_t count;
    if (!dz_reader_array(args, &count) || !dz_reader_string(args, &path, &len))
        return DZ_ERROR_BAD_ARGUMENT;
    struct worker *w = calloc(1, sizeof *w);
    if (!w)
        return DZ_ERROR_OUT_OF_MEMORY;

    snprintf(w->path, sizeof w->path, "%.*s", (int)len, path);
    mark(context, w, "init", 0);
    *state = w;
    return 0;
}

static int call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    struct worker *w = state;
    if (dz_reader_is(message, "add")) {
        dz_builder_int(reply, ++w->count);
        return 0;
    }

    mark(context, w, "poll", 0);
    w->poll = from;
    dz_builder_bool(reply, true);
    int err = dz_context_start_timer(context, POLL_MS, reply, NULL);
    return err ? err : DZ_NO_REPLY;
}

static int cast(dz_context *context, void *state, dz_reader *message)
{
    int64_t serial;
    if (!dz_reader_int(message, &serial))
        return DZ_ERROR_BAD_ARGUMENT;
    mark(context, state, "cast", serial);
    return 0;
}

static int info(dz_context *context, void *state, dz_reader *message)
{
    struct worker *w = state;
    if (dz_reader_is(message, "census")) {
        mark(context, w, "alive", w->count);
    } else if (dz_reader_is(message, "finish")) {
        mark(context, w, "finish", 0);
        dz_context_exit(context, NULL);
    } else {
        dz_builder *reply = dz_builder_new();
        dz_builder_bool(reply, true);
        (void)dz_context_reply(context, w->poll, reply); /* the client notices a lost reply */
        dz_builder_free(reply);
    }
    return 0;
}

static void terminate(dz_context *context, void *state, dz_reader *reason)
{
    (void)reason;
    mark(context, state, "terminate", 0);
}

DZ_API int dozor_plugin(dz_host *host);

DZ_API int dozor_plugin(dz_host *host)
{
    static const dz_native_behavior native = {.size = sizeof native,
                                              .init = init,
                                              .call = call,
                                              .cast = cast,
                                              .info = info,
                                              .terminate = terminate,
                                              .free_state = free};
    return dz_host_register_behavior(host, "native", &native);
}
