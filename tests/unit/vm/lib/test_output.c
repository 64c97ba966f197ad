/* test_output.c - print as a process sees it, with stdout a pipe of the test's. */
#include "../machine.h"

#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

struct reader {
    int saved;
    int end;
};

static void open_reader(struct reader *r)
{
    int ends[2];
    fflush(stdout);
    assert_int_equal(pipe(ends), 0);
    r->saved = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 10);
    r->end = ends[0];
    dup2(ends[1], STDOUT_FILENO);
    close(ends[1]);
}

static const char *close_reader(struct reader *r, char *text, size_t size)
{
    fflush(stdout);
    dup2(r->saved, STDOUT_FILENO);
    close(r->saved);
    ssize_t n = read(r->end, text, size - 1);
    text[n > 0 ? n : 0] = '\0';
    close(r->end);
    return text;
}

static void lines_are_written_as_lua_writes_them(void **state)
{
    (void)state;
    struct reader r;
    char text[256];
    open_reader(&r);
    machine_test("print() print(1, nil, 'a b', 0.5) io.write 'x' print(true)\n"
                 "assert(not pcall(print, setmetatable({}, { __tostring = function() return 1 end })))\n");
    assert_string_equal(close_reader(&r, text, sizeof text), "\n1\tnil\ta b\t0.5\nxtrue\n");
}

/* Only the printing process waits, and a line that is half written is not torn. */
static void stalled_reader_blocks_the_printing_process(void **state)
{
    (void)state;
    struct reader r;
    static char text[1 << 18];
    open_reader(&r);
    machine_test("local done = 0\n"
                 "local function fill(c) return function() print(c:rep(100000)) done = done + 1 end end\n"
                 "local a, b = dozor.spawn(fill 'a'), dozor.spawn(fill 'b')\n"
                 "for _ = 1, 5 do dozor.sleep(2) end\n"
                 "eq(done, 0) eq(dozor.alive(a), true)\n"
                 "dozor.kill(a) dozor.kill(b)\n");
    close_reader(&r, text, sizeof text);
    size_t len = strlen(text);
    assert_in_range(len, 4096, 99999);
    assert_int_equal(strspn(text, "a"), len);
}

static void closed_reader_is_not_an_error_without_a_host(void **state)
{
    (void)state;
    struct reader r;
    char text[16];
    signal(SIGPIPE, SIG_IGN);
    open_reader(&r);
    close(r.end);
    r.end = open("/dev/null", O_RDONLY | O_CLOEXEC);
    machine_test("print 'lost' eq(core.reader_is_gone(), true)\n");
    assert_string_equal(close_reader(&r, text, sizeof text), "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lines_are_written_as_lua_writes_them),
        cmocka_unit_test(stalled_reader_blocks_the_printing_process),
        cmocka_unit_test(closed_reader_is_not_an_error_without_a_host),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
