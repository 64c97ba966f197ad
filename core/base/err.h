/* err.h - the table of all error codes, of C and of Lua.
 * Owns:    the number, short name, default message and description of every error that dozor can raise or
 *          return. Lua sees the short name as `code`.
 * Threads: any; the table is constant.
 * scripts/error_codes.lua generates the lists in dozor.h and _meta/types.lua from this table. */
#ifndef BASE_ERR_H
#define BASE_ERR_H

/* X(symbol, number, short name, message), below its description. Numbers are never reused, because they are
 * part of the wire protocol. -1 is not used, because users' C code often returns it for any failure. */
/* clang-format off */
#define ERRORS(X)                                                                                            \
    /* A function was called with an invalid argument. Fields: `argument`, `expected`, `got`. */             \
    X(ERR_ARGUMENT, -2, "bad_argument", "bad argument")                                                      \
    /* The value cannot be sent, for example because it contains a function. Field: `path`. */               \
    X(ERR_MESSAGE, -3, "bad_message", "the value cannot be sent")                                            \
    /* The process does not exist. For an address: the child is stopped. */                                  \
    X(ERR_NOPROC, -4, "noproc", "no such process")                                                           \
    /* The process's node is not connected, or the connection was lost. */                                   \
    X(ERR_NOCONNECTION, -5, "noconnection", "the node is not connected")                                     \
    /* The operation did not finish in time. The operation may still take effect. */                         \
    X(ERR_TIMEOUT, -6, "timeout", "timed out")                                                               \
    /* A mailbox, queue, buffer or node is full, or a child could not answer in time. */                     \
    X(ERR_OVERLOADED, -7, "overloaded", "the mailbox or the link to the other node is full")                 \
    /* The process ended without replying. The call may have been handled. Field: `reason`. */               \
    X(ERR_CALLFAILED, -8, "call_failed", "the process exited before replying")                               \
    /* The behaviour has no `handle_call`, or `handle_call` returned no value. */                            \
    X(ERR_UNHANDLED, -9, "unhandled_call", "the behaviour did not handle the call")                          \
    /* A function needed to wait where Lua cannot yield, or where waiting would deadlock. */                 \
    X(ERR_CANNOTWAIT, -10, "cannot_wait", "waiting is not allowed here")                                     \
    /* `init` raised an error, or the behaviour's code did not load. Field: `reason`. */                     \
    X(ERR_INITFAILED, -11, "init_failed", "init failed")                                                     \
    /* Another process has this name. Fields: `name`, `owner`. */                                            \
    X(ERR_NAMETAKEN, -12, "name_taken", "the name is already registered")                                    \
    /* A node id does not have the form `name@host:port`. */                                                 \
    X(ERR_NODEID, -13, "invalid_node_id", "invalid node id")                                                 \
    /* A host or cluster setting is not valid. */                                                            \
    X(ERR_CONFIG, -14, "invalid_config", "invalid configuration")                                            \
    /* Another socket is already listening on the address. */                                                \
    X(ERR_ADDRINUSE, -15, "address_in_use", "the address is already in use")                                 \
    /* The cluster or the host has already been started. */                                                  \
    X(ERR_STARTED, -16, "already_started", "already started")                                                \
    /* The supervisor already has a child with this id. */                                                   \
    X(ERR_DUPLICATECHILD, -17, "duplicate_child", "a child with this id already exists")                     \
    /* The supervisor has no child with this id. */                                                          \
    X(ERR_NOCHILD, -18, "child_not_found", "no child with this id")                                          \
    /* There is no behaviour with this name. */                                                              \
    X(ERR_NOBEHAVIOR, -19, "behavior_not_found", "no such behaviour")                                        \
    /* The child's selector found no node that can run the child. */                                         \
    X(ERR_NONODE, -20, "no_available_node", "no suitable node is available")                                 \
    /* A supervisor has exceeded its restart intensity, and has given up. */                                 \
    X(ERR_MAXRESTARTS, -21, "max_restarts_exceeded", "too many restarts")                                    \
    /* The spec or the operation is not allowed with `simple_one_for_one`. */                                \
    X(ERR_SIMPLE, -22, "invalid_simple_one_for_one", "not supported by a simple_one_for_one supervisor")     \
    /* A `simple_one_for_one` supervisor has no `child_template`. */                                         \
    X(ERR_NOTEMPLATE, -23, "missing_child_template", "simple_one_for_one requires a child_template")         \
    /* A supervisor spec or a child spec is not valid. Field: `field`. */                                    \
    X(ERR_SPEC, -24, "invalid_spec", "invalid specification")                                                \
    /* There is no such supervisor, or the process is not a supervisor. */                                   \
    X(ERR_NOSUPERVISOR, -25, "supervisor_not_found", "no such supervisor")                                   \
    /* A child could not start. Field: `cause`. */                                                           \
    X(ERR_CHILDSTART, -26, "child_start_failed", "the child failed to start")                                \
    /* A size or a count exceeds its limit. */                                                               \
    X(ERR_TOOLARGE, -27, "too_large", "size limit exceeded")                                                 \
    /* A value is nested more deeply than the limit allows. */                                               \
    X(ERR_TOODEEP, -28, "too_deep", "nesting limit exceeded")                                                \
    /* Encoded data is malformed. */                                                                         \
    X(ERR_FORMAT, -29, "bad_format", "malformed data")                                                       \
    /* The connection or handle is closed. */                                                                \
    X(ERR_CLOSED, -30, "closed", "closed")                                                                   \
    /* The object to be created already exists. */                                                           \
    X(ERR_EXIST, -31, "exists", "already exists")                                                            \
    /* A client or another node has not proved its identity. The HTTP status is 401. */                      \
    X(ERR_AUTH, -32, "unauthenticated", "the peer failed to authenticate")                                   \
    /* The other node has an incompatible version. */                                                        \
    X(ERR_VERSION, -33, "version_mismatch", "the peer uses a different protocol version")                    \
    /* An operation on a file, a socket or a system library failed. */                                       \
    X(ERR_IO, -34, "io", "input/output error")                                                               \
    /* The script raised an error. */                                                                        \
    X(ERR_SCRIPT, -35, "script_error", "the script raised an error")                                         \
    /* The host or the supervisor is shutting down. */                                                       \
    X(ERR_SHUTDOWN, -36, "shutdown", "shutting down")                                                        \
    /* A newer process has replaced this process. */                                                         \
    X(ERR_SUPERSEDED, -37, "superseded", "superseded by a newer instance")                                   \
    /* The operation is not available under `dozor test` or `dozor sim`. */                                  \
    X(ERR_SIMULATION, -38, "not_in_simulation", "not available under the simulator")                         \
    /* An allocation failed, a worker exceeded `worker_memory_mb`, or the node is short of memory. */        \
    X(ERR_NOMEM, -39, "out_of_memory", "out of memory")                                                      \
    /* Only in C: the error's `code` is not one of dozor's. Read it from the error. */                       \
    X(ERR_APPLICATION, -40, "application", "the error has the application's own code")                       \
    /* Lua code raised an error that has no code, or a C callback failed. */                                 \
    X(ERR_ERROR, -41, "error", "an error without a code")                                                    \
    /* An HTTP request or an operation's argument is not valid. The HTTP status is 400. Field: `field`. */   \
    X(ERR_INPUT, -42, "invalid_input", "invalid input")                                                      \
    /* The entity has not been created, or the child has no saved state. */                                  \
    X(ERR_NOTFOUND, -43, "not_found", "not found")                                                           \
    /* The request id was already used for a different message. Field: `id`. */                              \
    X(ERR_IDCONFLICT, -44, "id_conflict", "the id was used for a different message")                         \
    /* A repeated call was not handled, because its request id may have expired, or because an earlier       \
     * attempt of the calling handler or step has made its change. It may have taken effect. */              \
    X(ERR_OUTCOME, -45, "outcome_unknown", "the request id may have expired")                                \
    /* The call was part of a cycle of calls, and was not handled. Field: `cycle`, a list of paths. */       \
    X(ERR_DEADLOCK, -46, "deadlock", "the call was part of a cycle of calls")                                \
    /* The node has lost its lease in the store. The node must therefore stop its durable processes and      \
     * the children of its shared supervisors. */                                                            \
    X(ERR_FENCED, -47, "fenced", "the node has lost its lease")                                              \
    /* Another process owns this child's saved state. */                                                     \
    X(ERR_OWNED, -48, "owned_elsewhere", "another process owns the saved state")                             \
    /* This child's state was saved by a different behaviour. See `dozor state adopt`. */                    \
    X(ERR_OTHERBEHAVIOR, -49, "saved_by_another_behavior", "saved by a different behaviour")                 \
    /* This child's state was saved by a newer `version` of the behaviour. */                                \
    X(ERR_NEWER, -50, "saved_by_newer", "saved by a newer version")                                          \
    /* The store cannot be reached or written. */                                                            \
    X(ERR_STORE, -51, "store_unavailable", "the store is unavailable")                                       \
    /* An HTTP request or a SQL statement could not get a working connection. */                             \
    X(ERR_CONNECT, -52, "connect_failed", "cannot connect")                                                  \
    /* The connection to PostgreSQL broke. The statement may have been executed. */                          \
    X(ERR_CONNECTIONLOST, -53, "connection_lost", "the connection was lost")                                 \
    /* The server's certificate was rejected, or the TLS handshake failed. */                                \
    X(ERR_TLS, -54, "tls_failed", "the TLS handshake failed")                                                \
    /* PostgreSQL rejected the statement. Fields: `sqlstate`, `detail`, `hint`, `constraint`. */             \
    X(ERR_SQL, -55, "sql_error", "the database rejected the statement")                                      \
    /* Another process is already waiting on this LuaSocket socket or file descriptor. */                    \
    X(ERR_SOCKETBUSY, -56, "socket_busy", "another process is waiting on the socket")                        \
    /* The external program run by the `program` behaviour has failed. Field: `exit_code` or `signal`. */    \
    X(ERR_PROGRAM, -57, "program_ended", "the external program has failed")                                  \
    /* The workflow has not been started. */                                                                 \
    X(ERR_NOTSTARTED, -58, "not_started", "the workflow has not been started")                               \
    /* The workflow has ended, so it refuses a signal or a retry. */                                         \
    X(ERR_FINISHED, -59, "already_finished", "the workflow has ended")                                       \
    /* A step of a workflow has failed for the last time. Fields: `step`, `cause`. */                        \
    X(ERR_STEP, -60, "step_failed", "a step of the workflow has failed")                                     \
    /* A workflow's process or its node stopped during an attempt of a step. */                              \
    X(ERR_INTERRUPTED, -61, "interrupted", "the step was interrupted")                                       \
    /* A workflow's code does not match its saved steps. */                                                  \
    X(ERR_HISTORY, -62, "history_mismatch", "the code does not match the workflow's history")                \
    /* A workflow's `run` had an effect outside a step, or a test's replay differed. */                      \
    X(ERR_NONDETERMINISTIC, -63, "not_deterministic", "the workflow is not deterministic")                   \
    /* 1,000 signals, or 4 MiB of them, are waiting for the workflow. */                                     \
    X(ERR_SIGNALS, -64, "too_many_signals", "too many signals are waiting")                                  \
    /* A run of a workflow has reached 50,000 rows or 32 MiB of history. */                                  \
    X(ERR_STEPS, -65, "too_many_steps", "the workflow has too many steps")                                   \
    /* An assertion of `dozor.test` has failed. Field: `at`. */                                              \
    X(ERR_TEST, -66, "test_failed", "an assertion of a test has failed")                                     \
    /* The client is known, but is not allowed to do this. The HTTP status is 403. */                        \
    X(ERR_UNAUTHORIZED, -67, "unauthorized", "the client is not allowed to do this")                         \
    /* The workflow has been cancelled. Field: `step`; for a list also `results` and `failures`. */          \
    X(ERR_CANCELLED, -68, "cancelled", "the workflow has been cancelled")                                    \
    /* The workflow's definition has `cancellable = false`. */                                               \
    X(ERR_NOTCANCELLABLE, -69, "not_cancellable", "the workflow cannot be cancelled")                        \
    /* An operator has ended the workflow with `dozor workflows abort`. */                                   \
    X(ERR_ABORTED, -70, "aborted", "the workflow has been aborted")                                          \
    /* The `program` behaviour has stopped its program, because the probe `alive` kept failing. */           \
    X(ERR_LIVENESS, -71, "liveness_probe_failed", "the external program has failed its liveness probe")      \
    /* The `program` behaviour has stopped its program, which used more than `max_memory_mb`. */             \
    X(ERR_MEMORYLIMIT, -72, "memory_limit_exceeded", "the external program has exceeded its memory limit") \
    /* An update has stopped, because a child's last save has failed or has not run. `path` names it. */     \
    X(ERR_SAVEMISSED, -73, "save_missed", "a child has lost its unsaved state")                              \
    /* The disk has no room for an upload. The HTTP status is 507. */                                        \
    X(ERR_NOSPACE, -74, "no_space", "the disk has too little free space")
/* clang-format on */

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
