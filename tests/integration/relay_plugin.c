/* relay_plugin.c - a plug-in for trace.sh. Its behaviour casts 17 to an address when it is called. */
#include "dozor.h"

static int init(dz_context *context, dz_reader *args, void **state)
{
    (void)context, (void)args;
    *state = NULL;
    return 0;
}

static int call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    (void)state, (void)from;
    if (!dz_reader_is(message, "relay"))
        return DZ_ERROR_BAD_ARGUMENT;

    dz_builder *value = dz_builder_new();
    dz_builder_int(value, 17);
    int err = dz_context_cast_address(context, "<@sites/north/meter>", value);
    dz_builder_free(value);
    dz_builder_string(reply, "relayed");
    return err;
}

DZ_API int dozor_plugin(dz_host *host);

DZ_API int dozor_plugin(dz_host *host)
{
    static const dz_native_behavior relay = {.size = sizeof relay, .init = init, .call = call};
    return dz_host_register_behavior(host, "relay", &relay);
}
