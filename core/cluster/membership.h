/* membership.h - the state machine of the other nodes: which ones there are, and which of them are up.
 * Owns:    the records of all known nodes, the queue of actions.
 * Threads: the system thread; pure: events and the time are arguments, the results are actions.
 * Fails:   without memory for its record, a node stays unknown.
 *
 * The owner calls one event function, then performs every action of membership_next_action before the next event. The
 * pointers of an action are good until membership_tick.
 *
 *     unmet --session--> joining --first exchange, both ways open--> up <--> suspect
 *     up, suspect --lost--> down --session--> joining;   up, suspect --goodbye--> left
 *
 * For each node, MEMBER_UP and an announced MEMBER_LOST alternate: a session that ends before its first exchange is not
 * announced. */
#ifndef CLUSTER_MEMBERSHIP_H
#define CLUSTER_MEMBERSHIP_H

#include "base/list.h"
#include "base/map.h"
#include "cluster/node.h"
#include "net/transport.h"

#define MEMBERSHIP_NODES_MAX 4096u
/* How long a node is dialled that was never met, and one that was lost. Seeds are dialled for ever. */
#define MEMBERSHIP_UNMET_MS 60000u
#define MEMBERSHIP_LOST_MS  3600000u
/* A seed that was not met for so long is down. Until then it may just be starting. */
#define MEMBERSHIP_SEED_MS 5000u
/* A node that was lost so often within the window is refused for a while, which doubles each time. */
#define MEMBERSHIP_FLAPS          5u
#define MEMBERSHIP_FLAP_WINDOW_MS 60000u
#define MEMBERSHIP_QUIET_MS       5000u
#define MEMBERSHIP_QUIET_MAX_MS   60000u
/* How many nodes are asked at once about a suspect one. */
#define MEMBERSHIP_HELPERS 3u
/* After so many heartbeats, the next peer in turn gets the list of nodes. */
#define MEMBERSHIP_GOSSIP_EVERY 20u

enum membership_action_type {
    MEMBER_DIAL,      /* node */
    MEMBER_REDIAL,    /* peer: it is suspect, but perhaps only its connection is dead */
    MEMBER_FORGET,    /* node: it is not dialled any more */
    MEMBER_UP,        /* node, reason: it takes processes now */
    MEMBER_LOST,      /* node, peer, reason, and the fields below: the session has ended */
    MEMBER_HEARTBEAT, /* peer */
    MEMBER_GOSSIP,    /* peer: it gets the list of nodes */
    MEMBER_PROBE,     /* peer: it is asked when it last heard the node */
    MEMBER_CHANGED,   /* node, reason: its status changed */
};

struct membership_action {
    struct list queue;
    enum membership_action_type type;
    struct node *node;
    uint64_t peer;
    uint64_t incarnation; /* the node's, when it happened: a new life may have begun since */
    uint32_t index;       /* the same */
    const char *reason;   /* static text */
    bool open;            /* LOST: the session was open */
    bool close;           /* LOST: the transport does not know yet */
    bool announce;        /* LOST: the node was up */
    bool verdict;         /* LOST: the other nodes have to know it before anything else is done */
    bool given_up;        /* LOST: that node lost this one first, and moves its children away */
};

struct membership {
    struct node **nodes; /* by id */
    uint32_t count;
    uint32_t cap;
    struct map by_peer;
    struct list actions;
    struct membership_action *taken; /* by membership_next_action; freed by its next call */
    struct detector_settings settings;
    char *self;            /* this node's id */
    uint64_t heartbeat_ms; /* when the next heartbeat is due */
    uint32_t beats;
    uint32_t gossip_turn;
    uint32_t probe_turn;
    uint32_t returns; /* how often another node had lost this one */
    bool checked;     /* the invariants are checked when the actions of an event have been taken */
};

/* ERR_NOMEM. */
int membership_init(struct membership *m, const char *self, const struct detector_settings *settings,
                    uint64_t now_ms);
void membership_fini(struct membership *m);

/* The next action, or NULL. */
const struct membership_action *membership_next_action(struct membership *m);

