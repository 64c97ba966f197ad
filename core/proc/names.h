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
    /* Shared while a cast or send to a name is posted to an inbox, and exclusive while names become vacant.
     * None therefore enters the former owner's inbox afterwards. Taken before `lock`. */
    pthread_rwlock_t posting;
};

/* The messages that wait for a name's next owner (vacancy.h). */
struct vacancy {
    struct pid former;
    uint32_t thread;               /* of `former` */
    struct mailbox earlier, later; /* sent before and after its exit; an earlier one may bounce last */
    uint64_t load, limit;          /* as in its slot */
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

/* Returns the `to` of a SEND, CAST or CALL, or PID_NONE, and sets *id to its `name_id`. */
struct pid names_route(struct names *n, const char *name, size_t len, bool may_wait, uint32_t *id);
/* Makes one name of the process vacant, and returns its id, or 0 if none is left. Without `is_planned`, only a
 * name whose planned restart has not expired qualifies, and the others are freed. */
uint32_t names_vacate(struct names *n, const struct slot *slot, struct pid pid, bool is_planned);
/* Takes a bounced message, or sets its `to` to the successor. Fails with ERR_NOPROC or ERR_OVERLOADED. */
int names_redirect(struct names *n, struct msg **take);
/* Returns true if the name has a vacancy, and sets its id and the former owner's thread. */
bool names_find_vacancy(struct names *n, const char *name, size_t len, uint32_t *id, uint32_t *thread);
/* Gives the vacancy to the caller. `pid` is the successor, or the process whose restart has expired. Returns
 * NULL if there is no vacancy, or the name has changed hands again. */
struct vacancy *names_end_vacancy(struct names *n, uint32_t id, struct pid pid, bool has_expired);

#endif
