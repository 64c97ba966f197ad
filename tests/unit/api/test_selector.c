/* test_selector.c - C selectors: their registration, their use by supervisors, and valid and invalid results. */
#include <semaphore.h>
#include "api/selector.h"
#include "hosted.h"

enum mode { FIRST, FAILS, UNTERMINATED, UNKNOWN, EMPTY };

struct asked {
    enum mode mode;
    int times;
    size_t size;
    uint64_t weight;
    char child_id[64];
    char nodes[1024];
};

static int choose(void *ctx, const dz_reader *nodes, const char *child_id, char *out, size_t size)
{
    struct asked *a = ctx;
    dz_reader list = *nodes, id;
    uint32_t count;
    const char *s;
    size_t len;
    a->times++;
    a->size = size;
    snprintf(a->child_id, sizeof a->child_id, "%s", child_id);
    dz_reader_print(nodes, a->nodes, sizeof a->nodes);
    if (!dz_reader_array(&list, &count) || !dz_reader_find(&list, "id", &id) ||
        !dz_reader_string(&id, &s, &len))
        return -1;
    switch (a->mode) {
    case FIRST:
        snprintf(out, size, "%.*s", (int)len, s);
        return 0;
    case UNTERMINATED:
        memset(out, 'x', size);
        return 0;
    case UNKNOWN:
        snprintf(out, size, "nobody@10.9.9.9:1");
        return 0;
    case EMPTY:
        return 0;
    default:
        return -1;
    }
}

static struct asked asked;

static int setup(void **state)
{
    struct hosted *f = hosted_empty();
    *state = f;
    hosted_make(f);
    asked = (struct asked){.mode = FIRST};
    assert_int_equal(dz_host_register_selector(f->host, "mine", choose, &asked), 0);
    return dz_host_start(f->host);
}

static const char spec[] = "{ node_selector = \"mine\", children = { { id = \"the child\", "
                           "behavior = \"recorder\" } } }";

static void selector_is_called_once_per_start_with_the_nodes_and_the_child(void **state)
{
    struct hosted *f = *state;
    dz_process sup;
    assert_int_equal(hosted_supervise(f, spec, &sup), 0);
    assert_int_equal(asked.times, 1);
    assert_string_equal(asked.child_id, "the child");
    expect_text(asked.nodes, "id = \"local@127.0.0.1:0\"");
    assert_true(asked.size >= NODE_ID_MAX);
}

static int choose_by_weight(void *ctx, const dz_reader *nodes, const char *child_id, uint64_t weight,
                            char *out, size_t size)
{
    ((struct asked *)ctx)->weight = weight;
    return choose(ctx, nodes, child_id, out, size);
}

static void weighted_selector_gets_the_weight_and_the_loads(void **state)
{
    static const char weighted[] =
        "{ children = {"
        "{ id = \"a\", behavior = \"recorder\", weight = 3, node_selector = \"mine\" },"
        "{ id = \"b\", behavior = \"recorder\", weight = 7, node_selector = \"fill\" } } }";
    struct hosted *f = *state;
    dz_process sup;
    assert_int_equal(dz_host_register_weighted_selector(f->host, "fill", choose_by_weight, &asked), 0);
    assert_int_equal(dz_host_register_weighted_selector(f->host, "mine", choose_by_weight, &asked),
                     ERR_EXIST);
    assert_int_equal(dz_host_register_weighted_selector(f->host, "none", NULL, NULL), ERR_ARGUMENT);

    assert_int_equal(hosted_supervise(f, weighted, &sup), 0);
    assert_int_equal(asked.times, 2);
    assert_int_equal(asked.weight, 7);
    expect_text(asked.nodes, "load = 3");
}

/* The error's cause describes the problem, and the host keeps running. */
static void invalid_selector_results_fail_with_no_available_node(void **state)
{
    static const enum mode modes[] = {FAILS, UNTERMINATED, UNKNOWN, EMPTY};
    struct hosted *f = *state;
    dz_process sup;
    for (size_t i = 0; i < sizeof modes / sizeof modes[0]; i++) {
        asked.mode = modes[i];
        assert_int_equal(hosted_supervise(f, spec, &sup), ERR_NONODE);
        assert_int_equal(asked.times, (int)i + 1);
        assert_int_equal(dz_host_process_count(f->host), 0);
    }

    char text[1024];
    dz_reader error;
    asked.mode = FAILS;
    int err = dz_host_start_supervisor(f->host, hosted_value(f, spec), dz_future_done, f->future);
    assert_int_equal(hosted_wait(f, err, &error), ERR_NONODE);
    dz_reader_print(&error, text, sizeof text);
    expect_text(text, "the selector returned -1 instead of 0");

    asked.mode = FIRST;
    assert_int_equal(hosted_supervise(f, spec, &sup), 0);
}

