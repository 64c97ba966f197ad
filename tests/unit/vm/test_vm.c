/* test_vm.c - a Lua state from its making to its end. */
#include <sys/stat.h>
#include <unistd.h>
#include "machine.h"
#include "term/read.h"
#include "vm/state/embed.h"
#include "vm/hooks/memory.h"
#include "vm/state/state.h"

static void idle_lua_state_collects_its_garbage(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    /* The full collection ends any cycle in progress, which could have marked KEEP already. */
    machine_run(m, "KEEP = {} for i = 1, 60000 do KEEP[i] = { i } end collectgarbage() KEEP = nil");
    size_t before = vm->memory.used;
    uint64_t since = vm->thread->now_ns, due = vm_idle(vm, since);
    assert_true(due > since && due != TIME_FOREVER); /* a short gap between two turns is not used */
    assert_int_equal(vm->memory.used, before);
    vm->thread->now_ns = due;
    for (int i = 0; i < 100000 && vm_idle(vm, since) == 0; i++) {
    }
    assert_true(vm->memory.used < before / 2);
    assert_true(vm_idle(vm, since) == TIME_FOREVER);
    machine_delete(m);
}

/* Runs the source, and then the measurement that is due a minute later. Returns the live heap in MiB. */
static uint64_t live_mb_after(struct machine *m, const char *source)
{
    struct vm *vm = machine_vm(m, 1);
    assert_int_equal(luaL_dostring(vm_main(vm), source), 0);
    vm->thread->now_ns += 60000000000u;
    for (int i = 0; vm_idle(vm, vm->thread->now_ns) == 0; i++)
        assert_true(i < 100000);
    return atomic_load(&vm->thread->lua_live_bytes) >> 20;
}

static void live_heap_is_measured_near_the_limit_and_excludes_garbage(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    memory_set_limit(&machine_vm(m, 1)->memory, 40);
    assert_in_range(live_mb_after(m, "KEEP = require('ffi').new('char[?]', 34 * 2^20)"), 34, 37);
    assert_in_range(live_mb_after(m, "KEEP = nil"), 0, 3);
    assert_in_range(live_mb_after(m, "require('ffi').new('char[?]', 34 * 2^20)"), 0, 3);
    machine_delete(m);
}

static void each_worker_has_its_own_state_and_the_system_thread_none(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *a = machine_vm(m, 1), *b = machine_vm(m, 2);
    assert_null(machine_vm(m, 0));
    assert_ptr_not_equal(a, b);
    assert_int_not_equal(a->generation, b->generation);
    lua_State *L = vm_main(a);
    assert_ptr_equal(vm_state(L), a);
    assert_ptr_equal(vm_thread(L), &m->sched.workers[1]->thread);
    assert_ptr_equal(vm_shared_of(L), &m->shared);
    assert_ptr_equal(vm_rt(L), &m->rt);
    assert_null(vm_current(L));
    assert_true(a->memory.used > 0);
    assert_true(atomic_load(&m->sched.workers[2]->thread.lua_bytes) > 0);
    machine_delete(m);
}

static void closing_a_lua_state_ends_its_processes_without_terminate(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(
        m,
        "dozor.spawn { init = function() end, terminate = function() dozor.log.error('terminate ran') end }\n"
        "for i = 1, 20 do dozor.spawn(function() dozor.sleep('infinity') end) dozor.spawn('cache') end");
    assert_true(atomic_load(&m->rt.table.count) >= 41);
    sched_stop(&m->sched);
    assert_int_equal(atomic_load(&m->rt.table.count), 0);
    assert_null(strstr(m->logged, "terminate ran"));
    machine_delete(m);
}

static void main_message_contains_the_script_path_and_arguments(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    const char *argv[] = {"one", "two"};
    struct spawn s;
    struct read r;
    uint32_t count;
    struct msg *msg = vm_main_message(&m->rt, "/dir/script.lua", 2, argv);
    assert_non_null(msg);
    assert_int_equal(spawn_unpack(&m->rt.nodes, msg, &s), 0);
    assert_int_equal(s.what, SPAWN_BEHAVIOR);
    assert_memory_equal(s.name.s, "@main", s.name.len);
    assert_memory_equal(s.local_name.s, "main", s.local_name.len);
    read_init(&r, s.args, s.args_len);
    assert_int_equal(read_array(&r, &count), 0);
    assert_int_equal(count, 3);
    msg_free(msg);
    machine_delete(m);
}

