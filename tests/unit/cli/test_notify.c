/* test_notify.c - the notifications that a node sends to a service manager, and their timing. */
#include "command.h"
#include "waiting.h"

#include <pthread.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/un.h>

struct manager {
    int fd;
    char heard[512];   /* the notifications in order, each preceded by a space */
    const char *until; /* after this notification, the program gets SIGTERM */
};

static int setup(void **state)
{
    *state = command_new(&cli_run);
    return 0;
}

static void manager_open(struct manager *m, const char *dir, const char *until)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    *m = (struct manager){.until = until, .fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0)};
    snprintf(address.sun_path, sizeof address.sun_path, "%.64s/notify", dir);
    assert_int_equal(bind(m->fd, (struct sockaddr *)&address, sizeof address), 0);
    time_limit_reads(m->fd);
    setenv("NOTIFY_SOCKET", address.sun_path, 1);
}

static void *manager_main(void *arg)
{
    struct manager *m = arg;
    char text[64];
    bool asked = false;
    for (ssize_t n; (n = recv(m->fd, text, sizeof text, 0)) > 0;) {
        size_t at = strlen(m->heard);
        snprintf(m->heard + at, sizeof m->heard - at, " %.*s", (int)n, text);
        if (strncmp(text, "STOPPING=1", (size_t)n) == 0)
            return NULL;
        if (!asked && strstr(m->heard, m->until)) {
            asked = true;
            kill(getpid(), SIGTERM);
        }
    }
    return NULL;
}

static void run_under(struct command *c, const char *script, const char *until, struct manager *m)
{
    pthread_t thread;
    files_write(&c->files, "main.lua", script);
    manager_open(m, c->files.dir, until);
    assert_int_equal(pthread_create(&thread, NULL, manager_main, m), 0);
    expect_run(
        c, c->what == &cli_up ? "--log-level error --node a ~/main.lua" : "--log-level error ~/main.lua", 0);
    pthread_join(thread, NULL);
    close(m->fd);
}

static const char service[] = "assert(not os.getenv 'NOTIFY_SOCKET')\n"
                              "require('dozor').supervisor.start { children = {} }";

static void a_service_is_ready_when_its_script_has_returned(void **state)
{
    struct manager m;
    run_under(*state, service, "READY=1", &m);
    assert_string_equal(m.heard, " READY=1 STOPPING=1");
}

static void watchdog_is_notified_while_the_host_is_running(void **state)
{
    struct manager m;
    setenv("WATCHDOG_USEC", "200000", 1);
    run_under(*state, service, "READY=1 WATCHDOG=1 WATCHDOG=1", &m);
    expect_text(m.heard, "READY=1 WATCHDOG=1 WATCHDOG=1");
}

static void long_running_script_is_reported_ready_after_a_delay(void **state)
{
    struct manager m;
    run_under(*state, "require('dozor').receive('infinity')", "READY=1", &m);
    assert_string_equal(m.heard, " READY=1 STOPPING=1");
}

static void script_that_states_it_is_not_ready_is_not_reported_ready(void **state)
{
    struct manager m;
    setenv("WATCHDOG_USEC", "200000", 1);
    run_under(*state, "require('dozor').set_ready(false) require('dozor').supervisor.start { children = {} }",
              "WATCHDOG=1 WATCHDOG=1 WATCHDOG=1", &m);
    expect_text(m.heard, "WATCHDOG=1 STOPPING=1");
    assert_null(strstr(m.heard, "READY=1"));
}

static void script_is_reported_ready_when_it_says_so(void **state)
{
    struct manager m;
    run_under(*state,
              "local dozor = require 'dozor'\n"
              "dozor.set_ready(false) dozor.sleep(300) dozor.set_ready(true) dozor.receive(3600000)",
              "READY=1", &m);
    assert_string_equal(m.heard, " READY=1 STOPPING=1");
}

static void waiting_for_readiness_does_not_keep_the_host_running(void **state)
{
    struct manager m;
    run_under(*state, "require('dozor').set_ready(false) require('dozor').sleep(300)", "READY=1", &m);
    assert_string_equal(m.heard, " STOPPING=1");
}

static void a_node_of_a_config_is_ready_when_its_supervisors_have_started(void **state)
{
    struct command *c = *state;
    struct manager m;
    char config[200];
    snprintf(config, sizeof config,
             "return { nodes = { { id = 'a@127.0.0.1:%u' } }, behaviors = { '.' },\n"
             "  supervisors = { { children = { { id = 's', behavior = 'slow' } } } } }",
             (unsigned)reserved_port());
    files_write(&c->files, "slow.lua",
                "return { init = function() require('dozor').sleep(300) print 'started' return {} end }");
    c->what = &cli_up;

    /* An early READY=1 would bring the SIGTERM that cancels the child's start. */
    run_under(c, config, "READY=1", &m);
    assert_string_equal(m.heard, " READY=1 STOPPING=1");
    expect_text(c->captured.out, "started");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_service_is_ready_when_its_script_has_returned, setup,
                                        command_teardown),
        cmocka_unit_test_setup_teardown(watchdog_is_notified_while_the_host_is_running, setup,
                                        command_teardown),
        cmocka_unit_test_setup_teardown(long_running_script_is_reported_ready_after_a_delay, setup,
                                        command_teardown),
        cmocka_unit_test_setup_teardown(script_that_states_it_is_not_ready_is_not_reported_ready, setup,
                                        command_teardown),
        cmocka_unit_test_setup_teardown(script_is_reported_ready_when_it_says_so, setup, command_teardown),
        cmocka_unit_test_setup_teardown(waiting_for_readiness_does_not_keep_the_host_running, setup,
                                        command_teardown),
        cmocka_unit_test_setup_teardown(a_node_of_a_config_is_ready_when_its_supervisors_have_started, setup,
                                        command_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
