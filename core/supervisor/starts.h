/* starts.h - asks for the processes of a supervisor's children and for its selector functions, and tells the machine what
 * came of them. */
#ifndef SUP_STARTS_H
#define SUP_STARTS_H

#include "supervisor/supervisor.h"

void starts_start(struct thread *t, struct supervisor *s, const struct sup_start *start);
/* Asks a node whether it has the behaviour. Nothing is started. */
void starts_probe(struct thread *t, struct supervisor *s, const struct sup_start *probe);
/* The selector function runs in a process of its own. */
void starts_ask(struct thread *t, struct supervisor *s, const struct sup_select *select);
/* Runs a selector function over the nodes that fit. Its result comes as a REPLY with the ref `token`. Returns its
 * process, or none. */
struct pid starts_run_selector(struct thread *t, struct supervisor *s, const struct dz_selector *selector,
                               const struct selector_query *query, uint64_t token);
/* Reads that REPLY. True: `text` is a node id. False: it says why there is none. */
#define STARTS_SELECTION_MAX (NODE_ID_MAX + 256)
bool starts_read_selection(const struct msg *m, char text[STARTS_SELECTION_MAX]);
void starts_cancel(struct thread *t, struct supervisor *s, const struct sup_cancel *cancel);
/* Handles the answer to a SPAWN. Answers that nobody waits for are ignored. */
void starts_answered(struct thread *t, struct supervisor *s, const struct msg *m);
/* Keeps the end of a process that is no child yet, until the starts under way are answered. */
void starts_keep_early(struct supervisor *s, const struct msg *end);
void starts_forget_early(struct supervisor *s);
/* Tells all children to end, also those that are starting: the supervisor ends without waiting for them. */
void starts_abandon(struct thread *t, struct supervisor *s, struct blob *reason);
/* Appends one id as a component of a path. */
int starts_escape(struct buf *path, const char *id, size_t len);

#endif