/* A machine whose states are made once `prepare` has changed what they share. */
static struct machine *machine_with(void (*prepare)(struct vm_shared *shared))
{
    struct machine *m = machine_new();
    for (uint32_t i = 1; i <= MACHINE_WORKERS; i++) {
        struct thread *t = &m->sched.workers[i]->thread;
        vm_free(t->vm);
        assert_null(t->vm);
    }
    prepare(&m->shared);
    for (uint32_t i = 1; i <= MACHINE_WORKERS; i++)
        assert_int_equal(machine_thread_start(m, m->sched.workers[i]), 0);
    return m;
}

static void simulate(struct vm_shared *shared)
{
    static const struct vm_simulation simulation = {.seed = 1};
    shared->simulation = &simulation;
}

static void script_dir(struct vm_shared *shared)
{
    shared->script_dir = "/some/dir";
}

static void simulated_lua_state_has_no_external_inputs(void **state)
{
    (void)state;
    struct machine *m = machine_with(simulate);
    machine_run(
        m, "eq(jit.status(), false)\n"
           "eq(os.time(), math.floor(core.wall_ms() / 1000)) eq(os.clock(), dozor.now() / 1000)\n"
           "local t = os.clock() dozor.sleep(500) eq(os.clock() - t, 0.5)\n"
           "assert(not pcall(os.time, { year = 2000, month = 1, day = 1 }))\n"
           "fails('not_in_simulation', os.execute, 'true') fails('not_in_simulation', io.popen, 'true')\n"
           "local _, has_loop = core.open_uv() eq(has_loop, nil)\n"
           "\n");
    machine_delete(m);
}

static void modules_beside_the_script_take_precedence(void **state)
{
    (void)state;
    struct machine *m = machine_with(script_dir);
    machine_run(m, "eq(package.path:find('/some/dir/?.lua;/some/dir/?/init.lua;', 1, true), 1)");
    machine_delete(m);
}

/* The searcher would take the sources if it were not so, and nobody would notice but the clock. */
static void every_embedded_module_is_precompiled_and_loads(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    int modules = 0;
    for (const struct embedded *e = embedded_sources; e->name; e++) {
        if (strncmp(e->path, "[dozor]/", 8) != 0)
            continue;
        const struct embedded *code = embedded_find(embedded_code, e->name);
        assert_non_null(code);
        assert_string_equal(code->path, e->path);
        assert_int_equal(code->data[0], LUA_SIGNATURE[0]);
        assert_int_equal(luaL_loadbuffer(L, (const char *)code->data, code->len, code->path), 0);
        lua_Debug where;
        assert_int_equal(lua_getinfo(L, ">S", &where), 1);
        assert_string_equal(where.short_src, e->path);
        modules++;
    }
    assert_true(modules > 10);
    machine_delete(m);
}

static void recreated_lua_state_works_like_the_first(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct worker *w = m->sched.workers[1];
    vm_free(w->thread.vm);
    assert_null(w->thread.vm);
    assert_int_equal(machine_thread_start(m, w), 0);
    machine_run(
        m,
        "eq(dozor.call(dozor.spawn { init = function() end, handle_call = function() return 1 end }, 1), 1)");
    machine_delete(m);
}

/* Runs a process that makes 15 MB of garbage, and returns the largest amount, in KiB, by which the heap has
 * exceeded LuaJIT's own threshold. The process runs `step` after every 4 KB. */
