/* test_unsent.c - what a process does whose question, message or answer finds no room on the way to another node. */
#include "../machine.h"
#include "proc/send.h"
#include "term/build.h"

#define CALLER "caller@10.0.0.2:4000"

/* The other node: takes replies and answers calls while `full` is false, and takes replies of those that cannot wait at any
 * time. */
struct wire {
    bool full;
    unsigned refusals; /* after so many it is not full any more; 0: never */
    bool gone;         /* instead of not being full */
    unsigned calls;
    uint32_t node;
    unsigned refused;
    unsigned replies;
    unsigned sends;
    unsigned errors;
    size_t bytes; /* of the last reply */
    char text[256];
};

static int answer(struct wire *w, struct thread *t, struct msg **msg)
{
    struct msg *m = *msg;
    w->calls++;
    assert_int_equal(proc_send_reply(t, m->to, m->from, m->ref, m->data, m->len), 0);
    msg_free(m);
    *msg = NULL;
    return 0;
}

static int take(void *ctx, struct thread *from, struct msg **msg)
{
    struct wire *w = ctx;
    struct msg *m = *msg;
    bool one_way = m->kind == MSG_SEND || m->kind == MSG_CAST;
    bool can_be_refused = one_way || m->kind == MSG_CALL || (m->flags & MSG_PATIENT);
    if (w->full && can_be_refused) {
        w->full = ++w->refused != w->refusals;
        return !w->full && w->gone ? ERR_NOCONNECTION : ERR_OVERLOADED;
    }
    if (m->kind == MSG_CALL)
        return answer(w, from, msg);
    assert_true(one_way || m->kind == MSG_REPLY);
    w->sends += one_way;
    w->replies += !one_way;
    w->errors += (m->flags & MSG_FAILED) != 0;
    w->bytes = m->len;
    term_print(m->data, m->len, w->text, sizeof w->text);
    msg_free(m);
    *msg = NULL;
    return 0;
}

static struct machine *remote_machine(struct wire *w)
{
    struct machine *m = machine_new();
    *w = (struct wire){.full = true};
    m->rt.ports.remote = w;
    m->rt.ports.wire = take;
    assert_int_equal(nodes_learn(&m->rt.nodes, 1, CALLER, strlen(CALLER), &w->node), 0);
    machine_run(
        m, "local server = { init = function() return 0 end }\n"
           "local asked\n"
           "function server.handle_call(msg, n, from)\n"
           "  if msg == 'big' then return ('x'):rep(100000), n + 1 end\n"
           "  if msg == 'small' then return n, n + 1 end\n"
           "  if msg == 'reply' then dozor.reply(from, ('y'):rep(50000)) return dozor.NOREPLY, n + 1 end\n"
           "  if msg == 'inside' then\n"
           "    local wrapped = coroutine.wrap(function() dozor.reply(from, 'sorted') end)\n"
           "    table.sort({ 1, 2 }, function(a, b) if wrapped then wrapped() wrapped = nil end return a < b "
           "end)\n"
           "    return dozor.NOREPLY, n + 1\n"
           "  end\n"
           "end\n"
           "dozor.register('srv', dozor.spawn(server))\n");
    return m;
}

static struct pid server(struct machine *m)
{
    return names_whereis(&m->rt.names, "srv", 3);
}

static void from_afar(struct machine *m, const struct wire *w, enum msg_kind kind, const char *text,
                      uint64_t ref)
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build_cstring(&b, text);
    assert_int_equal(build_done(&b), 0);
    struct msg *msg = msg_new_copy(kind, buf.data, buf.len);
    buf_fini(&buf);
    msg->from = (struct pid){w->node, 7, 1};
    msg->to = server(m);
    msg->ref = ref;
    assert_int_equal(proc_send(&m->sched.workers[1]->thread, &msg), 0);
}

static void let_pass(struct machine *m, uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i++) {
        while (machine_step(m))
            ;
        m->now_ns += 1000000u;
    }
    while (machine_step(m))
        ;
}

static void end(struct machine *m)
{
    machine_run(m, "local pid = dozor.whereis('srv') if pid then dozor.kill(pid) end");
    machine_delete(m);
}

