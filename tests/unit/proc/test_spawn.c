#include "proc/spawn.h"

#include "base/hash.h"
#include "stepped_runtime.h"
#include "seed.h"

static struct str str(const char *s)
{
    return (struct str){s, strlen(s)};
}

static void assert_str(struct str s, const char *text)
{
    assert_non_null(s.s);
    assert_int_equal(s.len, strlen(text));
    assert_memory_equal(s.s, text, s.len);
}

static const uint8_t args[] = {0x92, 1, 2}; /* {1, 2} */

static struct spawn sample(struct stepped_runtime *runtime)
{
    return (struct spawn){.what = SPAWN_BEHAVIOR,
                          .flags = SPAWN_LINK | SPAWN_HIDDEN,
                          .name = str("counter"),
                          .args = args,
                          .args_len = sizeof args,
                          .local_name = str("db"),
                          .global_name = str("everywhere"),
                          .monitor_ref = 99,
                          .max_messages = 7,
                          .max_bytes = 1ull << 40,
                          .timeout_ms = TIME_FOREVER,
                          .parent = stepped_remote_pid(runtime),
                          .child_id = str("c1"),
                          .path = str("root/c1"),
                          .epoch = {"\0\0\0\0\0\0\0\1", 8},
                          .hash = {"\xff\0\1", 3},
                          .grant = str("record"),
                          .shutdown_ms = 1234,
                          .max_work_ms = 4321,
                          .is_job = true,
                          .attempt = 7};
}

static void assert_is_sample(struct stepped_runtime *runtime, const struct msg *m)
{
    struct spawn in = sample(runtime), out;
    assert_int_equal(m->kind, MSG_SPAWN);
    assert_int_equal(m->spawn_flags, in.flags);
    assert_int_equal(spawn_unpack(&runtime->rt.nodes, m, &out), 0);
    assert_int_equal(out.what, in.what);
    assert_int_equal(out.flags, in.flags);
    assert_str(out.name, "counter");
    assert_null(out.function);
    assert_null(out.spec);
    assert_int_equal(out.args_len, sizeof args);
    assert_memory_equal(out.args, args, sizeof args);
    assert_str(out.local_name, "db");
    assert_str(out.global_name, "everywhere");
    assert_true(out.monitor_ref == 99 && out.max_messages == 7 && out.max_bytes == 1ull << 40);
    assert_true(out.timeout_ms == TIME_FOREVER);
    assert_int_equal(out.shutdown_ms, 1234);
    assert_int_equal(out.max_work_ms, 4321);
    assert_int_equal(out.is_job, true);
    assert_int_equal(out.attempt, 7);
    assert_true(pid_eq(out.parent, in.parent));
    assert_str(out.child_id, "c1");
    assert_str(out.path, "root/c1");
    assert_int_equal(out.epoch.len, 8);
    assert_int_equal(out.epoch.s[7], 1);
    assert_int_equal(out.hash.len, 3);
    assert_str(out.grant, "record");
}

static void spawn_request_round_trips(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct spawn in = sample(&runtime);
    struct msg *m = spawn_pack(&runtime.rt.nodes, &in);
    assert_non_null(m);
    assert_int_equal(term_check(m->data, m->len, 0), 0);
    assert_null(spawn_held(m));
    assert_is_sample(&runtime, m);
    msg_free(m);
    stepped_fini(&runtime);
}

/* The message owns copies of the fields, so the originals may be freed. */
static void host_local_spawn_fields_round_trip(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    char name[] = "counter";
    stepped_init(&runtime);
    struct spawn in = sample(&runtime);
    in.name = str(name);
    struct msg *m = spawn_hold(&in);
    assert_non_null(m);
    memset(name, 'x', sizeof name);
    memset(&in, 0xff, sizeof in);
    assert_non_null(spawn_held(m));
    assert_is_sample(&runtime, m);
    msg_free(m);
    stepped_fini(&runtime);
}

static void absent_fields_stay_absent(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    static const uint8_t nil = 0xc0;
    struct spawn in = {.what = SPAWN_FUNCTION, .args = &nil, .args_len = 1}, out;
    stepped_init(&runtime);
    struct msg *forms[] = {spawn_pack(&runtime.rt.nodes, &in), spawn_hold(&in)};
    for (int i = 0; i < 2; i++) {
        assert_int_equal(spawn_unpack(&runtime.rt.nodes, forms[i], &out), 0);
        assert_true(!out.name.s && !out.local_name.s && !out.global_name.s && !out.child_id.s && !out.path.s);
        assert_true(!out.epoch.s && !out.hash.s && !out.args && !out.function && !out.spec);
        assert_true(pid_is_none(out.parent));
        msg_free(forms[i]);
    }
    stepped_fini(&runtime);
}

/* Tries every prefix and every single-byte change. Each must give an error or a harmless result, and never an out-of-bounds
 * read. */
