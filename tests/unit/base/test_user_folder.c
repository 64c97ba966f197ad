/* test_user_folder.c - the user's private directory, and the secret that nodes share through it. */
#include "check.h"

#include "base/user_folder.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define RACERS 8

struct place {
    char runtime_dir[64], folder[80], file[96];
};

static int setup(void **state)
{
    struct place *p = *state = calloc(1, sizeof *p);
    snprintf(p->runtime_dir, sizeof p->runtime_dir, "/tmp/dozor-test-XXXXXX");
    assert_non_null(mkdtemp(p->runtime_dir));

    snprintf(p->folder, sizeof p->folder, "%s/dozor", p->runtime_dir);
    snprintf(p->file, sizeof p->file, "%s/secret", p->folder);
    return setenv("XDG_RUNTIME_DIR", p->runtime_dir, 1);
}

static int teardown(void **state)
{
    struct place *p = *state;
    (void)unlink(p->file);
    (void)rmdir(p->folder);
    int err = rmdir(p->runtime_dir);
    free(p);
    return err;
}

static struct user_secret filled_with(int byte)
{
    struct user_secret secret = {0};
    memset(secret.bytes, byte, sizeof secret.bytes);
    return secret;
}

static void expect_shared(int offered, int expected)
{
    struct user_secret secret = filled_with(offered), wanted = filled_with(expected);
    assert_true(user_folder_share_secret(&secret));
    assert_memory_equal(secret.bytes, wanted.bytes, sizeof secret.bytes);
}

static void expect_refused(const struct place *p, int cause)
{
    struct user_secret secret = filled_with('x'), unchanged = secret;
    assert_false(user_folder_share_secret(&secret));
    assert_int_equal(errno, cause);
    assert_memory_equal(secret.bytes, unchanged.bytes, sizeof secret.bytes);
    assert_string_equal(secret.folder, p->folder);
}

static void first_secret_is_kept_in_a_private_file(void **state)
{
    const struct place *p = *state;
    struct stat st;
    expect_shared('a', 'a');
    expect_shared('b', 'a');

    assert_int_equal(stat(p->file, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
}

static void partly_written_secret_is_replaced(void **state)
{
    const struct place *p = *state;
    expect_shared('a', 'a');
    assert_int_equal(truncate(p->file, 5), 0);

    expect_shared('b', 'b');
    expect_shared('c', 'b');
}

static void *share(void *secret)
{
    return user_folder_share_secret(secret) ? secret : NULL;
}

static void nodes_that_start_together_get_one_secret(void **state)
{
    struct user_secret secrets[RACERS];
    pthread_t threads[RACERS];
    (void)state;
    for (int i = 0; i < RACERS; i++) {
        secrets[i] = filled_with(i);
        assert_int_equal(pthread_create(&threads[i], NULL, share, &secrets[i]), 0);
    }

    for (int i = 0; i < RACERS; i++) {
        void *result;
        assert_int_equal(pthread_join(threads[i], &result), 0);
        assert_non_null(result);
        assert_memory_equal(secrets[i].bytes, secrets[0].bytes, sizeof secrets[0].bytes);
    }
}

static void open_folder_and_symbolic_link_are_refused(void **state)
{
    const struct place *p = *state;
    expect_shared('a', 'a');
    assert_int_equal(chmod(p->folder, 0750), 0);
    expect_refused(p, EPERM);

    assert_int_equal(chmod(p->folder, 0700), 0);
    assert_int_equal(unlink(p->file), 0);
    assert_int_equal(symlink("elsewhere", p->file), 0);
    expect_refused(p, ELOOP);
}

static void folder_is_created_only_on_request(void **state)
{
    const struct place *p = *state;
    char path[80];
    assert_false(user_folder_find(path, sizeof path, p->runtime_dir, false));
    assert_true(user_folder_find(path, sizeof path, p->runtime_dir, true));
    assert_string_equal(path, p->folder);

    assert_false(user_folder_find(path, strlen(p->folder), p->runtime_dir, true));
    assert_int_equal(errno, ENAMETOOLONG);
}

#define place_test(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        place_test(first_secret_is_kept_in_a_private_file),
        place_test(partly_written_secret_is_replaced),
        place_test(nodes_that_start_together_get_one_secret),
        place_test(open_folder_and_symbolic_link_are_refused),
        place_test(folder_is_created_only_on_request),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