static lua_Integer excess_kb(struct machine *m, const char *step)
{
    char body[512];
    snprintf(body, sizeof body,
             "jit.off() collectgarbage() dozor.sleep(1) collectgarbage()\n"
             "local usual, peak = 2 * collectgarbage 'count', 0\n"
             "for _ = 1, 4000 do\n"
             "  for i = 1, 50 do local garbage = { i } end\n"
             "  %s\n"
             "  peak = math.max(peak, collectgarbage 'count')\n"
             "end\n"
             "EXCESS = math.max(0, peak - usual)",
             step);
    machine_run(m, body);

    lua_State *L = vm_main(machine_vm(m, 1));
    lua_getglobal(L, "EXCESS");
    lua_Integer kb = lua_tointeger(L, -1);
    lua_pop(L, 1);
    return kb;
}

static void small_heap_gets_headroom_within_its_share(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    assert_in_range(excess_kb(m, ""), 2500, 4000);
    assert_int_equal(vm->blank.max_count, SLAB_SPARES);

    memory_set_share(vm, 48 << 20);
    assert_in_range(excess_kb(m, ""), 1000, 2400);
    assert_int_equal(vm->blank.max_count * SLAB_PAGE, 3 << 20);

    memory_set_limit(&vm->memory, 8);
    memory_set_share(vm, 48 << 20);
    assert_in_range(excess_kb(m, ""), 0, 1000);
    assert_int_equal(vm->blank.max_count, SLAB_IDLE_SPARES);
    machine_delete(m);
}

static void garbage_that_may_hold_a_resource_gets_no_headroom(void **state)
{
    (void)state;
    static const char *const steps[] = {
        "io.open '/dev/null'",
        "io.open '/dev/null' dozor.sleep(1)",
        "dozor.uv.fs_opendir '/' dozor.sleep(1)",
        "require 'ffi'.gc(require 'ffi'.new 'int[1]', type)",
        "require 'ffi'.gc(require 'ffi'.new 'int[1]', type) dozor.sleep(1)",
        "TYPE = TYPE or require 'ffi'.metatype('struct { int fd; }', { __gc = type }) dozor.sleep(1)",
    };
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        struct machine *m = machine_new();
        assert_in_range(excess_kb(m, steps[i]), 0, 1000);
        machine_delete(m);
    }
}

static void stopped_collector_stays_stopped_after_a_new_resource(void **state)
{
    (void)state;
    machine_test("collectgarbage() collectgarbage 'stop'\n"
                 "local file = io.open '/dev/null'\n"
                 "dozor.sleep(1)\n"
                 "eq(collectgarbage 'isrunning', false)\n"
                 "file:close()");
}

static void idle_lua_state_returns_its_empty_pages(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    struct slab slab;
    slab_init(&slab, SLAB_MAX, &vm->blank);
    for (uint32_t i = 0; i < SLAB_SPARES; i++)
        assert_true(slab_grow(&slab));
    slab_fini(&slab);

    uint64_t since = vm->thread->now_ns, due = vm_idle(vm, since);
    assert_true(due > since && due != TIME_FOREVER);
    assert_int_equal(vm->blank.count, SLAB_SPARES);

    vm->thread->now_ns = due;
    assert_true(vm_idle(vm, since) == TIME_FOREVER);
    assert_int_equal(vm->blank.count, SLAB_IDLE_SPARES);
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(live_heap_is_measured_near_the_limit_and_excludes_garbage),
        cmocka_unit_test(idle_lua_state_collects_its_garbage),
        cmocka_unit_test(each_worker_has_its_own_state_and_the_system_thread_none),
        cmocka_unit_test(closing_a_lua_state_ends_its_processes_without_terminate),
        cmocka_unit_test(main_message_contains_the_script_path_and_arguments),
        cmocka_unit_test(simulated_lua_state_has_no_external_inputs),
        cmocka_unit_test(modules_beside_the_script_take_precedence),
        cmocka_unit_test(every_embedded_module_is_precompiled_and_loads),
        cmocka_unit_test(recreated_lua_state_works_like_the_first),
        cmocka_unit_test(small_heap_gets_headroom_within_its_share),
        cmocka_unit_test(garbage_that_may_hold_a_resource_gets_no_headroom),
        cmocka_unit_test(stopped_collector_stays_stopped_after_a_new_resource),
        cmocka_unit_test(idle_lua_state_returns_its_empty_pages),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
