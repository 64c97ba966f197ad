/* script.h - a test script: a supervision tree and a sequence of steps that act on it.
 * Owns:    nothing; a script is a plain value, which the shrinker copies.
 * Threads: any.
 * Fails:   script_read reports the invalid line.
 *
 * Each declaration or step is one line. The root's path is "r". A child's path is its supervisor's path,
 * followed by "/" and the child's id.
 *
 * Declarations:
 *   sup PATH STRATEGY MAX WITHIN_S AUTO_SHUTDOWN [RESTART significant|plain]
 *   child PATH RESTART patient|brutal significant|plain
 *                               the id "*" declares the template of a simple_one_for_one supervisor
 *   run                         ends the declarations
 * Steps:
 *   plan PATH VERDICT...        sets the outcomes of the child's next starts: ok (default), fail, raise, hold
 *   slow PATH                   makes the child's next stop last until `finish` or `exit`
 *   exit PATH REASON            makes the child exit: normal, shutdown, shutdown_with, boom, killed
 *   release PATH VERDICT        completes a held start
 *   finish PATH                 completes a slow stop
 *   start_child PATH RESTART patient|brutal significant|plain
 *   terminate PATH | restart PATH
 *   time SECONDS | which PATH | stop REASON
 *   skip                        does nothing
 *
 * Any `plan` steps at the beginning are applied before the root starts. A step that begins with "+ " reaches
 * the supervisor at the same moment as the previous step. */
#ifndef ORACLE_SCRIPT_H
#define ORACLE_SCRIPT_H

#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "supervisor/machine/spec.h"

#define SCRIPT_PATH     32
#define SCRIPT_DECLS    32
#define SCRIPT_STEPS    64
#define SCRIPT_VERDICTS 6

struct decl {
    char path[SCRIPT_PATH];
    bool is_sup;
    enum restart restart;
    bool brutal;
    bool significant;
    enum strategy strategy; /* this field and the following fields apply only to supervisors */
    unsigned max_restarts;
    unsigned within_s;
    enum auto_shutdown auto_shutdown;
};

enum step_kind {
    STEP_PLAN,
    STEP_SLOW,
    STEP_EXIT,
    STEP_RELEASE,
    STEP_FINISH,
    STEP_START_CHILD,
    STEP_TERMINATE,
    STEP_RESTART,
    STEP_TIME,
    STEP_WHICH,
    STEP_STOP,
    STEP_SKIP,
};

enum verdict { VERDICT_OK, VERDICT_FAIL, VERDICT_RAISE, VERDICT_HOLD };

enum ending { ENDING_NORMAL, ENDING_SHUTDOWN, ENDING_SHUTDOWN_WITH, ENDING_BOOM, ENDING_KILLED };

struct step {
    enum step_kind kind;
    bool joined;
    char path[SCRIPT_PATH];
    enum verdict verdicts[SCRIPT_VERDICTS];
    unsigned verdict_count;
    enum ending reason;
    unsigned seconds;
    struct decl child; /* for START_CHILD; has the same path as the step */
};

struct script {
    struct decl decls[SCRIPT_DECLS];
    unsigned decl_count;
    struct step steps[SCRIPT_STEPS];
    unsigned step_count;
};

int script_read(struct script *out, const char *text, char *why, size_t why_cap);
void script_write(const struct script *script, struct buf *out);

const char *verdict_name(enum verdict v);
const char *ending_name(enum ending e);

/* Copies the path up to its last "/" to `out`. The result is "" for the root. */
void script_parent(const char *path, char out[SCRIPT_PATH]);
const struct decl *script_decl(const struct script *script, const char *path);
bool script_is_simple(const struct script *script, const char *path);
/* Returns the number of `plan` steps at the beginning of the script. */
unsigned script_early_plans(const struct script *script);
/* Replaces steps that OTP cannot perform with `skip`, and restricts each group of simultaneous steps to one
 * supervisor (see differences.h). The function is idempotent. */
void script_normalise(struct script *script);

#endif
