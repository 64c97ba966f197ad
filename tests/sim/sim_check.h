/* sim_check.h - the invariants that are checked during a run: which processes run on which hosts, and whether
 * that placement is allowed.
 * Owns:    a record for every child process that has begun its init, and a record for every path.
 * Threads: one. Unlike the simulated code, the checker sees all hosts at once. */
#ifndef TESTS_SIM_CHECK_H
#define TESTS_SIM_CHECK_H

#include "base/list.h"
#include "base/map.h"
#include "proc/pid.h"
#include "proc/spawn.h"
#include "sim/sim_net.h"

/* How long two hosts may still disagree after the last fault. This covers failure detection (3 s of silence,
 * or 10 s if other hosts can still reach the node), reconnecting (attempts up to 30 s apart) and stopping
 * superseded processes (5 s). */
#define SIM_GRACE_MS 60000u

struct sim;
struct sim_life;

/* A child process. */
struct sim_kid_record {
    struct list all;
    struct list at_path;
    struct sim_path *path;
    struct sim_life *life; /* NULL: the process has exited */
    int host;
    uint32_t life_number;
    uint64_t uid;
    struct pid pid; /* the pid as its own host represents it */
    struct pid parent;
    char epoch[8 * 16];
    size_t epoch_len;
    uint64_t born_ns;
    uint64_t gone_ns;
    uint64_t crashed_ns; /* when it crashed on its own under a supervisor on the same node; 0: it did not */
    uint64_t orphan_ns;  /* how long it has had no supervisor, excluding time when its host was frozen */
    bool started;        /* its init has returned */
    bool stopped;        /* it ended because its supervisor asked it to */
    size_t live_index;
    char behavior[16];
};

struct sim_path {
    struct list live; /* list of sim_kid_record.at_path */
    uint32_t count;   /* number of entries in `live` */
    uint32_t starts;  /* number of inits that have returned, across all instances */
    bool by_hand;     /* a manual restart was requested; if that restart fails, the child stays stopped */
    /* Requested restarts not yet matched to a start; they do not count towards the restart intensity. */
    uint32_t asked;
    struct sim_kid_record *last; /* the instance that exited last; NULL: none yet */
    char root_number[8];         /* for a root: the first number of its latest epoch */
    int root_host;               /* the host on which the root had that epoch */
    char text[256];
};

struct sim_check {
    struct sim *sim;
    struct smap paths;
    struct list kids;
    struct sim_kid_record **live;
    size_t live_count;
    size_t live_cap;
    uint64_t uid;
    uint64_t troubled_ns; /* the last moment at which anything was cut, frozen, blocked or down */
    uint64_t next_ns;
    uint64_t orphans_ns;      /* time of the last check for orphans */
    uint64_t asked, answered; /* numbers of client requests sent and answered */
    uint64_t overflows;
    /* Supervisor -> its children that exited before a later child during its shutdown. */
    struct map disorder;
    uint64_t starts, crashes, events, calls, downs, casts;
};

void sim_check_init(struct sim_check *c, struct sim *sim);
void sim_check_fini(struct sim_check *c);
/* Records that a child's init has begun. */
struct sim_kid_record *sim_check_born(struct sim_check *c, struct sim_life *life, struct pid pid,
                                      const struct spawn *spawn);
/* Returns the record for this path. */
struct sim_path *sim_check_path(struct sim_check *c, const char *text, size_t len);
void sim_check_gone(struct sim_check *c, struct sim_kid_record *kid);
/* Records that the host and all its processes are gone. */
void sim_check_life_lost(struct sim_check *c, struct sim_life *life);
/* Checks the invariants that must hold at all times. */
void sim_check_now(struct sim_check *c);
/* Checks that each child has one instance and that all hosts agree. Call it long after the last fault. */
void sim_check_settled(struct sim_check *c);
/* Returns the supervisor of this child process if the supervisor is alive, and sets *at to its host. */
struct supervisor;
struct supervisor *sim_check_supervisor(struct sim_check *c, const struct sim_kid_record *kid,
                                        struct sim_life **at);
/* Checks that nothing is left after everything has been stopped. */
void sim_check_nothing_left(struct sim_check *c);

#endif
