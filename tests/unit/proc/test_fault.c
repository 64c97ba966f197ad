#include "stepped_runtime.h"

#include "base/alloc.h"
#include "fault_alloc.h"
#include "proc/names.h"

/* Makes each allocation of each scenario fail in turn. The caller must get an error, and nothing may leak. */

struct fixture {
    struct stepped_runtime runtime;
    struct actor *a; /* on thread 1 */
    struct actor *b; /* on thread 2 */
};

typedef int (*scenario)(struct fixture *s);

static int try_once(scenario play, size_t n, bool *failed)
{
    struct fixture s;
    size_t blocks = fault_alloc_live();
    stepped_init(&s.runtime);
    s.a = stepped_actor(&s.runtime, 1, 'A');
    s.b = stepped_actor(&s.runtime, 2, 'B');
    stepped_enter(s.a);
    fault_alloc_fail_at(n);
    int err = play(&s);
    *failed = fault_alloc_failed();
    fault_alloc_fail_at(0);
    stepped_leave(&s.runtime, 1, s.a);
    stepped_fini(&s.runtime);
    assert_int_equal(fault_alloc_live(), blocks);
    return err;
}

/* `spare` means that some allocations are only optimizations, so the scenario may succeed when they fail. */
static void each_allocation_fails(scenario play, bool spare)
{
    bool failed = true;
    size_t n = 1;
    for (; failed; n++) {
        int err = try_once(play, n, &failed);
        assert_true(err == (failed ? ERR_NOMEM : 0) || (spare && err == 0));
        assert_true(n < 500);
    }
    assert_true(n > 2); /* at least one allocation was made to fail */
}

/* --- scenarios --- */

static int monitor(struct fixture *s)
{
    uint64_t ref;
    return process_monitor(&s->runtime.threads[1], &s->a->proc, s->b->proc.pid, &ref);
}

static int monitor_remote(struct fixture *s)
{
    uint64_t ref;
    return process_monitor(&s->runtime.threads[1], &s->a->proc, stepped_remote_pid(&s->runtime), &ref);
}

static int link_to(struct fixture *s)
{
    return process_link(&s->runtime.threads[1], &s->a->proc, s->b->proc.pid);
}

static int link_many(struct fixture *s)
{
    int err = 0;
    for (int i = 0; i < 40 && !err; i++)
        err = monitor(s);
    return err ? err : link_to(s);
}

static int name(struct fixture *s)
{
    struct pid owner;
    return names_register(&s->runtime.rt.names, &s->runtime.rt.table, "server", 6, s->a->proc.pid, &owner);
}

static int send(struct fixture *s)
{
    static const uint8_t big[4096] = {0xc6, 0, 0, 0x0f, 0xfb};
    struct msg *m = msg_new_copy(MSG_CAST, big, sizeof big);
    if (!m)
        return ERR_NOMEM;
    m->from = s->a->proc.pid;
    m->to = s->b->proc.pid;
    int err = proc_send(&s->runtime.threads[1], &m);
    msg_free(m);
    return err;
}

static int spawn(struct fixture *s)
{
    struct spawn wish = {.what = SPAWN_BEHAVIOR, .name = {"worker", 6}, .timeout_ms = TIME_FOREVER};
    struct msg *m = spawn_pack(&s->runtime.rt.nodes, &wish);
    if (!m)
        return ERR_NOMEM;
    int err = spawn_send(&s->runtime.threads[1], 2, &m, NULL);
    msg_free(m);
    return err;
}

static int meet(struct fixture *s)
{
    static const char id[] = "other@10.0.0.9:4000";
    uint32_t host;
    return nodes_learn(&s->runtime.rt.nodes, 77, id, sizeof id - 1, &host);
}

static int encode(struct fixture *s)
{
    struct buf buf;
    struct build b;
    char text[1000];
    memset(text, 'x', sizeof text);
    buf_init(&buf);
    build_init(&b, &buf);
    build_array(&b, 100);
    for (int i = 0; i < 99; i++)
        build_string(&b, text, sizeof text);
    build_pid_of(&b, &s->runtime.rt.nodes, s->a->proc.pid);
    int err = build_done(&b);
    buf_fini(&buf);
    return err;
}

static void do_nothing(struct thread *t, void *arg)
{
    (void)t, (void)arg;
}

static int post(struct fixture *s)
{
    int argument = 0;
    return thread_post_copy(&s->runtime.threads[1], 2, do_nothing, &argument, sizeof argument);
}

/* --- tests --- */

#define TEST(title, play, spare)                                                                             \
    static void title(void **state)                                                                          \
    {                                                                                                        \
        (void)state;                                                                                         \
        each_allocation_fails(play, spare);                                                                  \
    }

TEST(monitor_fails_when_out_of_memory, monitor, false)
TEST(remote_monitor_fails_when_out_of_memory, monitor_remote, false)
TEST(link_fails_when_out_of_memory, link_to, false)
TEST(growing_the_link_table_fails_when_out_of_memory, link_many, true)
TEST(registration_fails_when_out_of_memory, name, false)
TEST(send_fails_when_out_of_memory, send, false)
TEST(spawn_fails_when_out_of_memory, spawn, false)
TEST(adding_a_host_identity_fails_when_out_of_memory, meet, false)
TEST(encoding_a_large_value_fails_when_out_of_memory, encode, false)
TEST(posting_a_task_fails_when_out_of_memory, post, false)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(monitor_fails_when_out_of_memory),
        cmocka_unit_test(remote_monitor_fails_when_out_of_memory),
        cmocka_unit_test(link_fails_when_out_of_memory),
        cmocka_unit_test(growing_the_link_table_fails_when_out_of_memory),
        cmocka_unit_test(registration_fails_when_out_of_memory),
        cmocka_unit_test(send_fails_when_out_of_memory),
        cmocka_unit_test(spawn_fails_when_out_of_memory),
        cmocka_unit_test(adding_a_host_identity_fails_when_out_of_memory),
        cmocka_unit_test(encoding_a_large_value_fails_when_out_of_memory),
        cmocka_unit_test(posting_a_task_fails_when_out_of_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