static void process_blocks_until_its_reply_fits_the_link(void **state)
{
    struct wire w;
    struct machine *m = remote_machine(&w);
    (void)state;
    from_afar(m, &w, MSG_CALL, "big", 1);
    from_afar(m, &w, MSG_CALL, "small", 2);
    let_pass(m, 50);
    assert_int_equal(w.replies, 0);
    assert_true(w.refused >= 5 && w.refused <= 60);
    assert_int_equal(table_messages(table_find(&m->rt.table, server(m))), 1); /* the second question */
    w.full = false;
    let_pass(m, 10);
    assert_int_equal(w.replies, 2);
    assert_int_equal(w.errors, 0);
    assert_string_equal(w.text, "1"); /* the state of the first call was kept */
    machine_run(m, "eq(dozor.call('srv', 'small'), 2)");
    end(m);
}

static void explicit_reply_also_waits_for_the_link(void **state)
{
    struct wire w;
    struct machine *m = remote_machine(&w);
    (void)state;
    from_afar(m, &w, MSG_CALL, "reply", 1);
    let_pass(m, 20);
    assert_int_equal(w.replies, 0);
    w.full = false;
    let_pass(m, 10);
    assert_int_equal(w.replies, 1);
    assert_true(w.bytes > 50000);
    machine_run(m, "eq(dozor.call('srv', 'small'), 1)");
    end(m);
}

static void caller_is_notified_if_the_process_exits_before_its_reply_is_sent(void **state)
{
    struct wire w;
    struct machine *m = remote_machine(&w);
    (void)state;
    from_afar(m, &w, MSG_CALL, "big", 1);
    let_pass(m, 10);
    machine_run(m, "dozor.kill('srv')");
    let_pass(m, 10);
    assert_int_equal(w.replies, 1);
    assert_int_equal(w.errors, 1);
    assert_non_null(strstr(w.text, "call_failed"));
    end(m);
}

static void reply_for_a_departed_caller_is_dropped(void **state)
{
    struct wire w;
    struct machine *m = remote_machine(&w);
    (void)state;
    from_afar(m, &w, MSG_CALL, "big", 1);
    let_pass(m, 10);
    from_afar(m, &w, MSG_CALL_ENDED, "", 1);
    let_pass(m, 10);
    unsigned refused = w.refused;
    let_pass(m, 20);
    assert_int_equal(w.refused, refused);
    assert_int_equal(w.replies, 0);
    machine_run(m, "eq(dozor.call('srv', 'small'), 1)");
    end(m);
}

static void reply_is_sent_immediately_where_waiting_is_impossible(void **state)
{
    struct wire w;
    struct machine *m = remote_machine(&w);
    (void)state;
    from_afar(m, &w, MSG_CALL, "inside", 1);
    let_pass(m, 10);
    assert_int_equal(w.replies, 1);
    assert_string_equal(w.text, "\"sorted\"");
    machine_run(m, "eq(dozor.call('srv', 'small'), 1)");
    end(m);
}

static int take_named(void *ctx, struct thread *from, const char *node, size_t node_len, const char *name,
                      size_t name_len, struct msg **msg)
{
    struct wire *w = ctx;
    assert_memory_equal(node, CALLER, node_len);
    assert_memory_equal(name, "there", name_len);
    (*msg)->to = (struct pid){w->node, 9, 1};
    return take(ctx, from, msg);
}

static void call_waits_for_link_capacity_and_then_for_its_reply(void **state)
{
    struct wire w;
    struct machine *m = remote_machine(&w);
    (void)state;
    m->rt.ports.wire_named = take_named;
    w.refusals = 5;
    machine_run(m, "eq(dozor.call('<" CALLER "/1.9.1>', 'x', 1000), 'x')");
    assert_int_equal(w.refused, 5);
    w.full = true;
    w.refusals = 9;
    machine_run(m, "eq(dozor.call({ name = 'there', node = '" CALLER "' }, { 1, 2 }), { 1, 2 })");
    assert_int_equal(w.refused, 9);
    assert_int_equal(w.calls, 2);
    end(m);
}

