/* visits.c - a program with a durable counter in C, which it calls by its address: visits REQUEST_ID */
#include <dozor.h>
#include <stdio.h>
#include <stdlib.h>

static int init(dz_context *context, dz_reader *args, void **state)
{
    (void)context, (void)args;
    *state = calloc(1, sizeof(int64_t));
    return *state ? 0 : DZ_ERROR_OUT_OF_MEMORY;
}

static int call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    (void)context, (void)message, (void)from;
    dz_builder_int(reply, ++*(int64_t *)state);
    return 0;
}

/* These two callbacks make the behaviour durable. */
static int save(dz_context *context, const void *state, dz_builder *value)
{
    (void)context;
    dz_builder_int(value, *(const int64_t *)state);
    return 0;
}

static int load(dz_context *context, void *state, dz_reader *value)
{
    (void)context;
    return dz_reader_int(value, state) ? 0 : DZ_ERROR_BAD_FORMAT;
}

/* Counts a visit to the page "home". argv[1] is the request id. */
int main(int argc, char **argv)
{
    if (argc != 2) {
        fputs("usage: visits REQUEST_ID\n", stderr);
        return 2;
    }

    static const dz_native_behavior page = {
        .size = sizeof page, .init = init, .call = call, .free_state = free, .save = save, .load = load};
    dz_host_options options;
    dz_host *host;
    dz_host_options_init(&options);
    options.store = "visits-state";
    options.log_level = "warn";
    if (dz_host_new(&host, &options) || dz_host_register_behavior(host, "page", &page) || dz_host_start(host))
        return 1;

    dz_builder *value = dz_builder_new();
    dz_future *future = dz_future_new();
    dz_reader reply;
    dz_builder_lua(value, "{ name = 'pages', child_template = { behavior = 'page' } }", NULL);
    dz_host_start_shared_supervisor(host, value, dz_future_done, future);
    int err = dz_future_wait(future, &reply);
    if (!err) {
        char home[DZ_ADDRESS_MAX];
        dz_call_options once = {.size = sizeof once, .id = argv[1]};
        dz_address(home, sizeof home, "pages", "home");
        dz_builder_clear(value);
        dz_builder_string(value, "visit");
        dz_host_call_address(host, home, value, 15000, &once, dz_future_done, future);
        err = dz_future_wait(future, &reply);
    }

    char text[256];
    dz_reader_print(&reply, text, sizeof text); /* the count, or the error */
    puts(text);
    dz_future_free(future);
    dz_builder_free(value);
    dz_host_free(host);
    return err != 0;
}
