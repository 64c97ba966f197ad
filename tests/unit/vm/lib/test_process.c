/* test_process.c - spawns and lookups that involve the host or another node. tests/spec/spawn_spec.lua
 * and exit_spec.lua test the rest. */
#include "../machine.h"
#include "vm/state/state.h"

static void local_lookups_handle_dead_and_remote_processes(void **state)
{
    (void)state;
    machine_test(
        "local pid = dozor.spawn(function() dozor.receive() end, nil, { name = 'n' })\n"
        "local far = '<b@127.0.0.1:4000/5.1.1>'\n"
        "eq(core.whereis_dest('n'), pid) eq(core.whereis_dest(pid), pid) eq(core.whereis_dest('none'), nil)\n"
        "eq(core.alive_local(pid), true) eq(core.alive_local('n'), true) eq(core.alive_local('none'), "
        "false)\n"
        "eq(core.alive_local(far), nil) eq(core.current(), dozor.self())\n"
        "eq(dozor.node_of(far), 'b@127.0.0.1:4000')\n"
        "wrong('pid', 'a pid', '\"n\"', function() dozor.node_of('n') end)\n"
        "dozor.kill(pid) eq(dozor.alive(pid), false) eq(dozor.alive('n'), false) eq(dozor.info(pid), nil)\n");
}

static void own_worker_is_rejected_if_the_host_cannot_add_threads(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    m->shared.sched = NULL;
    machine_run(m, "fails('not_in_simulation', dozor.spawn, 'cache', nil, { own_worker = true })\n"
                   "eq(dozor.alive(dozor.spawn('cache')), true)");
    machine_delete(m);
}

/* The other node: its answer is what the test wants. */
struct elsewhere {
    struct machine *m;
    int error;
    bool refuse;
    char node[64];
    uint32_t flags;
    uint64_t timeout_ms;
};

static int spawn_remote(void *ctx, struct thread *t, const char *node, size_t len, struct msg **take,
                        struct pid *cancel)
{
    struct elsewhere *e = ctx;
    struct spawn s;
    static const uint8_t pid[] = "\xc7\x18\x01<b@127.0.0.1:4000/5.1.1>";
    struct msg *msg = *take;
    if (e->error)
        return e->error;
    *take = NULL;
    *cancel = PID_NONE;
    snprintf(e->node, sizeof e->node, "%.*s", (int)len, node);
    assert_int_equal(spawn_unpack(&e->m->rt.nodes, msg, &s), 0);
    e->flags = s.flags;
    e->timeout_ms = s.timeout_ms;
    if (e->refuse)
        proc_send_error(t, PID_NONE, msg->from, msg->ref, ERR_NOBEHAVIOR, NULL);
    else
        assert_int_equal(proc_send_reply(t, PID_NONE, msg->from, msg->ref, pid, sizeof pid - 1), 0);
    msg_free(msg);
    return 0;
}

static void remote_spawn_returns_the_pid(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct elsewhere e = {.m = m};
    m->rt.ports.remote = &e;
    m->rt.ports.spawn_remote = spawn_remote;
    machine_run(m,
                "local pid = dozor.spawn('cache', { 1 }, { node = 'b@127.0.0.1:4000' })\n"
                "eq(pid, '<b@127.0.0.1:4000/5.1.1>')\n"
                "local _, ref = dozor.spawn('cache', { 1 }, { node = 'b@127.0.0.1:4000', monitor = true })\n"
                "eq(dozor.receive(10), { type = 'down', pid = pid, ref = ref, reason = 'noconnection' })\n"
                "\n");
    assert_string_equal(e.node, "b@127.0.0.1:4000");
    assert_int_equal(e.timeout_ms, 10000);
    assert_int_equal(e.flags & (SPAWN_LINK | SPAWN_MONITOR), 0);
    e.refuse = true;
    machine_run(m, "fails('behavior_not_found', dozor.spawn, 'cache', nil, { node = 'b@127.0.0.1:4000' })");
    e.error = ERR_OVERLOADED;
    machine_run(m, "local e = fails('overloaded', dozor.spawn, 'cache', nil, { node = 'b@127.0.0.1:4000' })\n"
                   "assert(e.message:find('^cannot spawn on b@127.0.0.1:4000: '), e.message)");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(local_lookups_handle_dead_and_remote_processes),
        cmocka_unit_test(own_worker_is_rejected_if_the_host_cannot_add_threads),
        cmocka_unit_test(remote_spawn_returns_the_pid),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
