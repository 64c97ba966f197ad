/* Makes each allocation fail in turn while processes on two nodes communicate. Each call must get one reply, each exit must be seen
 * once, and a sender must be notified if its message could not be sent. */
#include "proc/links.h"

#include "faults.h"

#define MUCH 5000u /* larger than a link's reserved space */

static struct actor *a, *b;
static uint8_t much[MUCH] = {0xda, (MUCH - 3) >> 8, (MUCH - 3) & 0xff};

/* Replies to a call with the call's own payload. */
static void echo(struct thread *t, struct actor *self, struct msg *m)
{
    if (m->kind != MSG_CALL) {
        stepped_message(t, self, m);
        return;
    }
    int err = proc_send_reply(t, self->proc.pid, m->from, m->ref, m->data, m->len);
    if (err)
        proc_send_error(t, self->proc.pid, m->from, m->ref, err, NULL);
    msg_free(m);
}

static const struct actor_role echo_role = {
    .message = echo, .resume = stepped_resume, .terminate = stepped_terminate, .gone = stepped_gone};

static void one_here_one_there(struct world *w)
{
    a = host_actor(w, 0, 'A');
    b = stepped_actor_as(&w->hosts[1].runtime, 1, 'B', &echo_role);
    a->proc.flags |= PROC_TRAPS;
}

/* --- calls --- */

static void call_with_much(struct world *w)
{
    faults_ask(w, a, faults_far(w, b), MSG_CALL, much, sizeof much);
}

static void the_next_call_is_answered(struct world *w)
{
    (void)faults_done(w, 0, 'A');
    world_forget(w);
    call_with_much(w);
    world_settle(w);
    assert_true(faults_done(w, 0, 'A'));
}

static void call_fails_if_request_or_reply_cannot_be_allocated(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, one_here_one_there, call_with_much, 200, the_next_call_is_answered});
}

/* --- links and monitors --- */

static int connect_a_b(struct world *w, bool link)
{
    struct thread *t = faults_thread(w, 0);
    uint64_t ref;
    stepped_enter(a);
    int err = link ? process_link(t, &a->proc, faults_far(w, b))
                   : process_monitor(t, &a->proc, faults_far(w, b), &ref);
    stepped_leave(&w->hosts[0].runtime, 1, a);
    world_settle(w);
    return err;
}

/* Makes b exit. The reason is already allocated, but the allocations that send it to the other node may fail. */
static void end_b(struct world *w, struct blob *reason)
{
    process_begin_exit(faults_thread(w, 1), &b->proc, reason, 0);
    blob_unref(reason);
    world_settle(w);
}

static struct blob *long_reason;

static void monitored(struct world *w)
{
    one_here_one_there(w);
    long_reason = blob_new(much, sizeof much);
    assert_int_equal(connect_a_b(w, false), 0);
}

static void linked(struct world *w)
{
    one_here_one_there(w);
    long_reason = blob_new(much, sizeof much);
    assert_int_equal(connect_a_b(w, true), 0);
}

static void end_with_much(struct world *w)
{
    end_b(w, long_reason);
}

static void a_down(struct world *w)
{
    assert_int_equal(faults_count(w, 0, "A down"), 1);
}

static void an_exit(struct world *w)
{
    assert_int_equal(faults_count(w, 0, "A exit"), 1);
}

static void monitored_process_exit_is_delivered_once(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, monitored, end_with_much, 200, a_down});
}

static void linked_process_exit_is_delivered_once(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, linked, end_with_much, 200, an_exit});
}

static int connected;

static void monitor_b(struct world *w)
{
    connected = connect_a_b(w, false);
}

static void link_b(struct world *w)
{
    connected = connect_a_b(w, true);
}

static void end_is_seen_if_connected(struct world *w, const char *how)
{
    assert_true(connected == 0 || connected == ERR_NOMEM);
    if (!(b->proc.flags & PROC_EXITING))
        end_b(w, blob_new_string("over"));
    world_run(w, 50);
    assert_int_equal(faults_count(w, 0, how), connected == 0);
}

static void a_down_if_connected(struct world *w)
{
    end_is_seen_if_connected(w, "A down");
}

static void an_exit_if_connected(struct world *w)
{
    end_is_seen_if_connected(w, "A exit");
}

static void monitor_either_fails_or_fires_once(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, one_here_one_there, monitor_b, 200, a_down_if_connected});
}

static void link_either_fails_or_breaks_once(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, one_here_one_there, link_b, 200, an_exit_if_connected});
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(call_fails_if_request_or_reply_cannot_be_allocated),
        cmocka_unit_test(monitored_process_exit_is_delivered_once),
        cmocka_unit_test(linked_process_exit_is_delivered_once),
        cmocka_unit_test(monitor_either_fails_or_fires_once),
        cmocka_unit_test(link_either_fails_or_breaks_once),
    };
    memset(much + 3, 'x', sizeof much - 3);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
