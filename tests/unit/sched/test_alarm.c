/* test_alarm.c - the events and log lines that report slow or stuck workers. */
#include "../proc/stepped_runtime.h"
#include "sched/alarm.h"

struct told {
    struct pid hub;
    struct stepped_runtime runtime;
    struct log log;
    char line[1024];
    char event[1024];
    int events;
};

static void take_line(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                      size_t count)
{
    struct told *t = ctx;
    size_t at = (size_t)snprintf(t->line, sizeof t->line, "%s %s", log_level_name(level), text);
    for (size_t i = 0; i < count; i++)
        at += (size_t)snprintf(t->line + at, sizeof t->line - at, " %s=%s", fields[i].name, fields[i].value);
}

static void take_event(struct thread *t, struct system_process *n, struct msg *m)
{
    struct told *told = n->data;
    (void)t;
    assert_int_equal(m->kind, MSG_NOTICE);
    term_print(m->data, m->len, told->event, sizeof told->event);
    told->events++;
    msg_free(m);
}

static void end(struct thread *t, struct system_process *n)
{
    (void)t;
    (void)n;
}

static const struct system_process_ops hub_ops = {.name = "hub", .handle = take_event, .end = end};

static void told_init(struct told *t)
{
    memset(t, 0, sizeof *t);
    stepped_init(&t->runtime);
    t->log = (struct log){take_line, t, LOG_DEBUG};
    t->runtime.rt.log = &t->log;
    assert_int_equal(
        system_process_new(&t->runtime.threads[0], &hub_ops, t, RANK_HELPER, NULL, &t->hub, NULL, NULL), 0);
    t->runtime.rt.events = t->hub;
}

static void told_fini(struct told *t)
{
    proc_send_signal(&t->runtime.threads[0], MSG_KILL, PID_NONE, t->hub, 0, NULL);
    stepped_turn(&t->runtime);
    stepped_fini(&t->runtime);
}

static void long_turn_emits_an_event_and_a_log_line(void **state)
{
    (void)state;
    struct told t;
    told_init(&t);
    struct actor *a = stepped_actor(&t.runtime, 1, 'a');
    alarm_long_turn(&t.runtime.threads[0], 1, a->proc.pid, 5000, "stack traceback: here");
    stepped_turn(&t.runtime);
    assert_int_equal(t.events, 1);
    assert_non_null(strstr(t.event, "type = \"long_turn\""));
    assert_non_null(strstr(t.event, "worker = 1"));
    assert_non_null(strstr(t.event, "turn_ms = 5000"));
    assert_non_null(strstr(t.event, "traceback = \"stack traceback: here\""));
    assert_non_null(strstr(t.event, "pid = <local@"));
    assert_non_null(strstr(
        t.line,
        "warn a process has been running for a long time without waiting process_name= process=<local@"));
    assert_non_null(strstr(
        t.line, "ms=5000 hint=use dozor.compute for a long computation traceback=stack traceback: here"));
    told_fini(&t);
}

static void unknown_fields_are_left_empty(void **state)
{
    (void)state;
    struct told t;
    told_init(&t);
    alarm_long_turn(&t.runtime.threads[0], 2, PID_NONE, 7, NULL);
    stepped_turn(&t.runtime);
    assert_non_null(strstr(t.event, "pid = nil"));
    assert_non_null(strstr(t.event, "traceback = nil"));
    assert_string_equal(t.line,
                        "warn a process has been running for a long time without waiting process_name= "
                        "process= ms=7 hint=use dozor.compute for a long computation "
                        "traceback=unavailable (the thread is in C code or a system call)");
    told_fini(&t);
}

static void worker_loss_reports_the_reason_and_process_count(void **state)
{
    (void)state;
    struct told t;
    told_init(&t);
    alarm_worker_lost(&t.runtime.threads[0], 2, PID_NONE, REASON_WORKER_STUCK, 31);
    stepped_turn(&t.runtime);
    assert_non_null(strstr(t.event, "type = \"worker_stuck\""));
    assert_non_null(strstr(t.event, "reason = \"worker_stuck\""));
    assert_non_null(strstr(t.event, "processes = 31"));
    assert_string_equal(t.line, "error worker lost: thread is stuck process_name= running= processes=31");
    alarm_worker_lost(&t.runtime.threads[0], 2, PID_NONE, REASON_OUT_OF_MEMORY, 1);
    stepped_turn(&t.runtime);
    assert_non_null(strstr(t.event, "reason = \"out_of_memory\""));
    assert_string_equal(t.line, "error worker lost: out of memory process_name= running= processes=1");
    told_fini(&t);
}

static void alarm_is_logged_without_an_event_hub(void **state)
{
    (void)state;
    struct told t;
    told_init(&t);
    t.runtime.rt.events = PID_NONE;
    alarm_long_turn(&t.runtime.threads[0], 1, PID_NONE, 1, NULL);
    stepped_turn(&t.runtime);
    assert_int_equal(t.events, 0);
    assert_non_null(strstr(t.line, "a process has been running for a long time without waiting"));
    told_fini(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(long_turn_emits_an_event_and_a_log_line),
        cmocka_unit_test(unknown_fields_are_left_empty),
        cmocka_unit_test(worker_loss_reports_the_reason_and_process_count),
        cmocka_unit_test(alarm_is_logged_without_an_event_hub),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
