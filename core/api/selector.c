/* selector.c - selector functions written in C. A supervisor sees one as a reference to a function of no Lua state. They run
 * on a worker of their own: one that blocks delays no process and no Lua selector, and its children fail to start after a
 * second.
 * Fails:   a selector that fails is "no available node". */
#include "api/selector.h"

#include <string.h>

#include "base/err.h"
#include "proc/send.h"
#include "supervisor/selectors.h"
#include "term/build.h"
#include "term/read.h"

/* The generation that no Lua state has. */
#define C_GENERATION UINT32_MAX
#define ANSWER_MAX   512u

/* The worker of all C selectors. It stays reserved, so no process gets it as its `own_worker`. */
static int make_worker(struct dz_host *host)
{
    int worker = host->core.driven ? (int)THREAD_WORKER : sched_add_worker(&host->core.sched, true);
    if (worker > 0)
        host->selector_worker = (uint32_t)worker;
    return worker < 0 ? worker : OK;
}

static int add(struct dz_host *host, const char *name, dz_selector fn, void *ctx)
{
    struct selectors *names = &host->core.driver.selectors;
    struct sup_function function;
    if (selectors_find(names, name, strlen(name), &function)) {
        const struct c_selector *s =
            &host->selectors[function.generation == C_GENERATION ? function.number : 0];
        return function.generation == C_GENERATION && s->fn == fn && s->ctx == ctx ? OK : ERR_EXIST;
    }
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
    host->selectors[host->selector_count++] = (struct c_selector){fn, ctx};
    pthread_mutex_unlock(&host->lock);
    return selectors_register(names, name, strlen(name), &function);
}

int dz_host_register_selector(dz_host *host, const char *name, dz_selector selector, void *ctx)
{
    if (!host || !api_is_name(name) || !selector)
        return ERR_ARGUMENT;
    pthread_mutex_lock(&host->selecting);
    int err = add(host, name, selector, ctx);
    pthread_mutex_unlock(&host->selecting);
    return err;
}

static uint32_t u32_at(const char *bytes)
{
    const uint8_t *p = (const uint8_t *)bytes;
    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
}

/* The C selector that the SPAWN names. The form of a reference: term.h. */
static bool find(struct dz_host *host, const struct spawn *s, struct c_selector *out)
{
    struct read r;
    struct value v;
    read_init(&r, s->function, s->function_len);
    if (s->what != SPAWN_START || !s->function || read_next(&r, &v) || v.type != TERM_FUNCTION ||
        u32_at(v.as.str.bytes + 4) != C_GENERATION)
        return false;
    uint32_t number = u32_at(v.as.str.bytes + 8);
    pthread_mutex_lock(&host->lock);
    bool found = number < host->selector_count;
    if (found)
        *out = host->selectors[number];
    pthread_mutex_unlock(&host->lock);
    return found;
}

/* args: { nodes, child_id }. */
static bool choose(struct dz_host *host, const struct c_selector *selector, const struct spawn *s, char *out)
{
    uint32_t count = 0;
    const uint8_t *nodes;
    const char *id;
    size_t nodes_len, id_len;
    char child_id[256];
    struct read r;
    read_init(&r, s->args, s->args_len);
    if (!s->args || read_array(&r, &count) || count < 2 || read_skip(&r, &nodes, &nodes_len) ||
        read_string(&r, &id, &id_len) || id_len >= sizeof child_id)
        return false;
    memcpy(child_id, id, id_len);
    child_id[id_len] = 0;
    dz_reader reader = {nodes, nodes + nodes_len, host};
    out[0] = 0;
    int err = selector->fn(selector->ctx, &reader, child_id, out, ANSWER_MAX);
    return err == 0 && memchr(out, 0, ANSWER_MAX) != NULL;
}

bool selector_answer(struct dz_host *host, struct thread *t, struct slot *slot, const struct spawn *s,
                     struct msg *msg)
{
    char answer[ANSWER_MAX];
    struct buf buf;
    struct build b;
    struct c_selector selector;
    if (!find(host, s, &selector))
        return false;
    buf_init(&buf);
    build_init(&b, &buf);
    build_cstring(&b, choose(host, &selector, s, answer) ? answer : NULL);
    names_end(&t->rt->names, &t->rt->table, slot);
    if (build_done(&b) == OK)
        proc_send_reply(t, msg->to, msg->from, msg->ref, buf.data, buf.len);
    else
        proc_send_error(t, msg->to, msg->from, msg->ref, ERR_NOMEM, NULL);
    buf_fini(&buf);
    msg_free(msg);
    return true;
}
