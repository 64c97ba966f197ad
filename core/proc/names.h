/* names.h - local registered names.
 * Owns:    the names, the mapping from each name to its process, and the messages that wait for a name.
 * Threads: any; protected by one lock.
 * Fails:   ERR_NAMETAKEN (*owner is the current owner), ERR_NOPROC (the process has ended), ERR_NOMEM.
 * names_end marks a process dead and releases its name in a single step, so a restarted process can register
 * the name again. */
#ifndef PROC_NAMES_H
#define PROC_NAMES_H

#include "base/map.h"
#include "proc/mailbox.h"
#include "proc/pid_map.h"
#include "proc/table.h"

#define NAME_BYTES_MAX 255

struct names {
    pthread_mutex_t lock;
    struct smap by_name; /* name -> struct name */
    struct pid_map by_pid;
    struct map by_id; /* msg.name_id -> struct name */
    uint32_t last_id;
    /* A sender holds this lock for reading while it posts a cast or send that is addressed to a name. An
     * exiting process holds it for writing while its names become vacant. So no such message can enter the
     * former owner's inbox after the vacancy has begun. Take this lock before `lock`. */
    pthread_rwlock_t posting;
};

/* The messages that wait for a name's next owner (vacancy.h). */
struct vacancy {
    struct pid former;
    uint32_t thread; /* the thread on which `former` ran */
    /* `earlier` has the messages that were sent before `former` exited, and `later` has the rest. Two queues
     * are needed to keep the order: an earlier message may still be in an inbox, and so reach the vacancy
     * after a later one. */
    struct mailbox earlier, later;
    uint64_t load, limit; /* packed like slot.load; `limit` is the mailbox limit of `former` */
    bool has_dropped;
    char name[];
};

int names_init(struct names *n);
void names_fini(struct names *n);
int names_register(struct names *n, struct table *t, const char *name, size_t len, struct pid pid,
                   struct pid *owner);
/* Returns false if the name was not registered. */
bool names_unregister(struct names *n, const char *name, size_t len);
/* Returns PID_NONE if the name is not registered. */
struct pid names_whereis(struct names *n, const char *name, size_t len);
/* Copies one of the process's names to `out` (NAME_BYTES_MAX + 1 bytes). Returns false if the process has no
 * name. */
bool names_find_by_pid(struct names *n, struct pid pid, char *out);
/* Frees the process's names and its slot in one step. */
void names_end(struct names *n, struct table *t, struct slot *slot);
/* Calls `visit` for each name while holding the lock. `visit` must not call any function of this module. */
void names_each(struct names *n, void (*visit)(void *ctx, const char *name, size_t len, struct pid pid),
                void *ctx);

/* Returns the pid to which a SEND, CAST or CALL for this name must be sent, or PID_NONE. *id receives the
 * value for msg.name_id. `may_wait` allows the message to wait for the name's next owner. If the message may
 * wait and the name has a vacancy, the result is the pid of the former owner. The message bounces from that
 * pid, and is queued in the vacancy. */
struct pid names_route(struct names *n, const char *name, size_t len, bool may_wait, uint32_t *id);
/* Makes one name of an exiting process vacant, and returns the name's id. Returns 0 when the process has no
 * names left.
 *
 * `is_planned` is true if the process has PROC_NAMES_WAIT. Otherwise the process failed to start. In that
 * case a name becomes or stays vacant only if an earlier owner of the name exited in a planned restart less
 * than VACANCY_MS ago. Any other name of the process is freed. */
uint32_t names_vacate(struct names *n, const struct slot *slot, struct pid pid, bool is_planned);
/* Handles a message to a name that bounced from an exited owner. If the name has a vacancy, queues the
 * message there and sets *take to NULL. If a successor has taken over, sets the message's `to` to the
 * successor, and the caller must send the message again. Fails with ERR_NOPROC if the name is gone, or with
 * ERR_OVERLOADED if the vacancy is full. */
int names_redirect(struct names *n, struct msg **take);
/* Returns true if the name with this id has a vacancy. In that case, stores the vacancy's load and limit in
 * *load and *limit. Whatever the result, sets *owner to the name's owner, or to PID_NONE if there is no
 * owner. */
bool names_read_vacancy(struct names *n, uint32_t id, uint64_t *load, uint64_t *limit, struct pid *owner);
/* Sets MSG_ABANDONED in the call that this CALL_ENDED ends, if that call is in the name's vacancy. */
void names_abandon_call(struct names *n, const char *name, size_t len, const struct msg *signal);
/* Returns true if the name has a vacancy. *id then receives the name's id, and *thread the former owner's
 * thread. */
bool names_find_vacancy(struct names *n, const char *name, size_t len, uint32_t *id, uint32_t *thread);
/* Detaches the vacancy from the name with this id, and returns the vacancy, which the caller must free. `pid`
 * is the name's new owner. If `has_expired` is true, the restart took too long, and `pid` is the former owner
 * instead. Returns NULL if there is no vacancy, or if the name has changed hands again since. */
struct vacancy *names_end_vacancy(struct names *n, uint32_t id, struct pid pid, bool has_expired);

#endif