static int block(void *ctx, const dz_reader *nodes, const char *child_id, char *out, size_t size)
{
    (void)nodes, (void)child_id, (void)out, (void)size;
    sem_wait(ctx);
    return -1;
}

static void blocking_selector_delays_no_other_process(void **state)
{
    struct hosted *f = *state;
    sem_t go_on;
    dz_process sup, ears[4];
    sem_init(&go_on, 0, 0);
    assert_int_equal(dz_host_register_selector(f->host, "blocks", block, &go_on), 0);
    assert_int_equal(hosted_supervise(f,
                                      "{ node_selector = \"blocks\", children ="
                                      "  { { id = \"c\", behavior = \"recorder\" } } }",
                                      &sup),
                     ERR_NONODE);
    for (size_t i = 0; i < 4; i++) /* on all workers */
        assert_int_equal(hosted_spawn(f, "recorder", "{}", NULL, &ears[i]), 0);
    sem_post(&go_on);
    assert_int_equal(hosted_supervise(f, spec, &sup), 0);
    sem_destroy(&go_on);
}

static void unregistered_selector_name_is_an_error(void **state)
{
    struct hosted *f = *state;
    dz_process sup;
    assert_int_not_equal(hosted_supervise(f,
                                          "{ node_selector = \"other\", children ="
                                          "  { { id = \"c\", behavior = \"recorder\" } } }",
                                          &sup),
                         0);
    assert_int_equal(asked.times, 0);
}

static void selector_can_be_registered_after_the_host_starts(void **state)
{
    struct hosted *f = *state;
    dz_process sup;
    assert_int_equal(dz_host_register_selector(f->host, "late", choose, &asked), 0);
    assert_int_equal(hosted_supervise(f,
                                      "{ node_selector = \"late\", children ="
                                      "  { { id = \"c\", behavior = \"recorder\" } } }",
                                      &sup),
                     0);
    assert_int_equal(asked.times, 1);
    assert_int_equal(dz_host_register_selector(f->host, "", choose, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_selector(f->host, "none", NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_selector(f->host, "hash", choose, NULL), ERR_EXIST);
}

static void duplicate_names_and_more_than_64_selectors_are_rejected(void **state)
{
    struct hosted *f = *state;
    char name[16];
    for (unsigned i = 0; i < SELECTORS_MAX; i++) {
        snprintf(name, sizeof name, "s%u", i);
        assert_int_equal(dz_host_register_selector(f->host, name, choose, &asked), 0);
        assert_int_equal(dz_host_register_selector(f->host, name, choose, &asked), 0); /* a duplicate */
        assert_int_equal(dz_host_register_selector(f->host, name, choose, NULL), ERR_EXIST);
    }
    assert_int_equal(dz_host_register_selector(f->host, "more", choose, NULL), ERR_TOOLARGE);
}

static struct msg *spawn_message(struct hosted *f, const uint8_t *function, size_t len)
{
    struct spawn s = {.what = SPAWN_START, .function = function, .function_len = len};
    struct msg *m = spawn_pack(&f->host->core.rt.nodes, &s);
    assert_non_null(m);
    return m;
}

/* The first reference has the generation of C selectors but an unknown number. The second belongs to a Lua state. */
static void reference_that_matches_no_c_selector_is_left_to_lua(void **state)
{
    static const uint8_t references[][15] = {
        {0xc7, 13, EXT_FUNCTION, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 9},
        {0xc7, 13, EXT_FUNCTION, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0},
    };
    struct hosted *f = *state;
    for (size_t i = 0; i < 2; i++) {
        uint8_t term[16];
        struct spawn s;
        memcpy(term, references[i], 15);
        term[15] = 'f';
        struct msg *m = spawn_message(f, term, sizeof term);
        assert_int_equal(spawn_unpack(&f->host->core.rt.nodes, m, &s), 0);
        assert_false(selector_handle_spawn(f->host, &f->thread, NULL, &s, m));
        msg_free(m);
    }
    assert_int_equal(asked.times, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, hosted_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(selector_is_called_once_per_start_with_the_nodes_and_the_child),
        TEST(weighted_selector_gets_the_weight_and_the_loads),
        TEST(invalid_selector_results_fail_with_no_available_node),
        TEST(blocking_selector_delays_no_other_process),
        TEST(unregistered_selector_name_is_an_error),
        TEST(selector_can_be_registered_after_the_host_starts),
        HOSTED_NEW(duplicate_names_and_more_than_64_selectors_are_rejected),
        TEST(reference_that_matches_no_c_selector_is_left_to_lua),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
