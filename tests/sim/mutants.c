/* mutants.c - one deliberate mistake, put in the place of a function of the core by the linker (--wrap), to see that the
 * simulator notices. MUTANT says which; an executable is built for each, and the core's own code stays as it is. In the
 * modules in Lua a text is replaced when they are loaded. */
#include <stddef.h>
#include <stdint.h>
#include "cluster/globals.h"
#include "cluster/placement.h"
#include "cluster/start_server.h"
#include "proc/links.h"
#include "proc/process.h"
#include "proc/process.h"
#include "proc/send.h"
#include "supervisor/starts.h"
#include "sup/intensity.h"
#include "sup/children.h"
#include "sup/machine.h"

/* The type and the name with its arguments, then the body. */
#define MISTAKE(type, name, ...)                                                                             \
    type __real_##name(__VA_ARGS__);                                                                         \
    type __wrap_##name(__VA_ARGS__);                                                                         \
    type __wrap_##name(__VA_ARGS__)

#if MUTANT == 1 /* epochs are ignored: an older copy does not end for a newer one */
MISTAKE(int, placement_supersede, struct placement *p, const struct place_key *key, bool lose_ties,
        uint32_t *olds)
{
    (void)p, (void)key, (void)lose_ties;
    *olds = 0;
    return 0;
}
#elif MUTANT == 2  /* demonitor forgets its record but lets the monitor fire */
MISTAKE(bool, process_demonitor, struct thread *t, struct proc *p, uint64_t ref)
{
    (void)t, (void)p, (void)ref;
    return true;
}
#elif MUTANT == 3  /* children of a supervisor whose node is lost go on */
MISTAKE(void, loss_of_links, struct thread *t, uint32_t node, bool given_up)
{
    (void)t, (void)node, (void)given_up;
}
#elif MUTANT == 4  /* a start that is not wanted any more is not given up on the other node */
MISTAKE(int, start_receive_cancel, struct start_server *s, uint32_t node, const uint8_t *data, size_t len)
{
    return data[len - 1] == START_CONFIRMED ? __real_start_receive_cancel(s, node, data, len) : 0;
}
#elif MUTANT == 5  /* restarts are never too many */
MISTAKE(bool, intensity_add, struct intensity *in, uint64_t now_ms)
{
    (void)in, (void)now_ms;
    return true;
}
#elif MUTANT == 6  /* children are stopped in the order in which they were started */
MISTAKE(struct sup_child *, children_last, const struct sup *s)
{
    return children_first(s);
}
#elif MUTANT == 7  /* a lost node is handled twice: each child there is a crash as well */
MISTAKE(void, sup_node_lost, struct sup *s, uint64_t now_ms, uint32_t node)
{
    const struct sup_child *info;
    static const uint8_t reason[] = {0xa4, 'l', 'o', 's', 't'};
    __real_sup_node_lost(s, now_ms, node);
    for (const struct sup_child *c = children_first(s); c; c = children_next(s, c)) {
        info = c;
        if (child_has_process(info)) {
            sup_exited(s, now_ms, child_pid(info), reason, sizeof reason, SUP_EXITED);
            break;
        }
    }
}
#elif MUTANT == 8  /* signals have no room reserved in a full mailbox */
MISTAKE(void, proc_send_must, struct thread *t, struct msg *msg)
{
    struct slot *slot =
        nodes_is_self(&t->rt->nodes, msg->to.node) ? table_find(&t->rt->table, msg->to) : NULL;
    if (slot && table_messages(slot) >= atomic_load(&slot->limit) / LOAD_MESSAGE)
        msg_free(msg);
    else
        __real_proc_send_must(t, msg);
}
#elif MUTANT == 9  /* who calls a process that is gone is told nothing */
MISTAKE(void, process_bounce_with, struct thread *t, struct msg *msg, int err)
{
    (void)t, (void)err;
    msg_free(msg);
}
#elif MUTANT == 10 /* names are not free when their process ends */
MISTAKE(void, globals_end, struct globals *g, struct pid pid)
{
    (void)g, (void)pid;
}
#elif MUTANT == 11 /* starts on a node that is lost are waited for */
MISTAKE(void, remote_starts_node_lost, struct remote_starts *r, uint32_t node)
{
    (void)r, (void)node;
}
#elif MUTANT == 12 /* a killed supervisor's children have all the time they want for terminate */
MISTAKE(void, process_end_orphan, struct thread *t, struct proc *p, struct blob *reason)
{
    process_begin_exit(t, p, reason, 0);
    process_ready(t, p);
}
#elif MUTANT == 13 /* a root's first number takes no notice of what others gave out */
MISTAKE(uint64_t, placement_next_root, struct placement *p, const char *path, size_t len, uint32_t node)
{
    (void)p, (void)path, (void)len, (void)node;
    return 1;
}
#elif MUTANT == 14 /* a supervisor that ends without stopping its children leaves them alone */
MISTAKE(void, starts_abandon, struct thread *t, struct supervisor *s, struct blob *reason)
{
    (void)t, (void)s, (void)reason;
}
#elif MUTANT == 15 /* an end is told to supervisors and links, not to those who monitor */
MISTAKE(void, links_break_all, struct thread *t, struct proc *p, struct blob *reason, unsigned how)
{
    struct proc_link *b = NULL;
    if (p->links)
        list_each(&p->links->all, it) if (list_entry(it, struct proc_link, all)->kind == LINK_MONITORED) b =
            list_entry(it, struct proc_link, all);
    if (b)
        links_drop(p, b);
    __real_links_break_all(t, p, reason, how);
}
#elif MUTANT == 16 /* what a supervisor stops late is not stopped at all */
MISTAKE(void, children_kill, struct sup *s, struct sup_child *c)
{
    (void)s, (void)c;
}
#elif MUTANT == 17 /* a Lua module has the mistake that the environment names */
#include <stdlib.h>
#include <string.h>
#include <lauxlib.h>
#include "base/assert.h"
#include "vm/embed.h"

