#include "world_term.h"

#include <stdio.h>
#include <string.h>
#include "base/assert.h"
#include "base/err.h"
#include "supervisor/machine/strategy.h"
#include "term/build.h"
#include "term/read.h"

static const char *const autos[] = {"never", "any_significant", "all_significant"};

static bool is_child_of(const struct decl *d, const char *path)
{
    char parent[SCRIPT_PATH];
    script_parent(d->path, parent);
    return strcmp(parent, path) == 0;
}

static const char *restart_name(enum restart restart)
{
    static const char *const names[] = {
        [PERMANENT] = "permanent", [TRANSIENT] = "transient", [TEMPORARY] = "temporary"};
    return names[restart];
}

static void build_args(struct build *b, const char *path)
{
    build_array(b, path != NULL);
    if (path != NULL)
        build_cstring(b, path);
}

static void build_worker(struct build *b, const struct decl *d, bool templated)
{
    build_map(b, templated ? 5 : 6);
    if (!templated)
        build_kstring(b, "id", d->path);
    build_kstring(b, "behavior", "oracle");
    build_key(b, "args");
    build_args(b, templated ? NULL : d->path);
    build_kstring(b, "restart", restart_name(d->restart));
    build_kbool(b, "significant", d->significant);
    build_kstring(b, "shutdown_timeout_ms", d->brutal ? "brutal_kill" : "infinity");
}

static void build_supervisor(struct build *b, const struct script *script, const struct decl *d);

static void build_child(struct build *b, const struct script *script, const struct decl *d)
{
    if (!d->is_sup) {
        build_worker(b, d, false);
        return;
    }
    build_map(b, 4);
    build_kstring(b, "id", d->path);
    build_key(b, "supervisor");
    build_supervisor(b, script, d);
    build_kstring(b, "restart", restart_name(d->restart));
    build_kbool(b, "significant", d->significant);
}

static void build_children(struct build *b, const struct script *script, const struct decl *d)
{
    uint32_t count = 0;
    for (unsigned i = 0; i < script->decl_count; i++)
        count += is_child_of(&script->decls[i], d->path);
    build_key(b, "children");
    build_array(b, count);
    for (unsigned i = 0; i < script->decl_count; i++)
        if (is_child_of(&script->decls[i], d->path))
            build_child(b, script, &script->decls[i]);
}

static void build_supervisor(struct build *b, const struct script *script, const struct decl *d)
{
    build_map(b, 4);
    build_kstring(b, "strategy", strategy_name(d->strategy));
    build_kstring(b, "auto_shutdown", autos[d->auto_shutdown]);
    build_key(b, "restart_intensity");
    build_map(b, 2);
    build_kint(b, "max_restarts", d->max_restarts);
    build_kint(b, "within_ms", (int64_t)d->within_s * 1000);
    if (d->strategy != SIMPLE_ONE_FOR_ONE) {
        build_children(b, script, d);
        return;
    }
    build_key(b, "child_template");
    for (unsigned i = 0; i < script->decl_count; i++)
        if (is_child_of(&script->decls[i], d->path)) {
            build_worker(b, &script->decls[i], true);
            return;
        }
    build_nil(b);
}

void world_term_supervisor(const struct script *script, const char *path, struct buf *out)
{
    struct build b;
    build_init(&b, out);
    build_supervisor(&b, script, script_decl(script, path));
    ASSERT(build_done(&b) == OK);
}

void world_term_child(const struct decl *d, struct buf *out)
{
    struct build b;
    build_init(&b, out);
    build_worker(&b, d, false);
    ASSERT(build_done(&b) == OK);
}

void world_term_args(const char *path, struct buf *out)
{
    struct build b;
    build_init(&b, out);
    build_args(&b, path);
    ASSERT(build_done(&b) == OK);
}

void world_term_reason(enum ending reason, struct buf *out)
{
    struct build b;
    build_init(&b, out);
    if (reason == ENDING_SHUTDOWN_WITH) {
        build_map(&b, 1);
        build_kstring(&b, "code", "shutdown");
    } else {
        build_cstring(&b, ending_name(reason));
    }
    ASSERT(build_done(&b) == OK);
}

void world_term_class(const uint8_t *reason, size_t len, char *out, size_t cap)
{
    const char *code;
    size_t n;
    if (!read_find_string(reason, len, "code", &code, &n))
        term_reason_text(reason, len, out, cap);
    else if (n == strlen("shutdown") && memcmp(code, "shutdown", n) == 0)
        snprintf(out, cap, "shutdown_with");
    else if (n == strlen("max_restarts_exceeded") && memcmp(code, "max_restarts_exceeded", n) == 0)
        snprintf(out, cap, "excess");
    else
        snprintf(out, cap, "%.*s", (int)n, code);
}

const char *world_term_answer(int code)
{
    switch (code) {
    case OK:
        return "ok";
    case ERR_NOSUPERVISOR:
        return "gone";
    case ERR_DUPLICATECHILD:
        return "duplicate";
    case ERR_NOCHILD:
        return "not_found";
    case ERR_SPEC:
        return "invalid";
    case ERR_CHILDSTART:
        return "start_failed";
    default:
        return err_name(code);
    }
}

bool world_term_path_in_args(const uint8_t *args, size_t len, char out[SCRIPT_PATH])
{
    struct read r;
    uint32_t count;
    const char *s;
    size_t n;
    read_init(&r, args, len);
    if (read_array(&r, &count) != OK || count == 0 || read_string(&r, &s, &n) != OK || n >= SCRIPT_PATH)
        return false;
    memcpy(out, s, n);
    out[n] = 0;
    return true;
}
