/* membership.h - the state machine that tracks which other nodes exist and which of them are up.
 * Owns:    the records of all known nodes, the queue of actions.
 * Threads: the system thread; pure: events and the time are arguments, the results are actions.
 * Fails:   if there is no memory for a node's record, the node stays unknown.
 *
 * The owner calls one event function, then performs every action of membership_next_action before the next
 * event. The pointers of an action are valid until membership_tick.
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
/* How long to keep dialling a node that has never connected, and a node that was lost. Seeds are dialled
 * indefinitely. */
#define MEMBERSHIP_UNMET_MS 60000u
#define MEMBERSHIP_LOST_MS  3600000u
/* A seed that has not connected within this time is down. Before that, it may still be starting. */
#define MEMBERSHIP_SEED_MS 5000u
/* A node that is lost MEMBERSHIP_FLAPS times within the window is refused for a quiet period, which doubles
 * each time. */
#define MEMBERSHIP_FLAPS          5u
#define MEMBERSHIP_FLAP_WINDOW_MS 60000u
#define MEMBERSHIP_QUIET_MS       5000u
#define MEMBERSHIP_QUIET_MAX_MS   60000u
/* How many nodes are asked at once about a suspect one. */
#define MEMBERSHIP_HELPERS 3u
/* The list of nodes is sent once per this many heartbeats, to one peer at a time, round-robin. */
#define MEMBERSHIP_GOSSIP_EVERY 20u

enum membership_action_type {
    MEMBER_DIAL,      /* node */
    MEMBER_REDIAL,    /* peer: it is suspect, but perhaps only its connection is dead */
    MEMBER_FORGET,    /* node: stop dialling it */
    MEMBER_UP,        /* node, reason: the node now accepts processes */
    MEMBER_LOST,      /* node, peer, reason, and the fields below: the session has ended */
    MEMBER_HEARTBEAT, /* peer */
    MEMBER_GOSSIP,    /* peer: send it the list of nodes */
    MEMBER_PROBE,     /* peer: ask it when it last heard from the node */
    MEMBER_CHANGED,   /* node, reason: its status changed */
};

struct membership_action {
    struct list queue;
    enum membership_action_type type;
    struct node *node;
    uint64_t peer;
    uint64_t incarnation; /* the node's incarnation at the time of the event; it may have changed since */
    uint32_t index;       /* the node's index at the time of the event */
    const char *reason;   /* static text */
    bool open;            /* LOST: the session was open */
    bool close;           /* LOST: the transport has not closed the session yet */
    bool announce;        /* LOST: the node was up */
    bool verdict;         /* LOST: the other nodes must be notified before any other action */
    bool given_up;        /* LOST: the remote node lost this node first, and is moving its children away */
};

struct membership {
    struct node **nodes; /* sorted by id */
    uint32_t count;
    uint32_t cap;
    struct map by_peer;
    struct list actions;
    struct membership_action *taken; /* last returned by membership_next_action; freed by its next call */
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
/* Records that another node has reported this node id and incarnation. ERR_NOMEM: the report is dropped and
 * must be repeated. */
int membership_learnt(struct membership *m, const char *id, size_t len, uint64_t incarnation,
                      uint64_t now_ms);
/* Like membership_learnt, but the node is known to be running now. If it is down here, it is dialled at once instead of
 * after its backoff, unless it is being kept out for flapping. */
int membership_alive(struct membership *m, const char *id, size_t len, uint64_t incarnation, uint64_t now_ms);
/* Whether the node may connect; for STALE and TAKEN, *known receives its known incarnation. If two OS
 * processes use the same node id, the one with a session is kept and the other is refused (TAKEN), unless the
 * first is silent and the second is newer. */
enum refusal membership_admit(const struct membership *m, const struct peer_info *info, uint64_t *known,
                              uint64_t now_ms);
/* Call when there was no memory to dial the node or to create its session. The node is dialled again
 * later. */
void membership_missed(struct membership *m, const char *id, uint64_t now_ms);
/* Records a new session and returns its node. NULL: there is no room for the node, and the owner must close
 * the peer. */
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
/* Handles a probe: *age_ms receives the time since this host last heard from the node. ERR_NONODE: there is
 * no session with the node. */
int membership_probed(const struct membership *m, const char *id, size_t len, uint64_t incarnation,
                      uint64_t now_ms, uint64_t *age_ms);
/* Records that another node last heard from the node `age_ms` ago. */
void membership_reached(struct membership *m, const char *id, size_t len, uint64_t incarnation,
                        uint64_t age_ms, uint64_t now_ms);
/* Handles another node's verdict that this incarnation of the node is down; `returns` is the number of times
 * that it had rejoined. The verdict is accepted only if the node is silent for this host as well. */
void membership_verdict(struct membership *m, const char *id, size_t len, uint64_t incarnation,
                        uint64_t returns, uint64_t now_ms);
/* A dial or a handshake failed; `id` may be NULL. */
void membership_failed(struct membership *m, const char *id, enum refusal why, uint64_t now_ms);
void membership_stalled(struct membership *m, uint64_t stall_ms, uint64_t now_ms);
void membership_tick(struct membership *m, uint64_t now_ms);
/* Call when this host gets a new incarnation: all sessions end and are established again. */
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
/* True when every seed, and every node that the seeds know, has either had a session or failed to connect. */
bool membership_tried_all(const struct membership *m);
struct node *membership_find(const struct membership *m, const char *id, size_t len);
struct node *membership_of_peer(const struct membership *m, uint64_t peer);

#endif