static void hostile_bytes_are_refused_or_harmless(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct spawn out;
    stepped_init(&runtime);
    struct spawn in = sample(&runtime);
    struct msg *m = spawn_pack(&runtime.rt.nodes, &in);
    for (uint32_t len = 0; len + 1 < m->len; len++) {
        struct msg *cut = msg_new_copy(MSG_SPAWN, m->data, len);
        assert_int_equal(spawn_unpack(&runtime.rt.nodes, cut, &out), ERR_FORMAT);
        msg_free(cut);
    }
    for (uint32_t at = 0; at < m->len; at++) {
        struct msg *bent = msg_new_copy(MSG_SPAWN, m->data, m->len);
        for (int byte = 0; byte < 256; byte += 3) {
            bent->bytes[at] = (uint8_t)byte;
            int err = spawn_unpack(&runtime.rt.nodes, bent, &out);
            assert_true(err == 0 || err == ERR_FORMAT);
            assert_true(err || out.what <= SPAWN_SUPERVISOR);
            const uint8_t *end = bent->data + bent->len;
            assert_true(err || !out.name.s || (const uint8_t *)out.name.s + out.name.len <= end);
            assert_true(err || !out.hash.s || (const uint8_t *)out.hash.s + out.hash.len <= end);
            assert_true(err || !out.args || out.args + out.args_len <= end);
        }
        msg_free(bent);
    }
    msg_free(m);
    stepped_fini(&runtime);
}

static void random_bytes_are_refused(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct spawn out;
    uint64_t seed = test_seed(3);
    stepped_init(&runtime);
    for (int i = 0; i < 20000; i++) {
        struct msg *m = msg_new(MSG_SPAWN, hash_random(&seed) % 64);
        for (uint32_t k = 0; k < m->len; k++)
            m->bytes[k] = (uint8_t)hash_random(&seed);
        assert_int_equal(spawn_unpack(&runtime.rt.nodes, m, &out), ERR_FORMAT);
        msg_free(m);
    }
    stepped_fini(&runtime);
}

/* --- starting --- */

/* Makes `a` spawn a process on thread 2, and wait for the reply. */
static struct pid start(struct stepped_runtime *runtime, struct actor *a, const struct spawn *s)
{
    struct pid pid;
    stepped_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = rt_next_ref(&runtime->rt)};
    process_wait(&runtime->threads[1], &a->proc, &a->wait, TIME_FOREVER);
    struct msg *m = spawn_pack(&runtime->rt.nodes, s);
    m->from = a->proc.pid;
    m->ref = a->wait.ref;
    assert_int_equal(spawn_send(&runtime->threads[1], 2, &m, &pid), 0);
    assert_null(m);
    return pid;
}

static void process_spawned_from_another_thread_is_visible_on_its_target_thread(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    char text[PID_TEXT_MAX], expected[PID_TEXT_MAX + 16];
    uint64_t ref;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *neighbour = stepped_actor(&runtime, 2, 'n');
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = str("x")};
    struct pid pid = start(&runtime, a, &s);
    stepped_enter(neighbour); /* before thread 2 has taken the SPAWN */
    assert_int_equal(process_monitor(&runtime.threads[2], &neighbour->proc, pid, &ref), 0);
    stepped_leave(&runtime, 2, neighbour);
    stepped_leave(&runtime, 1, a);
    pid_format(&runtime.rt.nodes, pid, text);
    snprintf(expected, sizeof expected, "a reply %s;", text);
    stepped_expect(&runtime, expected); /* and no `noproc` */
    stepped_fini(&runtime);
}

static void a_spawn_is_answered_with_the_pid_once_init_returned(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    char text[PID_TEXT_MAX], expected[PID_TEXT_MAX + 16];
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = str("x"), .local_name = str("db"), .max_messages = 2};
    struct pid pid = start(&runtime, a, &s);
    stepped_leave(&runtime, 1, a);
    pid_format(&runtime.rt.nodes, pid, text);
    snprintf(expected, sizeof expected, "a reply %s;", text);
    stepped_expect(&runtime, expected);
    struct slot *slot = table_find(&runtime.rt.table, pid);
    assert_non_null(slot);
    assert_true(pid_eq(names_whereis(&runtime.rt.names, "db", 2), pid));
    assert_true(slot->proc->flags & PROC_STARTED);
    assert_int_equal(slot->proc->calls.count, 0);
    assert_true(table_reserve_room(slot, slot->gen, 1) && table_reserve_room(slot, slot->gen, 1) &&
                !table_reserve_room(slot, slot->gen, 1));
    stepped_fini(&runtime);
}

static void messages_to_a_reserved_pid_wait_for_the_process(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = str("x")};
    struct pid pid = start(&runtime, a, &s);
    actor_send(&runtime.threads[1], MSG_CAST, a->proc.pid, pid, 0, 4);
    stepped_leave(&runtime, 1, a);
    assert_non_null(strstr(runtime.journal, "n cast 4;"));
    stepped_fini(&runtime);
}

static void a_refused_spawn_leaves_nothing(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    runtime.born = NULL;
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = str("x")};
    struct pid pid = start(&runtime, a, &s);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "a failed behavior_not_found;");
    assert_null(table_find(&runtime.rt.table, pid));
    assert_int_equal(atomic_load(&runtime.rt.table.count), 1);
    stepped_fini(&runtime);
}