static const struct replacement {
    const char *mistake, *module, *right, *wrong;
} replacements[] = {
    {"early_reply", "dozor.store.agent", "local pause_ms = 50",
     "local pause_ms, early, saves = 50, {}, true"
     " for i = 1, #all do early[#early + 1], saves = true, saves and all[i][1] == 'save' end"
     " if saves then"
     "   answer(host, sizes, early)"
     "   host = { write = function() return true end, pause = host.pause }"
     " end"},
    {"old_record", "dozor.store.memory", "record.value = save.value or false",
     "record.value, record.late = record.late or save.value, save.value"},
    /* A lease is valid from the reply to its renewal, however late that is. */
    {"valid_from_reply", "dozor.failover.lease", "sent.at + M.VALID_MS", "now + M.VALID_MS"},
    /* A lease is ended while its holder still trusts it. */
    {"early_expiry", "dozor.failover.lease", "or M.EXPIRE_MS", "or 1500"},
    /* A claim does not compare the token. */
    {"blind_claim", "dozor.store.memory", "if (record and record.token or 0) ~= token_seen then",
     "if false then"},
    /* A save compares neither lease, token nor version. */
    {"blind_save", "dozor.store.memory",
     "if not record or version ~= record.version + 1 and version ~= record.version then",
     "record = self.records[key] if not record then"},
    /* Owners take turns while the lease has lapsed. */
    {"no_guard", "dozor.failover.lease_driver", "\"infinity\" or state.valid_until)",
     "\"infinity\" or state.id and \"infinity\" or 0)"},
    /* Request ids do not outlive the process that saved them. */
    {"lost_ids", "dozor.store.memory", "self.token = self.token + 1",
     "self.token, self.requests[key] = self.token + 1, nil"},
};

static const struct replacement *chosen(void)
{
    const char *name = getenv("MISTAKE");
    for (size_t i = 0; name && i < sizeof replacements / sizeof replacements[0]; i++)
        if (strcmp(replacements[i].mistake, name) == 0)
            return &replacements[i];
    abort();
}

MISTAKE(int, luaL_loadbuffer, lua_State *L, const char *data, size_t len, const char *name)
{
    const struct replacement *r = chosen();
    const struct embedded *e = embedded_find(embedded_sources, r->module);
    if (strcmp(name + (*name == '='), e->path) != 0)
        return __real_luaL_loadbuffer(L, data, len, name);
    size_t right = strlen(r->right), wrong = strlen(r->wrong);
    const char *at = memmem(e->data, e->len, r->right, right);
    ASSERT(at); /* else the module has changed, and the replacement must follow */
    size_t before = (size_t)(at - (const char *)e->data), after = e->len - before - right;
    char *text = malloc(before + wrong + after);
    memcpy(text, e->data, before);
    memcpy(text + before, r->wrong, wrong);
    memcpy(text + before + wrong, at + right, after);
    int err = __real_luaL_loadbuffer(L, text, before + wrong + after, name);
    free(text);
    return err;
}
#endif
