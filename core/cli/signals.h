/* signals.h - handles SIGINT, SIGTERM and SIGHUP for a command. The first signal requests a graceful stop,
 * and a second signal forces an immediate exit. If SIGHUP was ignored at startup (nohup), it stays ignored.
 * Owns:    its handles on the loop.
 * Threads: the loop's thread.
 * Fails:   never.
 *
 * A single stop request may arrive as two signals. For example, timeout(1) signals its child and then the
 * whole process group. Similarly, a wrapper may forward a Ctrl-C that the terminal has already sent to both
 * processes. A second signal that closely follows the first therefore only sets a time limit, and does not
 * abort the graceful stop. */
#ifndef CLI_SIGNALS_H
#define CLI_SIGNALS_H

#include <uv.h>

#define SIGNALS_TWIN_MS  100u  /* a second signal within this time is a duplicate of the first */
#define SIGNALS_LIMIT_MS 2000u /* time allowed for the graceful stop after a duplicate */

struct signals {
    uv_signal_t handles[3];
    uv_timer_t limit;
    unsigned count;
    uint64_t first_ms;
    uint64_t delay_ms;              /* how long `stop` waits before it acts; extends SIGNALS_LIMIT_MS */
    void (*stop)(void *ctx);        /* called once */
    void (*end_at_once)(void *ctx); /* called one or more times, after `stop` */
    void *ctx;
};

void signals_open(struct signals *s, uv_loop_t *loop);
/* Restores the default action of the signals, except that a late duplicate of the first signal is still
 * ignored. The handles stay open. */
void signals_leave(struct signals *s);

#endif