static void exit_in_init(struct thread *t, struct actor *a)
{
    process_begin_exit(t, &a->proc, t->rt->reasons[REASON_SHUTDOWN], 0);
}

static void a_failed_init_is_answered_and_terminate_does_not_run(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    static const struct actor_role role = {
        .init = exit_in_init, .terminate = stepped_terminate, .gone = stepped_gone};
    stepped_init(&runtime);
    runtime.born = &role;
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = str("x"), .local_name = str("db")};
    start(&runtime, a, &s);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "n gone;a failed init_failed;");
    assert_true(pid_is_none(names_whereis(&runtime.rt.names, "db", 2)));
    stepped_fini(&runtime);
}

static void wait_in_init(struct thread *t, struct actor *a)
{
    actor_sleep(t, a, 1000 * STEPPED_MS);
}

static void killing_the_reserved_pid_aborts_the_start(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    static const struct actor_role role = {
        .init = wait_in_init, .resume = stepped_resume, .gone = stepped_gone};
    stepped_init(&runtime);
    runtime.born = &role;
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = str("x")};
    struct pid pid = start(&runtime, a, &s);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "");
    stepped_signal(&runtime, MSG_KILL, PID_NONE, pid, 0);
    stepped_expect(&runtime, "n gone;a failed init_failed;");
    stepped_fini(&runtime);
}

static void process_that_starts_after_the_caller_gave_up_is_ended(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    static const struct actor_role role = {
        .init = wait_in_init, .resume = stepped_resume, .gone = stepped_gone};
    stepped_init(&runtime);
    runtime.born = &role;
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = str("x")};
    struct pid pid = start(&runtime, a, &s);
    stepped_leave(&runtime, 1, a);
    stepped_signal(&runtime, MSG_CALL_ENDED, a->proc.pid, pid, a->wait.ref);
    stepped_expect(&runtime, "n gone;a failed init_failed;"); /* reported after the process is gone */
    stepped_fini(&runtime);
}

static void process_starts_with_its_link_monitor_and_supervisor(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct spawn s = {.what = SPAWN_BEHAVIOR,
                      .name = str("x"),
                      .flags = SPAWN_LINK | SPAWN_MONITOR,
                      .monitor_ref = 55,
                      .parent = stepped_remote_pid(&runtime)};
    struct pid pid = start(&runtime, a, &s);
    stepped_leave(&runtime, 1, a);
    struct proc *p = table_find(&runtime.rt.table, pid)->proc;
    assert_non_null(links_find(p, LINK_MUTUAL, a->proc.pid, 0));
    assert_non_null(links_find(p, LINK_MONITORED, a->proc.pid, 55));
    assert_non_null(links_find(p, LINK_PARENT, stepped_remote_pid(&runtime), 0));
    assert_true(pid_eq(p->parent, stepped_remote_pid(&runtime)));
    stepped_fini(&runtime);
}

static void duplicate_name_fails_the_start_and_keeps_its_owner(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    assert_int_equal(names_register(&runtime.rt.names, &runtime.rt.table, "db", 2, a->proc.pid, NULL), 0);
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = str("x"), .local_name = str("db")};
    start(&runtime, a, &s);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "n gone;a failed init_failed;");
    assert_true(pid_eq(names_whereis(&runtime.rt.names, "db", 2), a->proc.pid));
    stepped_fini(&runtime);
}

static void a_helper_is_neither_counted_nor_listed(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = str("x"), .flags = SPAWN_HIDDEN};
    struct pid pid = start(&runtime, a, &s);
    stepped_leave(&runtime, 1, a);
    assert_int_equal(atomic_load(&runtime.rt.table.count), 1);
    assert_int_equal(table_rank(table_find(&runtime.rt.table, pid)), RANK_HELPER);
    stepped_signal(&runtime, MSG_KILL, PID_NONE, pid, 0);
    stepped_fini(&runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(spawn_request_round_trips),
        cmocka_unit_test(host_local_spawn_fields_round_trip),
        cmocka_unit_test(absent_fields_stay_absent),
        cmocka_unit_test(hostile_bytes_are_refused_or_harmless),
        cmocka_unit_test(random_bytes_are_refused),
        cmocka_unit_test(process_spawned_from_another_thread_is_visible_on_its_target_thread),
        cmocka_unit_test(a_spawn_is_answered_with_the_pid_once_init_returned),
        cmocka_unit_test(messages_to_a_reserved_pid_wait_for_the_process),
        cmocka_unit_test(a_refused_spawn_leaves_nothing),
        cmocka_unit_test(a_failed_init_is_answered_and_terminate_does_not_run),
        cmocka_unit_test(killing_the_reserved_pid_aborts_the_start),
        cmocka_unit_test(process_that_starts_after_the_caller_gave_up_is_ended),
        cmocka_unit_test(process_starts_with_its_link_monitor_and_supervisor),
        cmocka_unit_test(duplicate_name_fails_the_start_and_keeps_its_owner),
        cmocka_unit_test(a_helper_is_neither_counted_nor_listed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
