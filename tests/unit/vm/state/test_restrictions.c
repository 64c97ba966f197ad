/* What a Lua state may do depends on where it runs. */
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>
#include "../machine.h"
#include "vm/state/state.h"

#ifndef PR_SET_MDWE
#define PR_SET_MDWE 65
#endif

static void jit_is_on_where_executable_memory_is_allowed(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    assert_true(vm_check_compiler(L));
    machine_run(m, "eq(jit.status(), true)");
    machine_delete(m);
}

static void traces_are_flushed_at_their_limit(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local kept, highest, flushes = {}, 0, 0\n"
                   "jit.attach(function(event, number)\n"
                   "  if event == 'stop' then highest = math.max(highest, number) end\n"
                   "  if event == 'flush' then flushes = flushes + 1 end\n"
                   "end, 'trace')\n"
                   "for i = 1, 3000 do\n"
                   "  kept[i] = loadstring('local s = 0 for i = 1, 200 do s = s + i end')\n"
                   "  kept[i]()\n"
                   "end\n"
                   "eq(highest <= 2000, true) eq(flushes > 0, true)");
    machine_delete(m);
}

/* In a process of its own: there is no way back. */
static void lua_is_interpreted_where_executable_memory_is_denied(void **state)
{
    (void)state;
    int status = 0;
    pid_t pid = fork();
    if (pid == 0) {
        if (prctl(PR_SET_MDWE, 1, 0, 0, 0)) /* Linux before 6.3 */
            _exit(0);
        struct machine *m = machine_new();
        machine_run(m, "jit.on() local s = 0 for i = 1, 1e5 do s = s + i end eq(jit.status(), false)");
        bool told = strstr(m->logged, "interpreter") != NULL;
        _exit(told ? 0 : 1);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(jit_is_on_where_executable_memory_is_allowed),
        cmocka_unit_test(traces_are_flushed_at_their_limit),
        cmocka_unit_test(lua_is_interpreted_where_executable_memory_is_denied),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
