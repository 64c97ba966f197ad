/* parser.c - a plug-in with the first stage of the pipeline. It is called with a line such as "north oven 64.5", and
 * casts { site = "north", machine = "oven", celsius = 64.5 } to the window. */
#include <dozor.h>

#include <math.h>
#include <stdio.h>
#include <string.h>

struct reading {
    char site[32];
    char machine[32];
    double celsius;
};

/* Returns false unless the message is a string with two names and a finite number. */
static bool parse(dz_reader *message, struct reading *out)
{
    char line[128], extra;
    const char *text;
    size_t len;
    if (!dz_reader_string(message, &text, &len) || len >= sizeof line)
        return false;
    memcpy(line, text, len);
    line[len] = '\0';

    int count = sscanf(line, "%31s%*[ ]%31s%*[ ]%lf %c", out->site, out->machine, &out->celsius, &extra);
    return count == 3 && isfinite(out->celsius);
}

static int forward(dz_context *context, const struct reading *reading)
{
    char window[DZ_ADDRESS_MAX];
    int err = dz_address(window, sizeof window, "pipeline", "window");
    if (err)
        return err;

    dz_builder *message = dz_builder_new();
    dz_builder_map(message, 3);
    dz_builder_string(message, "site");
    dz_builder_string(message, reading->site);
    dz_builder_string(message, "machine");
    dz_builder_string(message, reading->machine);
    dz_builder_string(message, "celsius");
    dz_builder_number(message, reading->celsius);
    err = dz_context_cast_address(context, window, message);
    dz_builder_free(message);
    return err;
}

static int parser_init(dz_context *context, dz_reader *args, void **state)
{
    (void)context;
    (void)args;
    *state = NULL;
    return 0;
}

/* A bad line is refused without a crash, which would restart the whole pipeline. */
static int parser_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    struct reading reading;
    (void)state;
    if (!parse(message, &reading))
        return dz_context_reply_error(context, from, "bad_line", "expected SITE MACHINE CELSIUS", NULL);
    dz_builder_bool(reply, true);
    return forward(context, &reading);
}

int dozor_plugin(dz_host *host)
{
    static const dz_native_behavior parser = {
        .size = sizeof parser, .init = parser_init, .call = parser_call};
    return dz_host_register_behavior(host, "parser", &parser);
}
