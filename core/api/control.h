/* control.h - the socket through which commands such as `dozor status` reach a running node.
 * Owns:    the socket and its file, NODE.sock or local-PID.sock, in a directory private to the user.
 *          If the node's id is too long for a socket's path, NODE is a hash of the id.
 * Threads: the thread of the given loop: the main thread in `dozor run`, or a dedicated thread after
 *          dz_host_open_control.
 * Fails:   ERR_EXIST if a running node uses the socket's name, else ERR_IO; the cause is logged at `debug`.
 *
 * Each connection is handed to a `@control` process on the node. The `@control` processes share a worker,
 * which is started when the first connection arrives. See lua/dozor/control/serve.lua, and frames.lua for the
 * wire format. */
#ifndef API_CONTROL_H
#define API_CONTROL_H

#include <stddef.h>
#include <uv.h>

struct dz_host;

struct control {
    struct dz_host *host;
    uv_poll_t poll;
    uv_timer_t check; /* recreates a deleted socket */
    bool is_missing;  /* the last attempt to recreate it failed */
    int fd;           /* -1: not open */
    int spare;  /* reserved descriptor, closed to reject a connection when the open-file limit is reached */
    int worker; /* 0: not started */
    char path[108];
};

/* Writes the path of the socket directory to `out`, and creates the directory if `make` is set. Returns false
 * if the directory is missing or is not private to the user. */
bool control_folder(char *out, size_t size, bool make);
int control_open(struct control *c, struct dz_host *host, uv_loop_t *loop, bool in_cluster);
/* Removes the socket file. The event loop finishes closing the handles. */
void control_close(struct control *c);
/* Stops the thread that dz_host_open_control started, if any. Must not be called on a thread of the host. */
void control_stop_thread(struct dz_host *host);

#endif
