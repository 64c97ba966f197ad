#include "proc/pid.h"

#include <stdio.h>
#include <string.h>

#include "../base/check.h"
#include "base/buf.h"
#include "base/err.h"

#define A       "alpha@10.0.0.1:4000"
#define HOST_ID 12345u

static void init(struct nodes *n)
{
    assert_int_equal(nodes_init(n, HOST_ID), 0);
}

static uint32_t learn(struct nodes *n, const char *id, uint64_t host_id)
{
    uint32_t host;
    assert_int_equal(nodes_learn(n, host_id, id, strlen(id), &host), 0);
    return host;
}

/* Returns the node number that this host's pids currently contain. */
static uint32_t named(struct nodes *n, const char *id, uint64_t host_id)
{
    return atomic_load(&nodes_get(n, learn(n, id, host_id))->named);
}

static struct pid parse(struct nodes *n, const char *text)
{
    struct pid pid;
    assert_int_equal(pid_parse(n, text, strlen(text), &pid), 0);
    return pid;
}

static void new_host_has_an_identity(void **state)
{
    (void)state;
    struct nodes n;
    init(&n);
    assert_string_equal(nodes_self_id(&n), LOCAL_NODE_ID);
    assert_true(nodes_is_self(&n, 0));
    assert_int_equal(nodes_get(&n, 0)->host_id, HOST_ID);
    nodes_fini(&n);
}

static void each_incarnation_of_a_node_is_a_separate_host(void **state)
{
    (void)state;
    struct nodes n;
    init(&n);
    uint32_t first = learn(&n, A, 1), second = learn(&n, A, 2);
    assert_int_not_equal(first, second);
    assert_int_equal(learn(&n, A, 1), first);
    assert_string_equal(nodes_get(&n, second)->id, A);
    assert_int_equal(nodes_find(&n, A, strlen(A)), second);
    assert_int_equal(nodes_find(&n, "x@h:1", 5), NODE_UNKNOWN);
    assert_false(nodes_is_self(&n, first));
    assert_int_equal(nodes_resolve(&n, first), first);
    nodes_fini(&n);
}

static void a_thousand_hosts_keep_their_indexes(void **state)
{
    (void)state;
    struct nodes n;
    uint32_t host[1000];
    init(&n);
    for (int i = 0; i < 1000; i++)
        host[i] = learn(&n, A, (uint64_t)i + 1);
    for (int i = 0; i < 1000; i++) {
        assert_int_equal(nodes_get(&n, host[i])->host_id, i + 1);
        assert_int_equal(learn(&n, A, (uint64_t)i + 1), host[i]);
    }
    nodes_fini(&n);
}

static void pid_round_trips_through_its_string_form(void **state)
{
    (void)state;
    struct nodes n;
    char text[PID_TEXT_MAX];
    init(&n);
    struct pid pid = {named(&n, A, 77), 4294967295u, 3};
    size_t len = pid_format(&n, pid, text);
    assert_int_equal(len, strlen(text));
    assert_string_equal(text, "<alpha@10.0.0.1:4000/77.4294967295.3>");
    assert_true(pid_eq(parse(&n, text), pid));
    pid_format(&n, (struct pid){0, 1, 1}, text);
    assert_string_equal(text, "<local@127.0.0.1:0/12345.1.1>");
    assert_true(pid_eq(parse(&n, text), (struct pid){0, 1, 1}));
    assert_true(pid_eq(parse(&n, "<local@127.0.0.1:0/12345.999999999.23>"), (struct pid){0, 999999999, 23}));
    assert_true(pid_eq(parse(&n, "<local@127.0.0.1:0/12345.7.4294967295>"), (struct pid){0, 7, UINT32_MAX}));
    nodes_fini(&n);
}

static void ref_round_trips_through_its_string_form(void **state)
{
    (void)state;
    struct nodes n;
    struct ref back;
    char text[PID_TEXT_MAX];
    init(&n);
    struct ref ref = {{named(&n, A, 9), 12, 5}, UINT64_MAX};
    size_t len = ref_format(&n, ref, text);
    assert_int_equal(len, strlen(text));
    assert_string_equal(text, "<ref alpha@10.0.0.1:4000/9.12.5.18446744073709551615>");
    assert_int_equal(ref_parse(&n, text, strlen(text), &back), 0);
    assert_true(pid_eq(back.owner, ref.owner) && back.num == ref.num);
    nodes_fini(&n);
}

