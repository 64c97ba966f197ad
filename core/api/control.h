/* control.h - the socket through which `dozor status` and its like reach a running node.
 * Owns:    the socket and its file, NODE.sock or local-PID.sock in a folder of the user's own.
 * Threads: the given loop's: the main thread in `dozor run`, a thread of its own after dz_host_open_control.
 * Fails:   ERR_EXIST if a running node has the socket's name, else ERR_IO; the cause is logged at `debug`.
 *
 * A connection is handed to a process of the node, `@control`, on a worker that the first one starts: see
 * lua/dozor/operate/serve.lua, and frames.lua for what both sides write. */
#ifndef API_CONTROL_H
#define API_CONTROL_H

#include <stdbool.h>
#include <stddef.h>
#include <uv.h>

struct dz_host;

struct control {
    struct dz_host *host;
    uv_poll_t poll;
    int fd;     /* -1: none */
    int spare;  /* given up to turn a connection away when no more files may be open */
    int worker; /* 0: not started */
    char path[108];
};

/* The folder, made if it is not there; false when it is not the user's own. */
bool control_folder(char *out, size_t size, bool make);
int control_open(struct control *c, struct dz_host *host, uv_loop_t *loop, bool in_cluster);
/* Removes the file; the loop closes the handle. */
void control_close(struct control *c);
/* Ends what dz_host_open_control started, if anything. Any thread but the host's own. */
void control_stop_thread(struct dz_host *host);

#endif
