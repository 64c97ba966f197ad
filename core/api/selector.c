/* selector.c - node selectors written in C. A supervisor sees a C selector as a function reference with the
 * generation C_GENERATION. C selectors run on a dedicated worker, so a selector that blocks delays no process
 * and no Lua selector. Its children fail to start after one second, and after max_turn_ms the worker is
 * replaced.
 * Fails:   a selector's error is reported as no_available_node. */
#include "api/selector.h"

#include <stdio.h>
#include <string.h>

#include "api/values.h"
#include "base/alloc.h"
#include "base/err.h"
#include "proc/process.h"
#include "proc/send.h"
#include "supervisor/selectors.h"
#include "term/build.h"
#include "term/read.h"
#include "vm/codec/function.h"
#include "vm/hooks/interrupt.h"

/* No Lua state ever has this generation. */
#define C_GENERATION  UINT32_MAX
#define NODE_TEXT_MAX 512u

/* Adds the worker that runs all C selectors. It stays reserved, so no process gets it as its `own_worker`. */
static int make_worker(struct dz_host *host)
{
    int worker = host->core.driven ? (int)THREAD_WORKER : sched_add_worker(&host->core.sched, RANK_HELPER);
    if (worker < 0)
        return worker;
    host->selector_worker = (uint32_t)worker;

    /* Make the watchdog count this worker's blocked time. relaxed: no other data depends on the flag. */
    atomic_store_explicit(&sched_worker(&host->core.sched, (uint32_t)worker)->may_block, false,
                          memory_order_relaxed);
    return OK;
}

static int add(struct dz_host *host, const char *name, struct c_selector selector)
{
    struct selectors *names = &host->core.driver.selectors;
    struct sup_function function;
    /* Registering the same selector again is not an error. */
    if (selectors_find(names, name, strlen(name), &function)) {
        const struct c_selector *s =
            &host->selectors[function.generation == C_GENERATION ? function.number : 0];
        bool is_same =
            s->fn == selector.fn && s->weighted_fn == selector.weighted_fn && s->ctx == selector.ctx;
        return function.generation == C_GENERATION && is_same ? OK : ERR_EXIST;
    }

    if (selector_is_builtin(name, strlen(name)))
        return ERR_EXIST;
    if (host->selector_count == SELECTORS_MAX)
        return ERR_TOOLARGE;

    int err = host->selector_worker ? OK : make_worker(host);
    if (err)
        return err;

    function = (struct sup_function){
        .worker = host->selector_worker,
        .generation = C_GENERATION,
        .number = (uint32_t)host->selector_count,
        .kind = 'f',
    };
    pthread_mutex_lock(&host->lock);
    host->selectors[host->selector_count++] = selector;
    pthread_mutex_unlock(&host->lock);
    return selectors_register(names, name, strlen(name), &function);
}

static int register_selector(struct dz_host *host, const char *name, struct c_selector selector)
{
    if (!host || !api_is_name(name) || (!selector.fn && !selector.weighted_fn))
        return ERR_ARGUMENT;

    pthread_mutex_lock(&host->selecting);
    int err = add(host, name, selector);
    pthread_mutex_unlock(&host->selecting);
    return err;
}

int dz_host_register_selector(dz_host *host, const char *name, dz_selector selector, void *ctx)
{
    return register_selector(host, name, (struct c_selector){.fn = selector, .ctx = ctx});
}

int dz_host_register_weighted_selector(dz_host *host, const char *name, dz_weighted_selector selector,
                                       void *ctx)
{
    return register_selector(host, name, (struct c_selector){.weighted_fn = selector, .ctx = ctx});
}

/* Finds the C selector that the SPAWN refers to.  */
static bool find(struct dz_host *host, const struct spawn *s, struct c_selector *out)
{
    struct read r;
    struct value v;
    read_init(&r, s->function, s->function_len);
    if (s->what != SPAWN_START || !s->function || read_next(&r, &v) || v.type != TERM_FUNCTION)
        return false;

    struct sup_function function = function_parse((const uint8_t *)v.as.str.bytes);
    if (function.generation != C_GENERATION)
        return false;

    pthread_mutex_lock(&host->lock);
    bool found = function.number < host->selector_count;
    if (found)
        *out = host->selectors[function.number];
    pthread_mutex_unlock(&host->lock);
    return found;
}

/* Calls the selector with the arguments in `s->args`, which are { nodes, child_id, weight }. Returns true if
 * the selector chose a node, whose id is then in `out`. Otherwise `out` contains the reason for the
 * failure. */
