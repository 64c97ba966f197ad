/* busy_mailboxes.h - back-pressure between nodes. A node announces a busy mailbox (cluster/busy.h) to each
 * node that sends to the mailbox, and the senders on those nodes then pause (vm/process/pressure.h). The link
 * between the nodes keeps carrying messages, so other processes are not delayed.
 * Owns:    the announcements that this node has made or received, rt.busy_remote_count, and the field
 *          `waiting_nodes` of each slot.
 * Threads: any for busy_mailboxes_find, and the system thread for the rest.
 * Fails:   an announcement is lost if memory runs out. A full mailbox then drops messages as usual. */
#ifndef CLUSTER_BUSY_MAILBOXES_H
#define CLUSTER_BUSY_MAILBOXES_H

#include "base/hash.h"
#include "cluster/busy.h"
#include "cluster/routes.h"

struct busy_mailboxes {
    struct rt *rt;
    struct thread *system;
    struct routes *routes;
    struct list made;
    uint64_t check_ms;     /* the time of the next check of both kinds of announcement */
    pthread_rwlock_t lock; /* protects `received`, which only the system thread changes */
    struct map received;   /* by busy_mailboxes_key */
};

void busy_mailboxes_init(struct busy_mailboxes *b, struct thread *system, struct routes *routes);
void busy_mailboxes_fini(struct busy_mailboxes *b);

/* Identifies a destination within its node, as its senders know it: by `name`, or by `pid` if that is NULL. */
static inline uint64_t busy_mailboxes_id(struct pid pid, const char *name, size_t name_len)
{
    return name ? hash_fnv64(name, name_len) : table_key(pid);
}

/* Identifies a destination within the cluster. `node` is any number of its host. */
static inline uint64_t busy_mailboxes_key(const struct nodes *nodes, uint32_t node, uint64_t id)
{
    return hash_mix(hash_mix(id) + nodes_resolve(nodes, node));
}

/* Call this function when `node` has sent a message to a busy destination, which is a process or a name. The
 * function tells `node` that the destination is busy. `id` is the destination's busy_mailboxes_id. `busy` is
 * the result of busy_examine for `to` and `name_id`. An announcement about a name follows that name: the
 * announcement applies first to the owner's mailbox, then to the name's vacancy (proc/vacancy.h) after the
 * owner has exited, and then to the next owner's mailbox. */
void busy_mailboxes_announce(struct busy_mailboxes *b, uint32_t node, uint64_t id, struct pid to,
                             uint32_t name_id, struct busy busy);
/* Handles the body of a CLUSTER_BUSY frame from `node`. Errors: ERR_FORMAT. */
int busy_mailboxes_receive(struct busy_mailboxes *b, uint32_t node, const uint8_t *body, size_t len);
/* Returns what another node has announced about a destination. The result has a `receiver` only if the
 * mailbox is nearly full, and the pid in `receiver` has no generation. The mailbox's owner may be waiting for
 * another process on its node, which may be waiting for a third, and so on. `receiver` is then the last
 * process of that chain instead of the owner, because the last process may be calling one of the mailbox's
 * senders. */
struct busy busy_mailboxes_find(struct busy_mailboxes *b, uint64_t key);

/* Renews, withdraws and expires announcements. busy_mailboxes_next returns the time of the next tick. */
void busy_mailboxes_tick(struct busy_mailboxes *b, uint64_t now_ms);
uint64_t busy_mailboxes_next(const struct busy_mailboxes *b);

#endif