static void call_times_out_on_a_full_link(void **state)
{
    struct wire w;
    struct machine *m = remote_machine(&w);
    (void)state;
    uint64_t before = m->now_ns;
    machine_run(m, "local e = fails('timeout', dozor.call, '<" CALLER "/1.9.1>', 'x', 50)\n"
                   "eq(e.timeout_ms, 50) eq(e.dest, '<" CALLER "/1.9.1>')");
    assert_true(m->now_ns - before >= 50000000u && m->now_ns - before < 60000000u);
    assert_int_equal(w.calls, 0);
    end(m);
}

static void call_waiting_for_a_link_fails_when_the_node_is_lost(void **state)
{
    struct wire w;
    struct machine *m = remote_machine(&w);
    (void)state;
    w.refusals = 3;
    w.gone = true;
    machine_run(m, "local e = fails('noconnection', dozor.call, '<" CALLER "/1.9.1>', 'x')\n"
                   "eq(e.dest, '<" CALLER "/1.9.1>')");
    end(m);
}

static void process_waiting_for_a_link_can_be_killed(void **state)
{
    struct wire w;
    struct machine *m = remote_machine(&w);
    (void)state;
    machine_run(m,
                "local pid = dozor.spawn(function() dozor.call('<" CALLER "/1.9.1>', 'x', 'infinity') end)\n"
                "dozor.sleep(10) dozor.kill(pid) eq(dozor.alive(pid), false)");
    assert_int_equal(w.calls, 0);
    end(m);
}

#define PEER "<" CALLER "/1.9.1>"

/* Where a sender stands still nothing is lost; where it cannot it is told. */
static void full_link_is_an_error_where_waiting_is_impossible(void **state)
{
    struct wire w;
    struct machine *m = remote_machine(&w);
    (void)state;
    m->rt.ports.wire_named = take_named;
    machine_run(m,
                "for _, how in ipairs { dozor.send, dozor.cast } do\n"
                "  for _, dest in ipairs { '" PEER "', { name = 'there', node = '" CALLER "' } } do\n"
                "    local e = fails('overloaded', table.sort, { 1, 2 }, function(a, b) how(dest, 'x') "
                "return a < b end)\n"
                "    eq(e.dest, dest)\n"
                "    local wrapped = coroutine.wrap(function() how(dest, 'x') end)\n"
                "    fails('overloaded', table.sort, { 1, 2 }, function(a, b) wrapped() return a < b end)\n"
                "  end\n"
                "end\n");
    assert_int_equal(w.sends, 0);
    w.refusals = w.refused + 3;
    machine_run(m, "dozor.send('" PEER "', 'y')");
    assert_int_equal(w.sends, 1);
    assert_string_equal(w.text, "\"y\"");
    end(m);
}

static void timer_message_is_sent_when_the_link_has_capacity(void **state)
{
    struct wire w;
    struct machine *m = remote_machine(&w);
    (void)state;
    m->rt.ports.wire_named = take_named;
    machine_run(m, "dozor.send_after(5, '" PEER
                   "', 'one') dozor.send_after(5, { name = 'there', node = '" CALLER "' }, 'two')\n"
                   "late = dozor.send_after(5, '" PEER "', 'never')");
    let_pass(m, 50);
    assert_true(w.refused >= 30);
    assert_int_equal(w.sends, 0);
    machine_run(m, "eq(dozor.cancel_timer(late), true)");
    w.full = false;
    let_pass(m, 10);
    assert_int_equal(w.sends, 2);
    end(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(process_blocks_until_its_reply_fits_the_link),
        cmocka_unit_test(explicit_reply_also_waits_for_the_link),
        cmocka_unit_test(caller_is_notified_if_the_process_exits_before_its_reply_is_sent),
        cmocka_unit_test(reply_for_a_departed_caller_is_dropped),
        cmocka_unit_test(reply_is_sent_immediately_where_waiting_is_impossible),
        cmocka_unit_test(call_waits_for_link_capacity_and_then_for_its_reply),
        cmocka_unit_test(call_times_out_on_a_full_link),
        cmocka_unit_test(call_waiting_for_a_link_fails_when_the_node_is_lost),
        cmocka_unit_test(process_waiting_for_a_link_can_be_killed),
        cmocka_unit_test(full_link_is_an_error_where_waiting_is_impossible),
        cmocka_unit_test(timer_message_is_sent_when_the_link_has_capacity),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
