/* test_interrupt.c - a worker's thread interrupted: told where it is, ended, given up; here it interrupts
 * itself. */
#include <unistd.h>
#include "../machine.h"
#include "sched/carrier.h"
#include "vm/hooks/interrupt.h"
#include "vm/state/state.h"

/* interrupt("report" | "end" | "stale"): as the watchdog would about this very turn, or about an earlier
 * one. */
static int interrupt(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct worker *w = worker_of_thread(vm->thread);
    static const char *const names[] = {"report", "end", "stale", NULL};
    int which = luaL_checkoption(L, 1, NULL, names);
    atomic_store(&w->watched.requested_turn, atomic_load(&w->turn) - (which == 2));
    atomic_store(&w->watched.requests, which ? INTERRUPT_END : INTERRUPT_REPORT);
    interrupt_signal(vm);
    return 0;
}

static int is_inside(lua_State *L)
{
    lua_pushboolean(L, !section_is_empty(lua_touserdata(L, lua_upvalueindex(1))));
    return 1;
}

/* The machine has no threads, so the test's own thread becomes the worker's carrier. */
static struct carrier *carry(struct vm *vm)
{
    struct worker *w = worker_of_thread(vm->thread);
    struct carrier *c = carrier_new(w);
    carrier_begin(c);
    interrupt_open_thread(w, vm->shared);
    atomic_store(&c->is_alive, false); /* so that it is freed with the machine */
    return c;
}

static struct machine *interruptible(void)
{
    struct machine *m = machine_new();
    carry(machine_vm(m, 1));
    lua_State *L = vm_main(machine_vm(m, 1));
    lua_pushlightuserdata(L, m);
    lua_pushcclosure(L, interrupt, 1);
    lua_setglobal(L, "interrupt");
    return m;
}

static void runaway_interrupt_cannot_be_caught(void **state)
{
    (void)state;
    struct machine *m = interruptible();
    machine_run(m, "jit.off()\n"
                   "local ran = false\n"
                   "local b = { init = function() end, terminate = function() ran = true end,\n"
                   "  handle_cast = function() interrupt('end') while true do pcall(function() while true do "
                   "end end) end end }\n"
                   "local pid = dozor.spawn(b)\n"
                   "local ref = dozor.monitor(pid)\n"
                   "dozor.cast(pid, 1)\n"
                   "eq(dozor.receive(10), { type = 'down', ref = ref, pid = pid, reason = 'runaway' })\n"
                   "eq(ran, false)\n"
                   "jit.on()\n"
                   "\n");
    assert_non_null(strstr(m->logged, "runaway"));
    assert_non_null(strstr(m->logged, "in function"));
    assert_false(machine_vm(m, 1)->interrupt.hooked);
    machine_delete(m);
}

static void report_interrupt_logs_the_location_and_the_turn_continues(void **state)
{
    (void)state;
    struct machine *m = interruptible();
    machine_run(
        m, "jit.off() local function here() interrupt('report') for i = 1, 1000 do end end here() jit.on()");
    assert_non_null(strstr(m->logged, "in function 'here'"));
    assert_int_equal(atomic_load(&m->sched.workers[1]->watched.requests), 0);
    assert_true(atomic_load(&m->sched.workers[1]->watched.received));
    machine_delete(m);
}

static void an_interruption_meant_for_another_turn_does_nothing(void **state)
{
    (void)state;
    struct machine *m = interruptible();
    machine_run(
        m,
        "jit.off() interrupt('stale') for i = 1, 1000 do end jit.on() eq(dozor.alive(dozor.self()), true)");
    machine_delete(m);
}

static void user_debug_hook_is_restored_after_an_interrupt(void **state)
{
    (void)state;
    struct machine *m = interruptible();
    machine_run(m, "jit.off() local lines = 0\n"
                   "debug.sethook(function() lines = lines + 1 end, 'l')\n"
                   "interrupt('report') for i = 1, 100 do end\n"
                   "lines = 0\n"
                   "local a = 1\n"
                   "local b = 2\n"
                   "debug.sethook() eq(lines, 3) jit.on()");
    assert_non_null(strstr(m->logged, "a process has been running for a long time without waiting"));
    machine_delete(m);
}

