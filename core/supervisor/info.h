/* info.h - what a supervisor says of itself: answers to queries, events, log lines. */
#ifndef SUP_INFO_H
#define SUP_INFO_H

#include "supervisor/supervisor.h"

/* Answers a query. False: the request is none. */
bool info_answer(struct thread *t, struct supervisor *s, const struct msg *m);
void info_emit(struct thread *t, struct supervisor *s, const struct sup_event *event);
/* Sends { type = "unit", name =, id =, status =, ... } to the keeper of a part. */
void info_tell_keeper(struct thread *t, struct supervisor *s, const struct sup_unit *unit);
/* Tells the event hub of a root's end and its spec, so that a person can start it again. */
void info_report_end(struct thread *t, struct supervisor *s, const struct sup_exit *exit);

void info_log_event(struct supervisor *s, const struct sup_event *event);
void info_log_trouble(struct supervisor *s, const struct sup_trouble *trouble);
/* A process that did not end in time is killed. */
void info_log_kill(struct supervisor *s, const struct sup_stop_action *kill);
/* Logs how many lines were left out, if any. */
void info_log_end(struct supervisor *s);
/* Appends a supervisor's path as users see it, followed by the child's id unless that is NULL. */
int info_append_path(struct buf *out, const struct buf *path, const char *child_id);

#endif
