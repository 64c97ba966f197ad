/* Makes each allocation fail in turn while one node operates on another node's processes. The requester must get exactly one reply,
 * and the state of the other node must match that reply. */
#include "remote_spawns.h"

#include "faults.h"

static struct actor *a, *b;

static uint32_t processes(struct world *w, int i)
{
    return atomic_load(&w->hosts[i].runtime.rt.table.count);
}

/* --- starts --- */

static void one_asks(struct world *w)
{
    a = host_actor(w, 0, 'A');
}

static void ask_for_one(struct world *w)
{
    static uint8_t args[5000] = {0xda, (sizeof args - 3) >> 8, (sizeof args - 3) & 0xff};
    faults_spawn(w, a,
                 &(struct spawn){.what = SPAWN_BEHAVIOR,
                                 .name = {"thing", 5},
                                 .args = args,
                                 .args_len = sizeof args,
                                 .timeout_ms = 2000},
                 5000);
}

static void one_or_none(struct world *w)
{
    bool done = faults_done(w, 0, 'A');
    assert_true(processes(w, 1) == done || faults_parted(w));
    uint32_t before = processes(w, 1);
    world_forget(w);
    ask_for_one(w);
    world_settle(w);
    assert_true(faults_done(w, 0, 'A'));
    assert_int_equal(processes(w, 1), before + 1);
}

static void start_that_runs_out_of_memory_leaves_no_process(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, one_asks, ask_for_one, 200, one_or_none});
}

static void one_asks_for_slow(struct world *w)
{
    one_asks(w);
    w->hosts[1].runtime.born = &slow_role;
}

static void ask_without_patience(struct world *w)
{
    faults_spawn(w, a, &(struct spawn){.what = SPAWN_BEHAVIOR, .name = {"thing", 5}, .timeout_ms = 2000},
                 100);
}

static void none_started(struct world *w)
{
    (void)faults_answer(w, 0, 'A');
    assert_int_equal(processes(w, 1), 0);
}

static void abandoned_start_leaves_no_process(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, one_asks_for_slow, ask_without_patience, 4000, none_started});
}

/* --- stop, kill, info --- */

static void one_here_one_there(struct world *w)
{
    a = host_actor(w, 0, 'A');
    b = host_actor(w, 1, 'B');
}

static void stop_b(struct world *w)
{
    const struct blob *reason = w->hosts[0].runtime.rt.reasons[REASON_SHUTDOWN];
    faults_ask(w, a, faults_far(w, b), MSG_STOP, reason->data, reason->len);
}

static void b_is_stopped_if_so_answered(struct world *w)
{
    bool done = faults_done(w, 0, 'A');
    assert_true(processes(w, 1) == !done || faults_parted(w));
}

static void stop_completes_or_reports_the_allocation_failure(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, one_here_one_there, stop_b, 200, b_is_stopped_if_so_answered});
}

static void kill_b(struct world *w)
{
    proc_send_signal(faults_thread(w, 0), MSG_KILL, a->proc.pid, faults_far(w, b), 0, NULL);
}

static void b_is_dead(struct world *w)
{
    assert_true(processes(w, 1) == 0 || faults_parted(w));
}

static void kill_is_delivered_or_the_session_ends(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, one_here_one_there, kill_b, 200, b_is_dead});
}

static void ask_info(struct world *w)
{
    faults_ask(w, a, faults_far(w, b), MSG_GET_INFO, NULL, 0);
}

/* A nil reply would mean that the process does not exist. */
static bool is_told_of_b(struct world *w)
{
    return faults_done(w, 0, 'A') && strcmp(faults_answer(w, 0, 'A'), "reply nil") != 0;
}

static void b_lives_and_can_be_asked(struct world *w)
{
    assert_true(is_told_of_b(w) || !faults_done(w, 0, 'A') || faults_parted(w));
    assert_int_equal(processes(w, 1), 1);
    world_forget(w);
    ask_info(w);
    world_settle(w);
    assert_true(is_told_of_b(w));
}

static void process_info_request_always_gets_a_reply(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, one_here_one_there, ask_info, 200, b_lives_and_can_be_asked});
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(start_that_runs_out_of_memory_leaves_no_process),
        cmocka_unit_test(abandoned_start_leaves_no_process),
        cmocka_unit_test(stop_completes_or_reports_the_allocation_failure),
        cmocka_unit_test(kill_is_delivered_or_the_session_ends),
        cmocka_unit_test(process_info_request_always_gets_a_reply),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
