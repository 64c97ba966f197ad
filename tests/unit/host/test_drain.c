/* test_drain.c - the children of remote supervisors stop before their node says goodbye. tests/integration/cases/failover.lua tests
 * children that refuse to stop. */
#include "hosted.h"

struct pair {
    struct hosted *f, *other;
    struct seen seen;
};

static struct pair *current;

static int begin(dz_context *context, dz_reader *args, void **state)
{
    (void)context;
    (void)args;
    *state = current;
    seen_note(&current->seen, "begin");
    return 0;
}

/* The delay is long enough that a replacement which started too early would be seen first. */
static void end_slowly(dz_context *context, void *state, dz_reader *reason)
{
    struct timespec some = {0, 50000000};
    char text[64];
    (void)context;
    nanosleep(&some, NULL);
    dz_reader_print(reason, text, sizeof text);
    seen_note(&((struct pair *)state)->seen, text);
}

static struct hosted *node(const char *name, const char *more)
{
    static const dz_native_behavior remote = {.size = sizeof remote, .init = begin, .terminate = end_slowly};
    void *state;
    hosted_setup_with(&state, "remote", &remote);
    assert_int_equal(dz_host_start(((struct hosted *)state)->host), 0);
    assert_int_equal(hosted_join(state, name, more, NULL), 0);
    return state;
}

static int meet(void **state)
{
    static const struct seen none = SEEN_INIT;
    char seeds[400];
    struct pair *p = calloc(1, sizeof *p);
    current = *state = p;
    p->seen = none;
    p->f = node("a", NO_SUSPICION);
    snprintf(seeds, sizeof seeds, NO_SUSPICION ", seeds = { \"%s\" }", dz_host_node(p->f->host));
    p->other = node("b", seeds);
    return 0;
}

static int part(void **state)
{
    struct pair *p = *state;
    hosted_free(p->other);
    hosted_free(p->f);
    free(p);
    return 0;
}

static void replacement_starts_after_the_draining_copy_exits(void **state)
{
    struct pair *p = *state;
    dz_process sup;
    assert_int_equal(
        hosted_supervise(
            p->f,
            "{ node_selector = \"round_robin\", children = { "
            "{ id = \"here\", behavior = \"recorder\" }, { id = \"there\", behavior = \"remote\" } } }",
            &sup),
        0);
    assert_int_equal(
        hosted_wait(p->other, dz_host_cluster_stop(p->other->host, dz_future_done, p->other->future), NULL),
        0);
    seen_await(&p->seen, 3);
    expect_text(p->seen.all, "begin;\"shutdown\";begin;");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(replacement_starts_after_the_draining_copy_exits, meet, part),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