/* --- events --- */

/* ERR_NODEID, ERR_NOMEM, ERR_TOOLARGE: too many nodes. This node's own id is ignored. */
int membership_seed(struct membership *m, const char *id, uint64_t now_ms);
/* Another node knows this one, in this incarnation. ERR_NOMEM: it has to be told again. */
int membership_learnt(struct membership *m, const char *id, size_t len, uint64_t incarnation,
                      uint64_t now_ms);
/* Like membership_learnt, but the node is known to be running now. If it is down here, it is dialled at once instead of
 * after its backoff, unless it is being kept out for flapping. */
int membership_alive(struct membership *m, const char *id, size_t len, uint64_t incarnation, uint64_t now_ms);
/* Whether the node may connect; for STALE and TAKEN *known is its known incarnation. Of two processes with one node id,
 * the one that has a session stays (TAKEN), unless it is silent and the other one is newer. */
enum refusal membership_admit(const struct membership *m, const struct peer_info *info, uint64_t *known,
                              uint64_t now_ms);
/* There was no memory to dial the node, or for its session. It is dialled later. */
void membership_missed(struct membership *m, const char *id, uint64_t now_ms);
/* A new session. Returns its node. NULL: there is no room for it, and the owner closes the peer. */
struct node *membership_session(struct membership *m, uint64_t peer, const struct peer_info *info,
                                uint64_t now_ms);
void membership_resumed(struct membership *m, uint64_t peer, uint64_t now_ms);
/* The first exchange of the session is finished. */
void membership_exchanged(struct membership *m, uint64_t peer, uint64_t now_ms);
void membership_closed(struct membership *m, uint64_t peer, enum peer_closed why, uint64_t now_ms);
/* This host ends the session, because of "protocol", "overloaded" or an error. */
void membership_broken(struct membership *m, uint64_t peer, const char *reason, uint64_t now_ms);
void membership_heard(struct membership *m, uint64_t peer, uint64_t at_ms);
void membership_figures(struct membership *m, uint64_t peer, const struct node_figures *figures,
                        uint64_t now_ms);
/* Another node asks when this host last heard the node: *age_ms ago. ERR_NONODE: there is no session with it. */
int membership_probed(const struct membership *m, const char *id, size_t len, uint64_t incarnation,
                      uint64_t now_ms, uint64_t *age_ms);
/* Another node last heard the node `age_ms` ago. */
void membership_reached(struct membership *m, const char *id, size_t len, uint64_t incarnation,
                        uint64_t age_ms, uint64_t now_ms);
/* Another node has decided that this life of the node is down, which had come back `returns` times. That counts only if
 * the node is silent for this host as well. */
void membership_verdict(struct membership *m, const char *id, size_t len, uint64_t incarnation,
                        uint64_t returns, uint64_t now_ms);
/* A dial or a handshake failed; `id` may be NULL. */
void membership_failed(struct membership *m, const char *id, enum refusal why, uint64_t now_ms);
void membership_stalled(struct membership *m, uint64_t stall_ms, uint64_t now_ms);
void membership_tick(struct membership *m, uint64_t now_ms);
/* This host gets a new incarnation: all sessions end and begin anew. */
void membership_renounce(struct membership *m, uint64_t now_ms);
/* This host leaves the cluster: all sessions end, and nothing is dialled. */
void membership_leave(struct membership *m, uint64_t now_ms);

/* --- queries --- */

/* The first invariant that does not hold, or NULL. */
const char *membership_broken_invariant(const struct membership *m);
/* When membership_tick is due. */
uint64_t membership_next(const struct membership *m);
/* True when a tick at `now_ms` would end a session. The owner reads all sockets first. */
bool membership_would_judge(const struct membership *m, uint64_t now_ms);
/* True when there was a session or a failure with every seed, and with every node that they know. */
bool membership_tried_all(const struct membership *m);
struct node *membership_find(const struct membership *m, const char *id, size_t len);
struct node *membership_of_peer(const struct membership *m, uint64_t peer);

#endif
