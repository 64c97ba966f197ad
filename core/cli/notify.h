/* notify.h - reports the program's state to a service manager, using systemd's protocol: datagrams to
 * $NOTIFY_SOCKET. A host is ready when its /readyz would first succeed. Watchdog keep-alives are
 * sent as long as the host's system thread is responsive.
 * Owns:    a timer on the loop and a socket.
 * Threads: the loop's thread; replies from the host may arrive on any thread.
 * Fails:   never. Without a service manager the functions do nothing. */
#ifndef CLI_NOTIFY_H
#define CLI_NOTIFY_H

#include <stdatomic.h>
#include <stdint.h>
#include <uv.h>
#include "dozor.h"

struct notify {
    dz_host *host;
    uv_timer_t timer;
    int fd;               /* -1: no service manager */
    int worker;           /* of the process "@readiness"; 0: not started */
    uint64_t fed_ms;      /* when the last watchdog keep-alive was sent, in loop time */
    uint64_t feed_ms;     /* keep-alive interval; 0: no watchdog */
    bool ready, stopping; /* whether each state has been reported to the service manager */
    atomic_int probe;     /* state of the system thread's reply: enum notify_probe */
    atomic_int readiness; /* likewise for the reply of "@readiness" */
};

/* Removes $NOTIFY_SOCKET from the environment, so that programs started by scripts do not inherit the
 * variable. */
void notify_open(struct notify *n, dz_host *host, uv_loop_t *loop);
void notify_close(struct notify *n);

#endif
