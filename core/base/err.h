/* err.h - the table of all error codes.
 * Owns:    the number, short name and message of every error that the core can return. Lua sees the short
 *          name as `code`.
 * Threads: any; the table is constant. */
#ifndef BASE_ERR_H
#define BASE_ERR_H

/* X(symbol, number, short name, text). Numbers are never reused, because they are part of the wire protocol.
 * -1 is not used, because users' C code often returns it for any failure. */
#define ERRORS(X)                                                                                            \
    X(ERR_ARGUMENT, -2, "bad_argument", "bad argument")                                                      \
    X(ERR_MESSAGE, -3, "bad_message", "the value cannot be sent")                                            \
    X(ERR_NOPROC, -4, "noproc", "no such process")                                                           \
    X(ERR_NOCONNECTION, -5, "noconnection", "the node is not connected")                                     \
    X(ERR_TIMEOUT, -6, "timeout", "timed out")                                                               \
    X(ERR_OVERLOADED, -7, "overloaded", "the mailbox or the link to the other node is full")                 \
    X(ERR_CALLFAILED, -8, "call_failed", "the process exited before replying")                               \
    X(ERR_UNHANDLED, -9, "unhandled_call", "the behaviour did not handle the call")                          \
    X(ERR_CANNOTWAIT, -10, "cannot_wait", "waiting is not allowed here")                                     \
    X(ERR_INITFAILED, -11, "init_failed", "init failed")                                                     \
    X(ERR_NAMETAKEN, -12, "name_taken", "the name is already registered")                                    \
    X(ERR_NODEID, -13, "invalid_node_id", "invalid node id")                                                 \
    X(ERR_CONFIG, -14, "invalid_config", "invalid configuration")                                            \
    X(ERR_ADDRINUSE, -15, "address_in_use", "the address is already in use")                                 \
    X(ERR_STARTED, -16, "already_started", "already started")                                                \
    X(ERR_DUPLICATECHILD, -17, "duplicate_child", "a child with this id already exists")                     \
    X(ERR_NOCHILD, -18, "child_not_found", "no child with this id")                                          \
    X(ERR_NOBEHAVIOR, -19, "behavior_not_found", "no such behaviour")                                        \
    X(ERR_NONODE, -20, "no_available_node", "no suitable node is available")                                 \
    X(ERR_MAXRESTARTS, -21, "max_restarts_exceeded", "too many restarts")                                    \
    X(ERR_SIMPLE, -22, "invalid_simple_one_for_one", "not supported by a simple_one_for_one supervisor")     \
    X(ERR_NOTEMPLATE, -23, "missing_child_template", "simple_one_for_one requires a child_template")         \
    X(ERR_SPEC, -24, "invalid_spec", "invalid specification")                                                \
    X(ERR_NOSUPERVISOR, -25, "supervisor_not_found", "no such supervisor")                                   \
    X(ERR_CHILDSTART, -26, "child_start_failed", "the child failed to start")                                \
    X(ERR_TOOLARGE, -27, "too_large", "size limit exceeded")                                                 \
    X(ERR_TOODEEP, -28, "too_deep", "nesting limit exceeded")                                                \
    X(ERR_FORMAT, -29, "bad_format", "malformed data")                                                       \
    X(ERR_CLOSED, -30, "closed", "closed")                                                                   \
    X(ERR_EXIST, -31, "exists", "already exists")                                                            \
    X(ERR_AUTH, -32, "unauthenticated", "the peer failed to authenticate")                                   \
    X(ERR_VERSION, -33, "version_mismatch", "the peer uses a different protocol version")                    \
    X(ERR_IO, -34, "io", "input/output error")                                                               \
    X(ERR_SCRIPT, -35, "script_error", "the script raised an error")                                         \
    X(ERR_SHUTDOWN, -36, "shutdown", "shutting down")                                                        \
    X(ERR_SUPERSEDED, -37, "superseded", "superseded by a newer instance")                                   \
    X(ERR_SIMULATION, -38, "not_in_simulation", "not available under the simulator")                         \
    X(ERR_NOMEM, -39, "out_of_memory", "out of memory")

enum err {
    OK = 0,
#define ERR_ENUM(symbol, number, name, text) symbol = number,
    ERRORS(ERR_ENUM)
#undef ERR_ENUM
};

/* Returns the short name ("noproc"), "ok" for 0, or "unknown" for a number that is not in the table. The
 * string is static. */
const char *err_name(int err);

/* Returns the human-readable message. The string is static. */
const char *err_text(int err);

/* Returns the code for a short name, or 0 if the name is not in the table. */
int err_from_name(const char *name);

#endif
