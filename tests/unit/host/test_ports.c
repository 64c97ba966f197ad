/* test_ports.c - every port of a host is set, and leads to the right implementation. */
#include "hosted.h"

#include "cluster/cluster.h"

static struct place_ports place_ports(struct hosted *f)
{
    struct place_ports ports;
    memset(&ports, 0, sizeof ports);
    cluster_fill_place(f->host->core.cluster.cluster, &ports);
    return ports;
}

static void every_required_port_function_is_set(void **state)
{
    struct hosted *f = *state;
    const struct ports *p = &f->host->core.rt.ports;
    struct place_ports place = place_ports(f);
    assert_ptr_equal(p->ctx, &f->host->core);
    assert_true(p->post && p->wire && p->wire_named && p->spawn_remote && p->choose_thread && p->spread);
    assert_true(p->flush && p->reachable);
    assert_ptr_equal(p->remote, f->host->core.cluster.cluster);
    assert_true(p->global_whereis && p->spawn && p->thread_message && p->global_end && p->overflow &&
                p->crashed);
    assert_true(place.candidates && place.node_record && place.count_placed && place.root_epoch);
    assert_true(place.placed && place.place_waits && place.behavior_hash);
}

/* Sends a SPAWN to worker 1 and waits for the reply. */
static int spawn(struct hosted *f, struct msg *m, dz_reader *value)
{
    uint64_t ref;
    assert_non_null(m);
    assert_int_equal(
        requests_open(&f->host->core.requests, &f->thread, TIME_FOREVER, hosted_answered, f, &ref), 0);
    m->from = f->host->core.requests.pid;
    m->ref = ref;
    return hosted_wait(f, spawn_send(&f->thread, THREAD_WORKER, &m, NULL), value);
}

static struct msg *spawn_of(struct hosted *f, const char *name, const char *path, const char *epoch)
{
    struct spawn s = {
        .what = SPAWN_BEHAVIOR,
        .name = {name, strlen(name)},
        .path = {path, path ? strlen(path) : 0},
        .epoch = {epoch, epoch ? 16 : 0},
        .timeout_ms = TIME_FOREVER,
    };
    return spawn_pack(&f->host->core.rt.nodes, &s);
}

static void spawn_looks_for_a_c_behavior_before_a_lua_behavior(void **state)
{
    struct hosted *f = *state;
    dz_reader value;
    assert_int_equal(spawn(f, spawn_of(f, "recorder", NULL, NULL), &value), 0);
    assert_int_equal(dz_reader_type(&value), DZ_TYPE_PROCESS);
    assert_int_equal(spawn(f, spawn_of(f, "nobody knows it", NULL, NULL), &value), ERR_NOBEHAVIOR);
    assert_int_equal(dz_host_process_count(f->host), 1);
}

static void malformed_spawn_is_rejected_and_frees_its_slot(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(spawn(f, msg_new_copy(MSG_SPAWN, (const uint8_t *)"\xc1", 1), NULL), ERR_FORMAT);
    assert_int_equal(dz_host_process_count(f->host), 0);
}

static void older_placement_of_a_path_is_refused(void **state)
{
    static const char older[] = "\0\0\0\0\0\0\0\1\0\0\0\0\0\0\0\1";
    static const char newer[] = "\0\0\0\0\0\0\0\1\0\0\0\0\0\0\0\2";
    struct hosted *f = *state;
    dz_reader value;
    assert_int_equal(spawn(f, spawn_of(f, "recorder", "root/c", newer), &value), 0);
    assert_int_equal(spawn(f, spawn_of(f, "recorder", "root/c", older), &value), ERR_SUPERSEDED);
    assert_int_equal(dz_host_process_count(f->host), 1);
}

static void on_event(void *ctx, const dz_reader *event)
{
    seen_value(ctx, event);
}

static void mailbox_overflow_is_reported_at_most_once_per_second(void **state)
{
    struct hosted *f = *state;
    struct seen seen = SEEN_INIT;
    const char *types[] = {"mailbox_overflow"};
    const struct ports *p = &f->host->core.rt.ports;
    dz_subscription *s;
    dz_process recorder = hosted_recorder(f);
    assert_int_equal(dz_host_subscribe(f->host, types, 1, false, on_event, &seen, &s), 0);
    p->overflow(p->ctx, &f->thread, f->host->core.rt.events,
                "mailbox_limit"); /* the hub's own overflow is never reported */
    for (int i = 0; i < 5; i++)
        p->overflow(p->ctx, &f->thread, pid_from_process(recorder), "mailbox_limit");
    hosted_skip(f, 1001);
    p->overflow(p->ctx, &f->thread, PID_NONE, "mailbox_limit"); /* the process has already exited */
    seen_await(&seen, 2);
    expect_text(seen.all, "messages = 0");
    expect_text(seen.all, "bytes = 0");
    expect_text(seen.all, "dropped = 0");
    assert_int_equal(seen_count(&seen), 2);
    dz_host_unsubscribe(f->host, s);
}