static void the_longest_identity_fits_every_form(void **state)
{
    (void)state;
    struct nodes n;
    char id[NODE_ID_MAX], text[PID_TEXT_MAX];
    init(&n);
    memset(id, 'a', sizeof id);
    snprintf(id + 64, sizeof id - 64, "@");
    memset(id + 65, 'h', 255);
    snprintf(id + 320, sizeof id - 320, ":65535");
    struct pid pid = {named(&n, id, UINT64_MAX), UINT32_MAX, UINT32_MAX};
    assert_true(pid_format(&n, pid, text) < PID_TEXT_MAX);
    assert_true(pid_eq(parse(&n, text), pid));
    assert_true(ref_format(&n, (struct ref){pid, UINT64_MAX}, text) < PID_TEXT_MAX);
    nodes_fini(&n);
}

static void non_canonical_strings_are_rejected(void **state)
{
    (void)state;
    static const char *const bad[] = {
        "",
        "<",
        "<>",
        "pid",
        "<alpha@10.0.0.1:4000/1.1.1",
        "alpha@10.0.0.1:4000/1.1.1>",
        "<alpha@10.0.0.1:4000/1.1>",
        "<alpha@10.0.0.1:4000/1.1.1.1>",
        "<alpha@10.0.0.1:4000/01.1.1>",
        "<alpha@10.0.0.1:4000/1.-1.1>",
        "<alpha@10.0.0.1:4000/1.1.1> ",
        "<alpha@10.0.0.1:70000/1.1.1>",
        "<alpha@10.0.0.1/1.1.1>",
        "<-a@h:1/1.1.1>",
        "<alpha@10.0.0.1:4000/1.4294967296.1>",
        "<alpha@10.0.0.1:4000/1.1.4294967296>",
        "<alpha@10.0.0.1:4000/18446744073709551616.1.1>",
        "<ref alpha@10.0.0.1:4000/1.1.1.1>",
        "<alpha@:1/1.1.1>",
        "<alpha@10.0.0.1:4000/1.0.1>",
        "<local@127.0.0.1:0/12345.",
        "<local@127.0.0.1:0/12345.1",
        "<local@127.0.0.1:0/12345.1.",
        "<local@127.0.0.1:0/12345.1.1",
        "<local@127.0.0.1:0/12345.1>",
        "<local@127.0.0.1:0/12345..1>",
        "<local@127.0.0.1:0/12345.1.>",
        "<local@127.0.0.1:0/12345.0.1>",
        "<local@127.0.0.1:0/12345.01.1>",
        "<local@127.0.0.1:0/12345.1.01>",
        "<local@127.0.0.1:0/12345.1.1.1>",
        "<local@127.0.0.1:0/12345.1.1>>",
        "<local@127.0.0.1:0/12345.4294967297.1>",
        "<local@127.0.0.1:0/12345.1.4294967297>",
    };
    struct nodes n;
    struct pid pid;
    init(&n);
    uint32_t before = n.count;
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        if (pid_parse(&n, bad[i], strlen(bad[i]), &pid) == 0)
            fail_msg("took %s", bad[i]);
    }
    assert_int_equal(n.count, before);
    nodes_fini(&n);
}

static void pid_of_an_unknown_host_adds_no_record(void **state)
{
    (void)state;
    struct nodes n;
    char text[PID_TEXT_MAX];
    init(&n);
    for (int i = 20000; i < 90000; i++) {
        snprintf(text, sizeof text, "<a@b:1/%d.1.1>", i);
        assert_int_equal(parse(&n, text).node, NODE_UNKNOWN);
    }
    assert_int_equal(n.count, 1);
    assert_false(nodes_has(&n, NODE_UNKNOWN) || nodes_has(&n, 1));
    assert_false(nodes_is_self(&n, NODE_UNKNOWN));
    nodes_fini(&n);
}

