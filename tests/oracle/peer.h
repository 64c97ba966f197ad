/* peer.h - the Erlang node that runs scripts against OTP's supervisor. One OS process runs all scripts.
 * Owns:    the OS process and its pipes.
 * Threads: one.
 * Fails:   returns -1 if the node cannot be started, exits, or is silent for PEER_PATIENCE_MS. peer_run then
 *          leaves the peer closed.
 * The node's standard error is passed through. */
#ifndef ORACLE_PEER_H
#define ORACLE_PEER_H

#include <sys/types.h>
#include "base/buf.h"
#include "trace.h"

#define PEER_PATIENCE_MS 20000

struct peer {
    pid_t pid; /* 0: none */
    int to;
    int from;
    struct buf buf; /* output that has been read but not consumed yet */
};

/* True if `erl` is on the PATH. */
bool peer_available(void);
/* `beams` is the directory that contains oracle_peer.beam. */
int peer_open(struct peer *p, const char *beams);
void peer_close(struct peer *p);
int peer_run(struct peer *p, const struct script *script, struct trace *out);

#endif
