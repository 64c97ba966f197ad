/* native.c - the sender written in C for the test matrix in cells.lua. A call contains a list of
 * destinations, each followed by a message to cast to that destination. */
#include "dozor.h"

#include <stdio.h>

static int init(dz_context *context, dz_reader *args, void **state)
{
    (void)context, (void)args;
    *state = nullptr;
    return 0;
}

/* A full mailbox is not an error here, because judge.lua checks which messages have arrived. */
static void cast_next(dz_context *context, dz_reader *list, dz_builder *value)
{
    dz_process to;
    const char *text = "";
    size_t len = 0;
    bool is_pid = dz_reader_process(list, &to);
    if (!is_pid)
        (void)dz_reader_string(list, &text, &len);

    char name[256];
    (void)snprintf(name, sizeof name, "%.*s", (int)len, text);
    dz_builder_clear(value);
    dz_builder_copy(value, list);
    (void)dz_reader_skip(list);

    if (name[0] == '<')
        (void)dz_context_cast_address(context, name, value);
    else
        (void)dz_context_cast(context, is_pid ? to : dz_host_find_process(dz_context_host(context), name),
                              value);
}

static int call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    (void)state, (void)from;
    uint32_t count;
    dz_builder *value = dz_builder_new();
    if (dz_reader_array(message, &count))
        for (uint32_t i = 0; i < count; i += 2)
            cast_next(context, message, value);

    dz_builder_free(value);
    dz_builder_bool(reply, true);
    return 0;
}

DZ_API int dozor_plugin(dz_host *host);

DZ_API int dozor_plugin(dz_host *host)
{
    static const dz_native_behavior sender = {.size = sizeof sender, .init = init, .call = call};
    return dz_host_register_behavior(host, "native_sender", &sender);
}