static bool choose(struct dz_host *host, const struct c_selector *selector, const struct spawn *s, char *out)
{
    uint32_t count = 0;
    uint64_t weight = 0; /* of a child without a weight */
    struct value given;
    const uint8_t *nodes;
    const char *id;
    size_t nodes_len, id_len;
    char child_id[256];
    struct read r;

    snprintf(out, NODE_TEXT_MAX, "the selector was given invalid arguments");
    read_init(&r, s->args, s->args_len);
    if (!s->args || read_array(&r, &count) || count < 3 || read_skip(&r, &nodes, &nodes_len) ||
        read_string(&r, &id, &id_len) || id_len >= sizeof child_id)
        return false;
    if (read_peek(&r, &given) || (given.type != TERM_NIL && read_uint(&r, &weight)))
        return false;
    memcpy(child_id, id, id_len);
    child_id[id_len] = 0;

    struct dz_conversion *conversions = NULL;
    dz_reader reader = reader_over(nodes, nodes_len, host, &conversions);
    out[0] = 0;
    int err = selector->fn
                  ? selector->fn(selector->ctx, &reader, child_id, out, NODE_TEXT_MAX)
                  : selector->weighted_fn(selector->ctx, &reader, child_id, weight, out, NODE_TEXT_MAX);
    conversion_free_all(&conversions);

    if (err)
        snprintf(out, NODE_TEXT_MAX, "the selector returned %d instead of 0", err);
    else if (!memchr(out, 0, NODE_TEXT_MAX))
        snprintf(out, NODE_TEXT_MAX, "the selector wrote a node id without a terminating zero");
    else
        return true;
    return false;
}

/* --- a selector runs in a process, because the watchdog monitors only the turns of processes --- */

struct selection {
    struct proc proc;
    struct dz_host *host;
    struct c_selector selector;
    const uint8_t *args; /* points into the SPAWN, which stays pending until the selector returns */
    size_t args_len;
};

/* Replies to the SPAWN with `text`, which is a node id or an error message. */
static void reply_to_spawn(struct thread *t, struct proc *p, bool is_chosen, const char *text)
{
    struct build b = BUILD_EMPTY;
    struct msg *spawn = calls_remove_kind(&p->calls, MSG_SPAWN);
    if (is_chosen) {
        build_cstring(&b, text);
        proc_send_built_reply(t, p->pid, spawn->from, spawn->ref, &b);
    } else {
        proc_send_error(t, p->pid, spawn->from, spawn->ref, ERR_NONODE, text);
    }
    msg_free(spawn);
}

static void run(struct thread *t, struct proc *p)
{
    char node[NODE_TEXT_MAX];
    const struct selection *s = container_of(p, struct selection, proc);
    if (!(p->flags & PROC_EXITING)) { /* it may have been cancelled while another selector ran */
        struct spawn call = {.args = s->args, .args_len = s->args_len};
        struct c_selector selector = s->selector;
        struct dz_host *host = s->host;

        /* If the worker is lost, `s` is freed during the call, so the selector gets copies of its fields. */
        interrupt_c_begin(t->vm, p);
        bool chosen = choose(host, &selector, &call, node);
        interrupt_c_end(t->vm, "selector");

        reply_to_spawn(t, p, chosen, node);
        process_begin_exit(t, p, t->rt->reasons[REASON_NORMAL], 0);
    }

    process_finish(t, p);
}

static void dispose(struct thread *t, struct proc *p)
{
    (void)t;
    mem_free(container_of(p, struct selection, proc));
}

static void describe(struct thread *t, struct proc *p, const char **behavior, size_t *memory)
{
    (void)t, (void)p;
    *behavior = "$selector";
    *memory = sizeof(struct selection);
}

static const struct proc_kind selection_kind = {
    .name = "selector", .run = run, .dispose = dispose, .describe = describe, .no_requests = true};

bool selector_handle_spawn(struct dz_host *host, struct thread *t, struct slot *slot,
                           const struct spawn *spawn, struct msg *msg)
{
    struct c_selector selector;
    if (!find(host, spawn, &selector))
        return false;

    struct selection *s = mem_alloc(sizeof *s);
    if (!s) {
        process_refuse_with(t, slot, msg, ERR_NOMEM, NULL);
        return true;
    }

    *s = (struct selection){
        .host = host, .selector = selector, .args = spawn->args, .args_len = spawn->args_len};
    process_init(t, &s->proc, &selection_kind, slot, msg->to, msg);
    return true;
}
