/* signals.h - SIGINT, SIGTERM and SIGHUP of a command: the first asks for an orderly stop, a second one for the
 * end at once. SIGHUP stays ignored where it was (nohup).
 * Owns:    its handles on the loop.
 * Threads: the loop's.
 * Fails:   never.
 *
 * One request may arrive as two signals: timeout(1) signals its child and then its process group, a wrapper
 * passes on the Ctrl-C that the terminal has sent to both. So a second signal on the heels of the first does
 * not cut the orderly stop short at once, it only limits it. */
#ifndef CLI_SIGNALS_H
#define CLI_SIGNALS_H

#include <stdbool.h>
#include <uv.h>

#define SIGNALS_TWIN_MS  100u  /* a second signal within this time repeats the first */
#define SIGNALS_LIMIT_MS 2000u /* time left for the orderly stop after such a repeat */

struct signals {
    uv_signal_t handles[3];
    uv_timer_t limit;
    unsigned count;
    uint64_t first_ms;
    void (*stop)(void *ctx);        /* once */
    void (*end_at_once)(void *ctx); /* once or more, after `stop` */
    void *ctx;
};

void signals_open(struct signals *s, uv_loop_t *loop);
/* Gives the signals back their meaning to every program; only a twin still to come is swallowed. The handles
 * stay open. */
void signals_leave(struct signals *s);
void signals_close(struct signals *s);

#endif
