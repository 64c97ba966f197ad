/* info.h - a supervisor's reports about itself: replies to queries, events and log lines. */
#ifndef SUP_INFO_H
#define SUP_INFO_H

#include "supervisor/supervisor.h"

/* Replies to a query. Returns false if the request is not a query.
 * REQ_HAND_OVER is a query too: { ids = } -> { path =, children = } for those ids. Without `ids`, the reply is for
 * all children, and also has `forgotten` and `repeated`; see lua/dozor/planned/handover.lua. With `is_leaving`,
 * the supervisor's next stop counts as planned. The modes "last" and "final" are as in proc/handover.h. */
bool info_reply(struct thread *t, struct supervisor *s, const struct msg *m);
void info_emit(struct thread *t, struct supervisor *s, const struct sup_event *event);
/* Sends { type = "unit", name =, id =, status =, ... } to the node's coordinator (see supervisor/machine/units.h). */
void info_notify_coordinator(struct thread *t, struct supervisor *s, const struct sup_unit *unit);
/* Reports a root supervisor's exit to the event hub. The report includes the spec, so that an operator can
 * restart the supervisor. */
void info_report_end(struct thread *t, struct supervisor *s, const struct sup_exit *exit);
/* Tells the event hub if the event shows that a temporary child supervisor has given up, or runs again. The hub
 * remembers it like an ended root, with { child = its spec, args = its args under a template } as the spec. */
void info_report_nested(struct thread *t, struct supervisor *s, const struct sup_event *event);

void info_log_event(struct supervisor *s, const struct sup_event *event);
void info_log_error(struct supervisor *s, const struct sup_logged_error *logged_error);
/* Logs that a process is being killed because it did not exit in time. */
void info_log_kill(struct supervisor *s, const struct sup_stop_action *kill);
/* Names a transient child that finishes once its tree is leaving, which the handover's report may miss. */
void info_log_late_finish(struct supervisor *s, const struct msg *child_exit);
/* Logs how many log lines were suppressed, if any. */
void info_log_end(struct supervisor *s);
/* Adds the restarts and moves since the last call to the host's metrics, which outlive the supervisor. */
void info_count_restarts(struct supervisor *s);

#endif
