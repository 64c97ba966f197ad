#include "vm/eval.h"

#include <limits.h>
#include <lualib.h>
#include <luv/luv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/err.h"
#include "base/line_queue.h"
#include "base/metrics.h"
#include "sched/sched.h"
#include "term/read.h"
#include "vm/codec/decode.h"
#include "vm/codec/encode.h"
#include "vm/lib/record.h"
#include "vm/lib/statement.h"
#include "vm/state/lib.h"
#include "vm/state/restrictions.h"
#include "vm/vm.h"

#define OUTPUT_END_MS 1000u /* how long an evaluation's last lines may wait for their reader */

/* A minimal host that has one worker and no threads. Only the worker's Lua state is used. */
struct reader {
    struct env env;
    struct log log;
    struct rt rt;
    struct behaviors behaviors;
    struct metrics metrics;
    struct rosters rosters;
    struct sched sched;
    struct sched_hooks hooks;
    struct vm_shared shared;
    char dir[PATH_MAX];     /* used as the script's directory */
    lua_CFunction function; /* runs in the Lua state, with this struct as its argument */
    const char *module;
    const char *path;
    const char *text;
    size_t len;
    struct buf *out;
    struct buf *message;
    enum eval_kind kind;
    int err;
};

static const struct {
    const char *name;
    unsigned flags;
} kinds[] = {
    [EVAL_SPEC] = {"spec", ENCODE_FUNCTIONS},
    [EVAL_CONFIG] = {"config", 0},
    [EVAL_BEHAVIOR] = {"behavior", 0},
    [EVAL_FUNCTION] = {"function", 0},
    [EVAL_MODULE] = {"module", 0},
    [EVAL_SCRIPT] = {"script", 0},
};

static enum eval_kind kind_of(const char *name)
{
    enum eval_kind kind = EVAL_SPEC;
    while (strcmp(kinds[kind].name, name) != 0)
        kind++;
    return kind;
}

/* Evaluates the code with lua/dozor/cli/config.lua, and encodes the result into r->out. */
static int read_value(lua_State *L)
{
    struct reader *r = lua_touserdata(L, 1);
    lua_getglobal(L, "require");
    lua_pushliteral(L, "dozor.cli.config");
    lua_call(L, 1, 1);
    lua_getfield(L, -1, r->path ? "file" : "text");

    if (r->path)
        lua_pushstring(L, r->path);
    lua_pushlstring(L, r->text, r->len);
    lua_call(L, r->path ? 2 : 1, 2);
    if (lua_isnil(L, -2)) {
        r->err = ERR_SCRIPT;
        return lua_error(L);
    }

    /* The error code is set in advance, because encode_value may raise an error. */
    r->kind = kind_of(lua_tostring(L, -2));
    r->err = ERR_MESSAGE;
    encode_value(L, -1, "value", kinds[r->kind].flags, r->out);
    r->err = OK;
    return 0;
}

/* Calls `main` of the module r->module with the term in r->text, and encodes the result into r->out. */
static int call_module(lua_State *L)
{
    struct reader *r = lua_touserdata(L, 1);
    r->err = ERR_MESSAGE;

    lua_getglobal(L, "require");
    lua_pushstring(L, r->module);
    lua_call(L, 1, 1);
    lua_getfield(L, -1, "main");

    decode_value(L, (const uint8_t *)r->text, r->len, 0);
    lua_call(L, 1, 1);

    encode_value(L, -1, "value", ENCODE_FUNCTIONS, r->out);
    r->err = OK;
    return 0;
}

/* Appends the error on top of the stack (a string or a table) to r->message, and returns its error code. */
static int store_error(struct reader *r, lua_State *L, int status)
{
    if (lua_istable(L, -1))
        lua_getfield(L, -1, "message");
    const char *text = lua_tostring(L, -1);

    if (r->path && r->err != ERR_SCRIPT) /* a script error already contains the file and line */
        buf_printf(r->message, "%s: ", r->path);
    buf_printf(r->message, "%s", text ? text : "out of memory");
    return r->err && status != LUA_ERRMEM ? r->err : ERR_NOMEM;
}

static void ignore(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                   size_t count)
{
    (void)ctx, (void)level, (void)text, (void)fields, (void)count;
}

static int thread_start(void *ctx, struct worker *w)
{
    struct reader *r = ctx;
    return w->thread.index == THREAD_SYSTEM || vm_new(&w->thread, &r->shared) ? OK : ERR_NOMEM;
}

static void thread_stop(void *ctx, struct worker *w)
{
    (void)ctx;
    if (w->thread.vm)
        vm_free(w->thread.vm);
}