static void pids_made_before_the_host_had_a_node_id_stay_valid(void **state)
{
    (void)state;
    struct nodes n;
    char text[PID_TEXT_MAX];
    init(&n);
    struct pid old = {0, 7, 1};
    pid_format(&n, old, text);
    assert_int_equal(nodes_name_self(&n, A), 0);
    uint32_t self = atomic_load(&n.self);
    assert_int_not_equal(self, 0);
    assert_string_equal(nodes_self_id(&n), A);
    assert_true(nodes_is_self(&n, self) && nodes_is_self(&n, 0));
    assert_true(pid_eq(parse(&n, text), old));
    assert_true(pid_eq(parse(&n, "<alpha@10.0.0.1:4000/12345.8.1>"), (struct pid){self, 8, 1}));
    nodes_unname_self(&n);
    assert_string_equal(nodes_self_id(&n), LOCAL_NODE_ID);
    assert_int_equal(atomic_load(&n.self), 0);
    assert_true(nodes_is_self(&n, self)); /* its pids are still ours */
    nodes_fini(&n);
}

static void pids_resolve_to_their_host_under_any_of_its_names(void **state)
{
    (void)state;
    struct nodes n;
    init(&n);
    uint32_t host = learn(&n, A, 555);
    assert_int_equal(learn(&n, "new@10.0.0.1:4001", 555), host);
    struct pid unnamed = parse(&n, "<local@127.0.0.1:0/555.3.1>"),
               first = parse(&n, "<alpha@10.0.0.1:4000/555.3.1>"),
               second = parse(&n, "<new@10.0.0.1:4001/555.3.1>");
    assert_int_equal(nodes_resolve(&n, unnamed.node), host);
    assert_int_equal(nodes_resolve(&n, first.node), host);
    assert_int_equal(nodes_resolve(&n, second.node), host);
    assert_string_equal(nodes_get(&n, host)->id, "new@10.0.0.1:4001");
    /* Each pid keeps its string form. */
    char text[PID_TEXT_MAX];
    pid_format(&n, first, text);
    assert_string_equal(text, "<alpha@10.0.0.1:4000/555.3.1>");
    pid_format(&n, unnamed, text);
    assert_string_equal(text, "<local@127.0.0.1:0/555.3.1>");
    nodes_fini(&n);
}

static void host_announces_its_previous_identities(void **state)
{
    (void)state;
    struct nodes n;
    struct buf buf;
    struct build b;
    init(&n);
    assert_int_equal(nodes_name_self(&n, "a@h:1"), 0);
    assert_int_equal(nodes_name_self(&n, "b@h:2"), 0);
    assert_int_equal(nodes_name_self(&n, "c@h:3"), 0);
    buf_init(&buf);
    build_init(&b, &buf);
    nodes_build_former(&n, &b);
    assert_int_equal(build_done(&b), 0);
    char text[64];
    term_print(buf.data, buf.len, text, sizeof text);
    assert_string_equal(text, "{\"a@h:1\", \"b@h:2\"}");
    buf_fini(&buf);
    nodes_fini(&n);
}

static void records_of_a_departed_host_are_eventually_freed(void **state)
{
    (void)state;
    struct nodes n;
    init(&n);
    uint32_t gone = learn(&n, A, 1), back = learn(&n, A, 2), open = learn(&n, A, 3), other = learn(&n, A, 4);
    nodes_end(&n, gone, 1000);
    nodes_end(&n, back, 1000);
    nodes_end(&n, open, 1000);
    assert_int_equal(learn(&n, A, 2), back);
    atomic_store(&nodes_get(&n, open)->route,
                 9); /* its next session opened before the end of the previous one was reported */
    nodes_end(&n, other, 1000 + NODES_KEEP_MS - 1);
    assert_true(nodes_has(&n, gone));
    nodes_end(&n, other, 1000 + NODES_KEEP_MS);
    assert_false(nodes_has(&n, gone));
    assert_true(nodes_has(&n, back) && nodes_has(&n, open));
    assert_int_equal(parse(&n, "<alpha@10.0.0.1:4000/1.1.1>").node, NODE_UNKNOWN);
    assert_int_equal(nodes_resolve(&n, gone), NODE_UNKNOWN);
    assert_true(learn(&n, A, 1) > other); /* a number is never used twice */
    nodes_end(&n, back, 2000);
    nodes_end(&n, back, 2000 + NODES_KEEP_MS); /* ended twice; the retention period restarts */
    assert_true(nodes_has(&n, back));
    nodes_fini(&n);
}

