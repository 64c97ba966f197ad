/* info_events.h - what a supervisor reports without being asked: events for the event hub, the status of
 * units for the coordinator, and restarts for the metrics.
 * Fails:   if memory runs out, a report to the event hub is dropped, so that supervision continues.
 * Threads: the system thread. */
#ifndef SUP_INFO_EVENTS_H
#define SUP_INFO_EVENTS_H

#include "supervisor/supervisor.h"

/* Returns the event's type as Lua sees it, such as "child_started". */
const char *info_event_name(const struct sup_event *e);
/* Sends the event to the event hub, if a subscriber or the hub's history needs it. */
void info_emit(struct thread *t, struct supervisor *s, const struct sup_event *event);
/* Sends { type = "unit", name =, id =, status =, ... } to the node's coordinator (see
 * supervisor/machine/units.h). */
void info_notify_coordinator(struct thread *t, struct supervisor *s, const struct sup_unit *unit);
/* Reports a root supervisor's exit to the event hub. The report includes the spec, so that an operator can
 * restart the supervisor. */
void info_report_end(struct thread *t, struct supervisor *s, const struct sup_exit *exit);
/* Notifies the event hub if the event shows that a temporary child supervisor gave up or was lost, or that a
 * child supervisor runs again. The hub keeps a record of the ended supervisor, as it does for an ended root.
 * Where a root's record has the spec, this record has a table { child =, args = }. `child` is the child spec,
 * and `args` is present only for the child of a template. */
void info_report_nested(struct thread *t, struct supervisor *s, const struct sup_event *event);
/* Adds the restarts and moves since the last call to the host's metrics, which outlive the supervisor. */
void info_count_restarts(struct supervisor *s);

#endif