static int run(struct reader *r)
{
    struct sched_options options = {.workers = 1};
    int err = sched_init(&r->sched, &r->rt, &options, &r->hooks);
    if (err)
        return err;

    err = sched_start(&r->sched);
    if (!err) {
        lua_State *L = vm_main(sched_worker(&r->sched, 1)->thread.vm);
        int status = lua_cpcall(L, r->function, r);
        err = status ? store_error(r, L, status) : OK;
        sched_stop(&r->sched);
    }

    sched_fini(&r->sched);
    return err;
}

/* Finds the directory that a host would use as the script's directory. For behaviors/NAME.lua and
 * behaviors/NAME/init.lua, this is the parent of `behaviors`. Otherwise it is the file's own directory. */
static void find_project(const char *path, char dir[PATH_MAX])
{
    char real[PATH_MAX];
    const char *slash = path ? strrchr(path, '/') : NULL;
    snprintf(dir, PATH_MAX, "%.*s", slash ? (int)(slash - path) : 1, slash ? path : ".");
    if (!path || !realpath(dir, real))
        return;

    int levels = strcmp(slash ? slash + 1 : path, "init.lua") == 0 ? 2 : 1;
    for (char *last; levels-- > 0 && (last = strrchr(real, '/')) != NULL;) {
        *last = '\0';
        if (strcmp(last + 1, "behaviors") == 0) {
            memcpy(dir, real, sizeof real);
            return;
        }
    }
}

/* Adds the behaviour directories that `dozor run` would search. */
static int add_behaviors(struct reader *r)
{
    char dir[sizeof r->dir + sizeof "/behaviors"];
    snprintf(dir, sizeof dir, "%s/behaviors", r->dir);
    int err = behaviors_add_dir(&r->behaviors, dir);
    return err ? err : behaviors_add_dir(&r->behaviors, "behaviors");
}

static int evaluate(lua_CFunction function, const char *module, const char *path,
                    const struct vm_shared *host, const char *text, size_t len, enum eval_kind *kind,
                    struct buf *out, struct buf *message)
{
    struct reader *r = mem_zalloc(1, sizeof *r);
    if (!r)
        return ERR_NOMEM;

    find_project(path, r->dir);
    r->function = function;
    r->module = module;
    r->path = path;
    r->text = text;
    r->len = len;
    r->out = out;
    r->message = message;

    r->log = (struct log){ignore, NULL, LOG_ERROR};
    r->hooks = (struct sched_hooks){.ctx = r, .thread_start = thread_start, .thread_stop = thread_stop};
    r->shared = (struct vm_shared){.rt = &r->rt,
                                   .sched = &r->sched,
                                   .metrics = &r->metrics,
                                   .rosters = &r->rosters,
                                   .behaviors = &r->behaviors,
                                   .output = line_queue_new_stdout(),
                                   .script_dir = r->dir,
                                   .hostless = true};
    if (host) {
        r->shared.ctx = host->ctx;
        r->shared.find_module = host->find_module;
        r->shared.call_function = host->call_function;
        r->shared.c_behavior_exists = host->c_behavior_exists;
    }

    metrics_init(&r->metrics);
    rosters_init(&r->rosters);
    env_system(&r->env);
    int err = r->shared.output ? rt_init(&r->rt, &r->env, &r->log) : ERR_NOMEM;
    if (!err) {
        err = behaviors_init(&r->behaviors);
        err = err ? err : add_behaviors(r);
        err = err ? err : run(r);
        behaviors_fini(&r->behaviors);
        rt_fini(&r->rt);
    }

    line_queue_delete(r->shared.output, OUTPUT_END_MS);
    metrics_fini(&r->metrics);
    rosters_fini(&r->rosters);
    if (kind)
        *kind = r->kind;
    mem_free(r);
    return err;
}

int eval_text(const char *code, size_t len, struct buf *out, struct buf *message)
{
    return evaluate(read_value, NULL, NULL, NULL, code, len, NULL, out, message);
}

int eval_function(lua_CFunction function, struct buf *message)
{
    return evaluate(function, NULL, NULL, NULL, NULL, 0, NULL, NULL, message);
}

int eval_module(const char *module, const char *path, const struct vm_shared *host,
                const struct buf *argument, struct buf *out, struct buf *message)
{
    return evaluate(call_module, module, path, host, (const char *)argument->data, argument->len, NULL, out,
                    message);
}

static int read_file(const char *path, struct buf *text)
{
    char block[4096];
    FILE *f = fopen(path, "re");
    int err = f ? OK : ERR_IO;
    for (size_t n; !err && (n = fread(block, 1, sizeof block, f)) > 0;)
        err = buf_append(text, block, n);

    err = !err && ferror(f) ? ERR_IO : err;
    if (f)
        fclose(f);
    return err;
}

