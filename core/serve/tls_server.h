/* tls_server.h - what the TLS connections of one server share: the certificates, and the limit on unfinished
 * handshakes.
 * Owns:    the default certificate. Each connection owns its struct handshake.
 * Threads: any. The functions that take a struct handshake run on the worker of its connection.
 * Fails:   ERR_CONFIG if a file is unusable, ERR_NOMEM.
 *
 * OpenSSL holds up to about 150 KiB for an unfinished handshake, so a server runs at most TLS_HANDSHAKES_MAX
 * at once. Each worker has an equal part of that number, and so needs no lock to count them.
 *
 * A client asks for a place only when its first bytes have arrived, so silent clients take none. If there is
 * no place, the client waits, and its bytes stay in the kernel. A burst of clients is therefore only delayed.
 * While any client waits, a handshake that has waited TLS_STALLED_MS for its client is evicted. The newest
 * waiting client gets the next place, so it does not wait behind thousands of clients that would stall in
 * their turn.
 *
 * A handshake's signature is computed in the event loop, where no process runs. The clients that have a place
 * therefore start a few at a time, in order. A start lasts until the connection's first turn after it has
 * read its client's first bytes. The worker's other ready processes have run before that turn. */
#ifndef SERVE_TLS_SERVER_H
#define SERVE_TLS_SERVER_H

#include <pthread.h>
#include "base/map.h"
#include "net/tls.h"
#include "proc/process.h"

#define TLS_HANDSHAKES_MAX 1024u
#define TLS_STALLED_MS     3000u

struct tls_server;

/* The further certificates (`tls.sni`) of all servers of a host. Each outlives its servers, so that a server
 * whose list has been edited keeps the last good certificate of every pair that is still listed. */
struct tls_pairs {
    pthread_mutex_t lock;
    /* A struct tls_context for each pair of paths. The map and its values are guarded by `lock`. */
    struct smap contexts;
};
void tls_pairs_init(struct tls_pairs *pairs);
/* Call it after the servers that use the pairs have been deleted. */
void tls_pairs_fini(struct tls_pairs *pairs);

enum handshake_place {
    HANDSHAKE_NO_PLACE, /* the handshake has not begun, or is over */
    HANDSHAKE_WAITING,  /* for a place */
    HANDSHAKE_QUEUED,   /* has a place, and waits for the starts of other handshakes to end */
    HANDSHAKE_ADMITTED,
    HANDSHAKE_EVICTED, /* the connection must close */
};

/* A connection's claim to a place. Zero it, and set `owner` and `fd`. */
struct handshake {
    struct proc *owner; /* gets a turn when the handshake is admitted after waiting, or is evicted */
    struct list in_queue;
    int fd;            /* the client's socket */
    uint64_t since_ns; /* when the server began to wait for the client */
    uint32_t reprieves;
    enum handshake_place place;
    bool is_starting; /* from the admission until tls_server_end_start, even if the place is given up */
};

/* Loads the files. `workers` is the number of workers that will run the connections. `why` receives the path
 * and the reason for ERR_CONFIG. */
int tls_server_new(struct tls_server **out, const struct tls_files *files, uint32_t workers,
                   const struct log *log, char *why, size_t why_len);
/* Adds a certificate for the clients that ask for one of its names. Among these certificates, the first that
 * matches is used. `paths` has the certificate's path and the key's, each ended by a zero byte. Unusable files
 * are only logged and reported. Call it before any session exists, and always with the same `pairs`. */
int tls_server_add_sni(struct tls_server *s, struct tls_pairs *pairs, const char *paths, size_t len,
                       const struct log *log);
/* All sessions must have been deleted, except those of a lost worker. Accepts NULL. */
void tls_server_delete(struct tls_server *s);

/* Begins a client's session like tls_new, and first reloads the files if they have changed. */
int tls_server_accept(struct tls_server *s, struct buf *wire, struct tls **out);
/* Like tls_context_check. */
void tls_server_check(struct tls_server *s);
/* Returns ERR_CONFIG, with the reason in `why`, if the last reload of the default files has failed. */
int tls_server_get_failure(struct tls_server *s, char *why, size_t why_len);
/* Builds the chains of all certificates as one list, like tls_build_chain. */
void tls_server_build_chain(struct tls_server *s, struct build *b);
/* Adds fields to an open map: `certificate_error` if the last reload of the default files has failed, and
 * `sni_errors`, a list with the reason for each further certificate whose files are unusable. */
void tls_server_build_failure(struct tls_server *s, struct build *b);

/* Asks for a place, unless the handshake has done so already. Returns true if it has been admitted. */
bool tls_server_admit(struct tls_server *s, struct thread *t, struct handshake *h);
/* Call when the server has sent its next messages of an admitted handshake. The client's time begins
 * again. */
void tls_server_await_client(struct tls_server *s, struct thread *t, struct handshake *h);
/* True if the kernel holds bytes of the handshake's client. */
bool tls_server_has_unread_input(const struct handshake *h);
/* Lets the next queued handshake start. Does nothing unless `h` is starting. Call in a turn of the owner, and
 * before freeing the handshake. */
void tls_server_end_start(struct tls_server *s, struct thread *t, struct handshake *h);
/* Gives up the handshake's place, or stops waiting for one. Does nothing if it has neither. */
void tls_server_release(struct tls_server *s, struct thread *t, struct handshake *h);

#endif
