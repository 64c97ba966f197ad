/* info_log.h - a supervisor's log lines.
 * Threads: the system thread. */
#ifndef SUP_INFO_LOG_H
#define SUP_INFO_LOG_H

#include "supervisor/supervisor.h"

/* Logs a pending child as a warning, and any other event at the debug level. */
void info_log_event(struct supervisor *s, const struct sup_event *event);
/* Logs a failed restart or a pause at a limited rate, or that the supervisor gives up. */
void info_log_error(struct supervisor *s, const struct sup_logged_error *logged_error);
/* Logs that a process is being killed because it did not exit in time. */
void info_log_kill(struct supervisor *s, const struct sup_stop_action *kill);
/* Logs a warning if a transient child from the spec finishes after the handover of its tree began. A
 * restarted supervisor would run that child again. The handover reports the finished children too, but may
 * have built its list before this child exited. */
void info_log_late_finish(struct supervisor *s, const struct msg *child_exit);
/* Logs a warning that the supervisor has lost its global name, and is stopping for that reason. */
void info_log_lost_name(struct supervisor *s);
/* Logs how many log lines were suppressed, if any. */
void info_log_end(struct supervisor *s);

#endif
