/* test_message.c - messages to other nodes, over a fake link, and the memory of local messages.
 * tests/spec/calls_spec.lua tests what Lua code can observe of local messages. */
#include "../machine.h"

/* A wire to "b@127.0.0.1:4000" that is full `full` times, and then takes what it gets. */
struct wire {
    struct machine *m;
    int full;
    int error;
    int taken;
    enum msg_kind kind;
    struct pid from;
    uint64_t ref;
    char name[64];
    char node[64];
};

static int take(struct wire *w, struct msg **msg)
{
    if (w->full > 0) {
        w->full--;
        return ERR_OVERLOADED;
    }
    if (w->error)
        return w->error;
    w->taken++;
    w->kind = (*msg)->kind;
    w->from = (*msg)->from;
    w->ref = (*msg)->ref;
    msg_free(*msg);
    *msg = NULL;
    return 0;
}

static int wire(void *ctx, struct thread *t, struct msg **msg)
{
    (void)t;
    return take(ctx, msg);
}

static int wire_named(void *ctx, struct thread *t, const char *node, size_t node_len, const char *name,
                      size_t name_len, struct msg **msg)
{
    struct wire *w = ctx;
    (void)t;
    snprintf(w->name, sizeof w->name, "%.*s", (int)name_len, name);
    snprintf(w->node, sizeof w->node, "%.*s", (int)node_len, node);
    return take(w, msg);
}

static struct machine *wired(struct wire *w)
{
    struct machine *m = machine_new();
    memset(w, 0, sizeof *w);
    w->m = m;
    m->rt.ports.remote = w;
    m->rt.ports.wire = wire;
    m->rt.ports.wire_named = wire_named;
    return m;
}

#define REMOTE "local far, there = '<b@127.0.0.1:4000/5.1.1>', { name = 'x', node = 'b@127.0.0.1:4000' }\n"

static void without_a_cluster_other_nodes_are_not_connected(void **state)
{
    (void)state;
    machine_test("local there = { name = 'x', node = 'b@127.0.0.1:4000' }\n"
                 "fails('noconnection', dozor.call, there, 1) fails('noconnection', dozor.spawn, 'cache', "
                 "nil, { node = there.node })\n"
                 "dozor.send(there, 1) dozor.cast(there, 1)\n"
                 "local far = '<b@127.0.0.1:4000/5.1.1>' eq(dozor.node_of(far), there.node)\n"
                 "fails('noconnection', dozor.call, far, 1) eq(dozor.alive(far), false) dozor.send(far, 1) "
                 "dozor.kill(far)\n"
                 "local ref = dozor.monitor(far) eq(dozor.receive(10).reason, 'noconnection')\n"
                 "fails('invalid_node_id', dozor.send, { name = 'x', node = 'b' }, 1)\n"
                 "fails('noproc', dozor.call, { name = 'x', node = dozor.node() }, 1)\n");
}

static void message_to_a_remote_name_is_sent_by_name(void **state)
{
    (void)state;
    struct wire w;
    struct machine *m = wired(&w);
    machine_run(m, REMOTE "dozor.send(there, 1)");
    assert_int_equal(w.kind, MSG_SEND);
    assert_string_equal(w.name, "x");
    assert_string_equal(w.node, "b@127.0.0.1:4000");
    machine_run(m, REMOTE "dozor.cast(there, 1)");
    assert_int_equal(w.kind, MSG_CAST);
    machine_run(m, REMOTE "dozor.cast(far, 1)");
    assert_int_equal(w.taken, 3);
    machine_run(m, REMOTE "fails('timeout', dozor.call, there, 1, 10)");
    assert_int_equal(w.taken, 5); /* the call, and then its end */
    assert_int_equal(w.kind, MSG_CALL_ENDED);
    assert_string_equal(w.name, "x");
    assert_int_not_equal(w.ref, 0);
    machine_run(m, REMOTE "core.request(there, 7, nil, 10) fails('timeout', core.result)");
    assert_int_equal(w.kind, MSG_REQUEST);
    machine_delete(m);
}

