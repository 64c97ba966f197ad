/* words.c - a plug-in: a behaviour in C that counts words, started and supervised from Lua by its name.
 *
 *     cc -shared -fPIC -Icore/include examples/plugin/words.c -o words.so
 *     dozor run --plugin words.so examples/plugin/main.lua */
#include <dozor.h>

#include <stdlib.h>

struct words {
    int64_t count;
};

static int words_init(dz_context *context, dz_reader *args, void **state)
{
    (void)args;
    *state = calloc(1, sizeof(struct words));
    return *state ? 0 : dz_context_fail(context, -1, "out of memory");
}

/* Counts the words in a string. Any other message crashes the process, as an error in Lua code would. */
static int words_cast(dz_context *context, void *state, dz_reader *message)
{
    struct words *words = state;
    const char *text;
    size_t len;
    if (!dz_reader_string(message, &text, &len))
        return dz_context_fail(context, -1, "only a string has words");
    for (size_t i = 0; i < len; i++)
        words->count += text[i] != ' ' && (i == 0 || text[i - 1] == ' ');
    return 0;
}

static int words_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    const struct words *words = state;
    (void)context;
    (void)from;
    if (!dz_reader_is(message, "count"))
        return DZ_UNHANDLED;
    dz_builder_int(reply, words->count);
    return 0;
}

int dozor_plugin(dz_host *host)
{
    static const dz_native_behavior words = {
        .size = sizeof words,
        .init = words_init,
        .call = words_call,
        .cast = words_cast,
        .free_state = free,
    };
    return dz_host_register_behavior(host, "words", &words);
}