static void unknown_thread_message_is_logged_and_freed(void **state)
{
    struct hosted *f = *state;
    const struct ports *p = &f->host->core.rt.ports;
    p->thread_message(p->ctx, &f->thread, msg_new(MSG_NOTICE, 0));
    expect_text(hosted_log(f), "dropped an unexpected message addressed to a thread");
}

static void standalone_node_is_the_only_candidate(void **state)
{
    struct hosted *f = *state;
    struct place_ports place = place_ports(f);
    struct candidate out[4];
    memset(out, 0, sizeof out);
    hosted_recorder(f);
    assert_int_equal(place.candidates(place.ctx, out, 4), 1);
    assert_string_equal(out[0].id, "local@127.0.0.1:0");
    assert_true(out[0].local && out[0].connected && !out[0].draining);
    assert_int_equal(place.candidates(place.ctx, out, 0), 1); /* the total, regardless of the capacity */
    place.count_placed(place.ctx, out[0].node);
    struct build b;
    dz_builder_clear(f->b);
    build_init(&b, &f->b->buf);
    assert_true(place.node_record(place.ctx, &b, out[0].id));
    dz_reader records = dz_builder_read(f->b);
    expect_text(hosted_text(f, &records, NULL), "id = \"local@127.0.0.1:0\"");
}

static void children_are_spread_over_the_workers(void **state)
{
    struct hosted *f = *state;
    struct rt *rt = &f->host->core.rt;
    unsigned seen = 0;
    for (int i = 0; i < 50; i++) {
        uint32_t thread = rt->ports.spread(rt, PID_NONE, "quiet", 5, false);
        assert_in_range(thread, THREAD_WORKER, 2);
        seen |= 1u << thread;
    }
    assert_int_equal(seen, 6);
}

static void behavior_file_has_a_hash_and_c_behavior_has_none(void **state)
{
    struct hosted *f = *state;
    struct place_ports place = place_ports(f);
    uint8_t hash[32], again[32];
    files_write(&f->files, "quiet.lua", "return { init = function() end }");
    assert_int_equal(behaviors_add_dir(&f->host->core.behaviors, f->files.dir), 0);
    assert_true(place.behavior_hash(place.ctx, "quiet", 5, hash));
    assert_true(place.behavior_hash(place.ctx, "quiet", 5, again));
    assert_memory_equal(hash, again, sizeof hash);
    assert_false(place.behavior_hash(place.ctx, "recorder", 8, hash));
    assert_false(place.behavior_hash(place.ctx, "missing", 7, hash));
}

static void placements_are_tracked_even_without_a_cluster(void **state)
{
    static const char epoch[] = "\0\0\0\0\0\0\0\5";
    struct hosted *f = *state;
    struct place_ports place = place_ports(f);
    dz_process recorder = hosted_recorder(f);
    assert_int_equal(place.placed(place.ctx, "root", 4, epoch, 8, pid_from_process(recorder)), 0);
    assert_false(place.place_waits(place.ctx, "root", 4, epoch, 8));
    assert_true(place.root_epoch(place.ctx, "root", 4) > 5);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED(every_required_port_function_is_set),
        HOSTED(spawn_looks_for_a_c_behavior_before_a_lua_behavior),
        HOSTED(malformed_spawn_is_rejected_and_frees_its_slot),
        HOSTED(older_placement_of_a_path_is_refused),
        HOSTED_STOPPED_CLOCK(mailbox_overflow_is_reported_at_most_once_per_second),
        HOSTED(unknown_thread_message_is_logged_and_freed),
        HOSTED(standalone_node_is_the_only_candidate),
        HOSTED(children_are_spread_over_the_workers),
        HOSTED_NEW(behavior_file_has_a_hash_and_c_behavior_has_none),
        HOSTED(placements_are_tracked_even_without_a_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