static void a_sender_waits_while_the_link_is_full(void **state)
{
    (void)state;
    struct wire w;
    struct machine *m = wired(&w);
    w.full = 3;
    machine_run(m, REMOTE "local t = dozor.now() dozor.send(far, 1) eq(dozor.now() - t, 6)");
    assert_int_equal(w.taken, 1);
    w.full = 2;
    machine_run(m, REMOTE "local t = dozor.now() dozor.send(there, 1) eq(dozor.now() - t, 4)");
    assert_int_equal(w.taken, 2);
    w.full = 1;
    machine_run(m, REMOTE "dozor.send(far, 1) dozor.send(far, 2)");
    assert_int_equal(w.taken, 4);
    machine_delete(m);
}

static void full_link_is_an_error_where_waiting_is_impossible(void **state)
{
    (void)state;
    struct wire w;
    struct machine *m = wired(&w);
    w.full = 1;
    machine_run(m, REMOTE "local e = fails('overloaded', table.sort, { 2, 1 }, function() dozor.send(far, 1) "
                          "return false end)\n"
                          "eq(e.dest, far)");
    assert_int_equal(w.full, 0);
    assert_int_equal(w.taken, 0);
    machine_delete(m);
}

static void sender_killed_while_waiting_for_a_link_leaks_nothing(void **state)
{
    (void)state;
    struct wire w;
    struct machine *m = wired(&w);
    w.full = 1000000;
    machine_run(m, REMOTE "local pids = {}\n"
                          "for i = 1, 3 do pids[i] = dozor.spawn(function() dozor.send(far, i) end) end\n"
                          "pids[4] = dozor.spawn(function() dozor.send(there, 1) end) dozor.sleep(3)\n"
                          "for i = 1, 4 do eq(dozor.alive(pids[i]), true) dozor.kill(pids[i]) end");
    assert_int_equal(w.taken, 0);
    machine_delete(m);
}

static void a_call_by_name_that_cannot_be_sent_names_the_node(void **state)
{
    (void)state;
    struct wire w;
    struct machine *m = wired(&w);
    w.error = ERR_NOCONNECTION;
    machine_run(m,
                REMOTE "local e = fails('noconnection', dozor.call, there, 1)\n"
                       "eq(e.node, there.node) eq(e.message, there.node .. ': the node is not connected')\n"
                       "e = fails('noconnection', dozor.call, far, 1) eq(e.dest, far)\n"
                       "dozor.send(there, 1) dozor.send(far, 1)");
    w.error = 0;
    w.full = 1;
    machine_run(m, REMOTE
                "fails('timeout', dozor.call, there, 1, 20)"); /* sent once there is room; nobody answers */
    assert_int_equal(w.full, 0);
    machine_delete(m);
}

static void message_in_a_long_mailbox_has_no_spare_room(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local p = dozor.spawn(function() dozor.sleep 'infinity' end, nil, { name = 'p' })\n"
                   "for n = 1, 5000 do dozor.send(p, n % 100) end");
    struct proc *p = rt_slot(&m->rt, names_whereis(&m->rt.names, "p", 1))->proc;

    unsigned count = 0, reusable = 0;
    for (struct msg *queued = mailbox_peek(&p->mail); queued; queued = msg_next(queued)) {
        assert_int_equal(queued->len, 1);
        assert_int_equal(queued->data[0], ++count % 100);
        reusable += (queued->flags & MSG_SMALL) != 0;
    }
    assert_int_equal(count, 5000);
    assert_int_equal(reusable, 4 * THREAD_SPARES + 1);
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(without_a_cluster_other_nodes_are_not_connected),
        cmocka_unit_test(message_to_a_remote_name_is_sent_by_name),
        cmocka_unit_test(a_sender_waits_while_the_link_is_full),
        cmocka_unit_test(full_link_is_an_error_where_waiting_is_impossible),
        cmocka_unit_test(sender_killed_while_waiting_for_a_link_leaks_nothing),
        cmocka_unit_test(a_call_by_name_that_cannot_be_sent_names_the_node),
        cmocka_unit_test(message_in_a_long_mailbox_has_no_spare_room),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
