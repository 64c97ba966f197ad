/* simulated.h - sets up a cluster for the simulator, with configs as strings and scripts as files.
 * Owns:    the files of the test, the settings.
 * Threads: one. */
#ifndef TESTS_HOST_SIMULATED_H
#define TESTS_HOST_SIMULATED_H

#include "../supervisor/machine/literal.h"
#include "files.h"
#include "base/err.h"
#include "cli/sim_run.h"

#define SIMULATED_A "a@127.0.0.1:4601"
#define SIMULATED_B "b@127.0.0.1:4602"

struct simulated {
    struct files files;
    struct capture captured;
    struct up_settings up;
    struct string_list behaviors;
    struct sim_options options;
};

static inline int simulated_setup(void **state)
{
    struct simulated *s = calloc(1, sizeof *s);
    files_make(&s->files);
    *state = s;
    return 0;
}

static inline int simulated_teardown(void **state)
{
    struct simulated *s = *state;
    up_settings_fini(&s->up);
    files_remove(&s->files);
    free(s);
    return 0;
}

/* Sets up `nodes` nodes, named a and b. Each node runs the Lua source `script`, or no script if it is
 * NULL. */
static inline void simulated_cluster(struct simulated *s, int nodes, const char *script)
{
    static const char *const ids[] = {SIMULATED_A, SIMULATED_B};
    struct field_error error;
    char text[1024] = "{ nodes = {";
    const char *path = script ? files_write(&s->files, "main.lua", script) : NULL;
    for (int i = 0; i < nodes; i++) {
        size_t at = strlen(text);
        if (path)
            snprintf(text + at, sizeof text - at, "{ id = \"%s\", script = \"%s\" },", ids[i], path);
        else
            snprintf(text + at, sizeof text - at, "{ id = \"%s\" },", ids[i]);
    }
    strcat(text, "} }");
    struct buf term = literal(text);
    assert_int_equal(up_settings_read(&s->up, term.data, term.len, &error), 0);
    buf_fini(&term);
    s->options = (struct sim_options){
        .seed = 1, .storm_ms = 2000, .up = &s->up, .behaviors = &s->behaviors, .dir = s->files.dir};
}

#endif