static void an_armed_hook_without_a_reason_is_disarmed(void **state)
{
    (void)state;
    struct machine *m = interruptible();
    struct vm *vm = machine_vm(m, 1);
    interrupt_arm(vm);
    assert_true(vm->interrupt.hooked);
    machine_run(m, "jit.off() for i = 1, 100 do end jit.on()");
    assert_false(vm->interrupt.hooked);
    machine_delete(m);
}

/* Lua's errors leave a function of the core by another way than return does. */
static void leaving_the_core_marks_the_thread_as_outside(void **state)
{
    (void)state;
    struct machine *m = interruptible();
    struct vm *vm = machine_vm(m, 1);
    struct section *section = &m->sched.workers[1]->section;
    section_enter(section);
    lua_pushlightuserdata(vm_main(vm), section);
    lua_pushcclosure(vm_main(vm), is_inside, 1);
    lua_setglobal(vm_main(vm), "inside");
    machine_run(
        m, "eq(inside(), false)\n"
           "dozor.send(dozor.self(), 1)\n"
           "eq(inside(), false)\n"
           "fails('bad_argument', dozor.send_after, 'x', dozor.self(), 1)\n"
           "eq(inside(), false)\n"
           "eq(dozor.receive(10), 1)\n"
           "eq(inside(), false)\n"
           "fails('init_failed', dozor.spawn, { init = function() eq(inside(), false) error('no') end })\n"
           "eq(inside(), false)");
    assert_false(section_is_empty(section));
    machine_delete(m);
}

static void note_inside(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                        size_t count)
{
    struct machine *m = ctx;
    machine_log(ctx, level, text, fields, count);
    strcat(m->logged, section_is_empty(&m->sched.workers[1]->section) ? "outside" : "inside");
}

static void between_two_messages_a_worker_is_inside_the_core(void **state)
{
    (void)state;
    struct machine *m = interruptible();
    m->log.sink = note_inside;
    machine_run(
        m,
        "local pid = dozor.spawn { init = function() return {} end, handle_cast = function() return 1 end,\n"
        "  handle_call = function() return 0 end }\n"
        "dozor.cast(pid, 1) dozor.sleep(1)");
    assert_non_null(strstr(m->logged, "replaced its state table"));
    assert_null(strstr(m->logged, "outside"));
    machine_delete(m);
}

/* The last thing a turn does is to go beyond the soft limit. */
static void exceed(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                   size_t count)
{
    struct vm *vm = machine_vm(ctx, 1);
    machine_log(ctx, level, text, fields, count);
    vm->memory.hook_pending = true;
    interrupt_arm(vm);
}

static void deferred_memory_check_runs_in_the_next_turn(void **state)
{
    (void)state;
    struct machine *m = interruptible();
    m->log.sink = exceed;
    machine_run(
        m, "local pid = dozor.spawn { init = function() end } dozor.cast(pid, 1) dozor.sleep(1) jit.off()\n"
           "for i = 1, 100 do end jit.on()");
    assert_non_null(strstr(m->logged, "no handle_cast"));
    assert_false(machine_vm(m, 1)->memory.hook_pending);
    assert_false(machine_vm(m, 1)->interrupt.hooked);
    machine_delete(m);
}

static void a_carrier_knows_its_thread_and_signal(void **state)
{
    (void)state;
    struct machine *m = interruptible();
    struct carrier *x = worker_carrier(worker_of_thread(machine_vm(m, 1)->thread));
    assert_int_equal(x->thread_id, getpid());
    assert_int_not_equal(x->signal, 0);
    assert_int_equal(x->signal, carry(machine_vm(m, 2))->signal);
    assert_false(vm_is_lost(machine_vm(m, 1)));
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(runaway_interrupt_cannot_be_caught),
        cmocka_unit_test(report_interrupt_logs_the_location_and_the_turn_continues),
        cmocka_unit_test(an_interruption_meant_for_another_turn_does_nothing),
        cmocka_unit_test(user_debug_hook_is_restored_after_an_interrupt),
        cmocka_unit_test(leaving_the_core_marks_the_thread_as_outside),
        cmocka_unit_test(an_armed_hook_without_a_reason_is_disarmed),
        cmocka_unit_test(between_two_messages_a_worker_is_inside_the_core),
        cmocka_unit_test(deferred_memory_check_runs_in_the_next_turn),
        cmocka_unit_test(a_carrier_knows_its_thread_and_signal),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