static void new_hosts_reuse_the_slots_of_departed_hosts(void **state)
{
    (void)state;
    struct nodes n;
    init(&n);
    for (uint64_t host_id = 1; host_id <= NODES_MAX; host_id++) /* each host has two names */
        nodes_end(&n, learn(&n, A, HOST_ID + host_id), host_id * NODES_KEEP_MS / 1000);
    assert_true(n.count < 10000);
    nodes_fini(&n);
}

static void hosts_beyond_the_table_capacity_are_refused(void **state)
{
    (void)state;
    struct nodes n;
    uint32_t host;
    init(&n);
    for (uint64_t host_id = 1; host_id < NODES_MAX / 2; host_id++)
        learn(&n, A, HOST_ID + host_id);
    assert_int_equal(nodes_learn(&n, 1, A, strlen(A), &host), ERR_TOOLARGE);
    assert_int_equal(nodes_learn(&n, 2, A, strlen(A), &host), ERR_TOOLARGE);
    nodes_fini(&n);
}

static void pids_round_trip_in_terms_and_no_pid_encodes_as_nil(void **state)
{
    (void)state;
    struct nodes n;
    struct buf buf;
    struct build b;
    struct read r;
    struct pid pid = {0, 3, 5}, back;
    init(&n);
    buf_init(&buf);
    build_init(&b, &buf);
    build_pid_of(&b, &n, pid);
    build_pid_of(&b, &n, PID_NONE);
    build_int(&b, 3);
    assert_int_equal(build_done(&b), 0);
    read_init(&r, buf.data, buf.len);
    assert_int_equal(read_pid_of(&r, &n, &back), 0);
    assert_true(pid_eq(back, pid));
    assert_int_equal(read_pid_of(&r, &n, &back), 0);
    assert_true(pid_is_none(back));
    const uint8_t *at = r.at;
    assert_int_equal(read_pid_of(&r, &n, &back), ERR_FORMAT);
    assert_ptr_equal(r.at, at);
    buf_fini(&buf);
    nodes_fini(&n);
}

static void invalid_node_ids_are_rejected_with_a_reason(void **state)
{
    (void)state;
    size_t name_len, host_len;
    uint16_t port;
    const char *why;
    assert_int_equal(node_id_parse("3f2a@3f2a:1", 11, NULL, NULL, NULL, NULL), 0);
    assert_int_equal(node_id_parse("n_1-x@host.example:65535", 24, &name_len, &host_len, &port, &why), 0);
    assert_int_equal(name_len, 5);
    assert_int_equal(host_len, 12);
    assert_int_equal(port, 65535);
    assert_null(why);
    static const char *const bad[] = {"",        "x",      "@h:1",      "-x@h:1",  "x@:1",
                                      "x@h",     "x@h:",   "x@h:65536", "x@h:01",  "x@h h:1",
                                      "x y@h:1", "x@h/:1", "x@h:1a",    "x@a@b:1", "x@h:-1"};
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        why = NULL;
        if (node_id_parse(bad[i], strlen(bad[i]), NULL, NULL, NULL, &why) != ERR_NODEID)
            fail_msg("took %s", bad[i]);
        assert_non_null(why);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(new_host_has_an_identity),
        cmocka_unit_test(each_incarnation_of_a_node_is_a_separate_host),
        cmocka_unit_test(a_thousand_hosts_keep_their_indexes),
        cmocka_unit_test(pid_round_trips_through_its_string_form),
        cmocka_unit_test(ref_round_trips_through_its_string_form),
        cmocka_unit_test(the_longest_identity_fits_every_form),
        cmocka_unit_test(non_canonical_strings_are_rejected),
        cmocka_unit_test(pid_of_an_unknown_host_adds_no_record),
        cmocka_unit_test(pids_made_before_the_host_had_a_node_id_stay_valid),
        cmocka_unit_test(pids_resolve_to_their_host_under_any_of_its_names),
        cmocka_unit_test(host_announces_its_previous_identities),
        cmocka_unit_test(records_of_a_departed_host_are_eventually_freed),
        cmocka_unit_test(new_hosts_reuse_the_slots_of_departed_hosts),
        cmocka_unit_test(hosts_beyond_the_table_capacity_are_refused),
        cmocka_unit_test(pids_round_trip_in_terms_and_no_pid_encodes_as_nil),
        cmocka_unit_test(invalid_node_ids_are_rejected_with_a_reason),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
