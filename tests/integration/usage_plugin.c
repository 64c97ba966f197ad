/* usage_plugin.c - a plug-in for usage.sh. Its behaviour sets a gauge that is labelled with its argument, and uses the
 * CPU when it is called. */
#include <stdio.h>

#include "dozor.h"

static int init(dz_context *context, dz_reader *args, void **state)
{
    static const char *const labels[] = {"feed", NULL};
    dz_metric_options options = {.size = sizeof options, .type = DZ_METRIC_GAUGE, .labels = labels};
    dz_metric *lag;
    const char *text;
    size_t len;
    uint32_t count;
    char id[16];
    if (!dz_reader_array(args, &count) || !dz_reader_string(args, &text, &len))
        return DZ_ERROR_BAD_ARGUMENT;

    *state = NULL;
    snprintf(id, sizeof id, "%.*s", (int)len, text);
    int err = dz_host_define_metric(dz_context_host(context), "lag", &options, &lag);
    return err ? err : dz_metric_set(lag, 7, (const char *const[]){id});
}

static int call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    (void)context, (void)state, (void)message, (void)from;
    for (volatile int i = 0; i < 5000000; i = i + 1)
        continue;

    dz_builder_string(reply, "decoded in C");
    return 0;
}

DZ_API int dozor_plugin(dz_host *host);

DZ_API int dozor_plugin(dz_host *host)
{
    static const dz_native_behavior decoder = {.size = sizeof decoder, .init = init, .call = call};
    return dz_host_register_behavior(host, "decoder", &decoder);
}
