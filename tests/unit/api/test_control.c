/* test_control.c - the location of the control socket, and which hosts open one. */
#include "hosted.h"

#include <sys/socket.h>
#include <sys/un.h>
#include "api/control.h"

static int closed_handles(uv_loop_t *loop)
{
    uv_run(loop, UV_RUN_DEFAULT);
    return uv_loop_close(loop);
}

static void socket_directory_belongs_to_the_user(void **state)
{
    struct hosted *f = *state;
    char folder[80];
    struct stat st;
    setenv("XDG_RUNTIME_DIR", f->files.dir, 1);
    assert_false(control_folder(folder, sizeof folder, false));
    assert_true(control_folder(folder, sizeof folder, true));
    assert_int_equal(stat(folder, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0700);
    assert_int_equal(chmod(folder, 0755), 0);
    assert_false(control_folder(folder, sizeof folder, true));
}

static void socket_replaces_a_stale_file_and_is_removed_with_its_host(void **state)
{
    struct hosted *f = *state;
    struct control c;
    uv_loop_t loop;
    setenv("XDG_RUNTIME_DIR", f->files.dir, 1);
    assert_int_equal(uv_loop_init(&loop), 0);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(control_open(&c, f->host, &loop, false), 0);
        if (i == 0) { /* leave the socket file behind, as a kill would */
            uv_close((uv_handle_t *)&c.poll, NULL);
            uv_close((uv_handle_t *)&c.check, NULL);
            uv_run(&loop, UV_RUN_DEFAULT);
            close(c.fd);
            close(c.spare);
        }
    }
    control_close(&c);
    assert_int_equal(access(c.path, F_OK), -1);
    uv_close((uv_handle_t *)&c.poll, NULL);
    uv_close((uv_handle_t *)&c.check, NULL);
    assert_int_equal(closed_handles(&loop), 0);
}

static void socket_opened_on_a_running_host_stays_open_until_it_stops(void **state)
{
    struct hosted *f = *state;
    dz_host *second;
    char path[256];
    setenv("XDG_RUNTIME_DIR", f->files.dir, 1);
    snprintf(path, sizeof path, "%s/dozor/local-%d.sock", f->files.dir, (int)getpid());
    assert_int_equal(dz_host_open_control(NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_open_control(f->host), 0);
    assert_int_equal(dz_host_open_control(f->host), ERR_STARTED);
    assert_int_equal(access(path, F_OK), 0);

    assert_int_equal(dz_host_new(&second, NULL), 0);
    assert_int_equal(dz_host_open_control(second), ERR_CLOSED);
    assert_int_equal(dz_host_start(second), 0);
    assert_int_equal(dz_host_open_control(second), ERR_EXIST);
    dz_host_free(second);

    dz_host_shutdown(f->host, 0);
    assert_int_equal(dz_host_wait(f->host), 0);
    assert_int_equal(access(path, F_OK), -1);
    assert_int_equal(dz_host_open_control(f->host), ERR_CLOSED);
}

static void deleted_socket_returns_with_its_directory(void **state)
{
    struct hosted *f = *state;
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    char folder[80], frame_kind;
    setenv("XDG_RUNTIME_DIR", f->files.dir, 1);
    assert_int_equal(dz_host_open_control(f->host), 0);
    assert_true(control_folder(folder, sizeof folder, false));
    snprintf(address.sun_path, sizeof address.sun_path, "%s/local-%d.sock", folder, (int)getpid());
    assert_int_equal(unlink(address.sun_path), 0);
    assert_int_equal(rmdir(folder), 0);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    wait_until(connect(fd, (struct sockaddr *)&address, sizeof address) == 0);
    time_limit_reads(fd);
    assert_int_equal(read(fd, &frame_kind, 1), 1);
    assert_int_equal(frame_kind, 'n');
    close(fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED(socket_directory_belongs_to_the_user),
        HOSTED(socket_replaces_a_stale_file_and_is_removed_with_its_host),
        HOSTED(deleted_socket_returns_with_its_directory),
        HOSTED(socket_opened_on_a_running_host_stays_open_until_it_stops),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