int eval_file(const char *path, const struct vm_shared *host, enum eval_kind *kind, struct buf *out,
              struct buf *message)
{
    struct buf text;
    buf_init(&text);
    int err = read_file(path, &text);
    if (err)
        buf_printf(message, "%s: cannot read the file", path);
    else
        err = evaluate(read_value, NULL, path, host, (const char *)text.data, text.len, kind, out, message);

    buf_fini(&text);
    return err;
}

/* --- programs --- */

struct program {
    const char *module;
    const char *const *words;
    size_t count;
    const struct buf *argument; /* an encoded argument that is passed after `words`, or NULL */
    int code;
};

static void offer_modules(lua_State *L)
{
    luaL_openlibs(L);
    vm_check_compiler(L);
    vm_add_searcher(L);

    lua_getfield(L, LUA_REGISTRYINDEX, "_LOADED");
    lua_newtable(L);
    luaL_setfuncs(L, lib_encoding, 0);
    luaL_register(L, NULL, lib_error_hostless);
    lib_record_open(L);
    lib_statement_open(L);
    lua_setfield(L, -2, "dozor.core");
    lua_pop(L, 1);

    lua_getfield(L, LUA_GLOBALSINDEX, "package");
    lua_getfield(L, -1, "preload");
    lua_pushcfunction(L, luaopen_luv);
    lua_setfield(L, -2, "luv");
    lua_pop(L, 2);
}

/* Decodes and pushes plain data. Nil, and values that need a host (such as pids), become false. */
static void push_value(lua_State *L, struct read *r)
{
    struct value v;
    luaL_checkstack(L, 4, "value nested too deeply");
    if (read_next(r, &v) != OK)
        luaL_error(L, "malformed data");

    if (v.type == TERM_STRING) {
        lua_pushlstring(L, v.as.str.bytes, v.as.str.len);
    } else if (v.type == TERM_INT || v.type == TERM_INT64 || v.type == TERM_UINT64) {
        lua_pushnumber(L, (double)v.as.integer);
    } else if (v.type == TERM_ARRAY || v.type == TERM_MAP) {
        lua_newtable(L);
        for (uint32_t i = 1; i <= v.as.count; i++) {
            if (v.type == TERM_MAP)
                push_value(L, r);
            else
                lua_pushnumber(L, i);
            push_value(L, r);
            lua_rawset(L, -3);
        }
    } else if (v.type == TERM_FLOAT) {
        lua_pushnumber(L, v.as.number);
    } else {
        lua_pushboolean(L, v.type == TERM_BOOL && v.as.boolean);
    }
}

static int run_main(lua_State *L)
{
    struct program *p = lua_touserdata(L, 1);
    lua_gc(L, LUA_GCSTOP, 0); /* loading the modules makes hardly any garbage */
    offer_modules(L);

    lua_getglobal(L, "debug");
    lua_getfield(L, -1, "traceback");
    int traceback = lua_gettop(L);

    lua_getglobal(L, "require");
    lua_pushstring(L, p->module);
    lua_call(L, 1, 1);
    lua_getfield(L, -1, "main");
    lua_gc(L, LUA_GCRESTART, -1); /* -1: wait for the usual pause before the first collection */

    luaL_checkstack(L, (int)p->count, "words");
    for (size_t i = 0; i < p->count; i++)
        lua_pushstring(L, p->words[i]);
    if (p->argument) {
        struct read r;
        read_init(&r, p->argument->data, p->argument->len);
        push_value(L, &r);
    }

    if (lua_pcall(L, (int)p->count + (p->argument != NULL), 1, traceback))
        return lua_error(L);
    p->code = (int)lua_tointeger(L, -1);
    return 0;
}

static int run_program(struct program p, int *code, struct buf *message)
{
    lua_State *L = luaL_newstate();
    if (!L)
        return ERR_NOMEM;

    int failed = lua_cpcall(L, run_main, &p);
    if (failed)
        buf_printf(message, "%s", lua_isstring(L, -1) ? lua_tostring(L, -1) : "out of memory");

    lua_close(L);
    *code = p.code;
    return failed ? ERR_SCRIPT : OK;
}

int eval_main(const char *module, const char *const *words, size_t count, int *code, struct buf *message)
{
    return run_program((struct program){.module = module, .words = words, .count = count}, code, message);
}

int eval_main_with(const char *module, const struct buf *argument, int *code, struct buf *message)
{
    return run_program((struct program){.module = module, .argument = argument}, code, message);
}
