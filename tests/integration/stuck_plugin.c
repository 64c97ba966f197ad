/* stuck_plugin.c - a plug-in for runaway.sh. Its behaviour never returns, and the message selects where it gets stuck. */
#include "dozor.h"

#include <stdlib.h>
#include <unistd.h>

static volatile unsigned turns;

static int init(dz_context *context, dz_reader *args, void **state)
{
    dz_builder *message = dz_builder_new();
    int silent[2];
    (void)args;
    *state = NULL;
    dz_builder_nil(message);
    int err = dz_context_start_timer(context, 600, message, NULL); /* still pending when the worker is lost */
    dz_builder_free(message);
    if (err || pipe(silent))
        return -1;
    return dz_context_watch_fd(context, silent[0], DZ_READABLE); /* likewise */
}

static int info(dz_context *context, void *state, dz_reader *message)
{
    (void)context, (void)state, (void)message;
    return 0;
}

static void ask_the_core(dz_context *context)
{
    for (;;)
        (void)dz_context_monitor(context, dz_context_self(context));
}

static void use_the_heap(void)
{
    void *volatile block;
    for (;;) {
        block = malloc(100 + turns++ % 100);
        free(block);
    }
}

/* Loops forever in the core ("core"), in the allocator ("heap"), in a system call ("blocked"), or otherwise in its own code. */
static void never_return(dz_context *context, const dz_reader *message)
{
    if (dz_reader_is(message, "core"))
        ask_the_core(context);
    if (dz_reader_is(message, "heap"))
        use_the_heap();
    while (dz_reader_is(message, "blocked"))
        pause();
    for (;;)
        turns++;
}

static int call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    (void)state;
    (void)from;
    if (!dz_reader_is(message, "hello"))
        never_return(context, message);
    dz_builder_string(reply, "hello");
    return 0;
}

static int cast(dz_context *context, void *state, dz_reader *message)
{
    (void)state;
    never_return(context, message);
    return 0;
}

DZ_API int dozor_plugin(dz_host *host);

DZ_API int dozor_plugin(dz_host *host)
{
    static const dz_native_behavior stuck = {
        .size = sizeof stuck, .init = init, .call = call, .cast = cast, .info = info};
    return dz_host_register_behavior(host, "stuck", &stuck);
}
