#include "script.h"

static void nodes_learnt_from_a_peer_are_dialled_once(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    assert_int_equal(membership_seed(&s.m, "b@h:2", 0), 0);
    membership_learnt(&s.m, "c@h:3", 5, 7, 0);
    membership_learnt(&s.m, "c@h:3", 5, 7, 0);
    membership_learnt(&s.m, "a@h:1", 5, 7, 0);
    membership_learnt(&s.m, "rubbish", 7, 7, 0);
    expect(&s, "dial b;dial c;");
    end(&s);
}

static void a_lost_node_that_is_known_to_be_alive_is_dialled_without_its_backoff(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    membership_alive(&s.m, "b@h:2", 5, 7, 1);
    expect(&s, "");
    membership_broken(&s.m, 1, "overloaded", 2);
    expect(&s, "lost b overloaded close announce;dial b;");
    membership_learnt(&s.m, "b@h:2", 5, 7, 3);
    membership_alive(&s.m, "b@h:2", 5, 6, 3);
    expect(&s, "");
    membership_alive(&s.m, "b@h:2", 5, 7, 4);
    membership_alive(&s.m, "c@h:3", 5, 7, 4);
    expect(&s, "dial b;dial c;");
    end(&s);
}

static void a_node_is_up_after_its_exchange_and_down_once(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    session(&s, "b@h:2", 1, 7, 0);
    expect(&s, "");
    membership_exchanged(&s.m, 1, 10);
    membership_exchanged(&s.m, 1, 10);
    expect(&s, "up b joined;");
    membership_closed(&s.m, 1, PEER_EOF, 20);
    membership_closed(&s.m, 1, PEER_REFUSED, 21);
    membership_tick(&s.m, 21);
    expect(&s, "lost b refused close announce verdict;dial b;");
    membership_closed(&s.m, 1, PEER_REFUSED, 22);
    membership_tick(&s.m, 30);
    expect(&s, "");
    end(&s);
}

static void a_session_that_ends_before_its_exchange_ends_silently(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    session(&s, "b@h:2", 1, 7, 0);
    membership_closed(&s.m, 1, PEER_RESET, 5);
    expect(&s, "lost b reset;");
    session(&s, "b@h:2", 2, 7, 6);
    membership_exchanged(&s.m, 2, 7);
    expect(&s, "up b joined;");
    end(&s);
}

static void same_incarnation_returns_as_healed_and_a_new_one_as_joined(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    membership_closed(&s.m, 1, PEER_RESET, 5);
    expect(&s, "lost b reset announce;");
    assert_int_equal(s.m.returns, 1);
    session(&s, "b@h:2", 2, 7, 6);
    membership_exchanged(&s.m, 2, 6);
    expect(&s, "up b healed;");
    membership_closed(&s.m, 2, PEER_REPLACED, 7);
    expect(&s, "lost b replaced announce verdict;");
    session(&s, "b@h:2", 3, 8, 8);
    membership_exchanged(&s.m, 3, 8);
    expect(&s, "up b joined;");
    end(&s);
}

static void a_newer_incarnation_ends_the_older_session_first(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    session(&s, "b@h:2", 2, 8, 5);
    membership_exchanged(&s.m, 2, 6);
    expect(&s, "lost b replaced close announce;up b joined;");
    membership_learnt(&s.m, "b@h:2", 5, 9, 7);
    expect(&s, ""); /* a peer reports this, but we still receive from the node */
    membership_closed(&s.m, 2, PEER_EOF, 8);
    membership_learnt(&s.m, "b@h:2", 5, 9, 8);
    expect(&s, "lost b replaced close announce;dial b;");
    end(&s);
}

static void only_seeds_are_redialled_after_a_goodbye(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    membership_closed(&s.m, 1, PEER_GOODBYE, 5);
    expect(&s, "lost b goodbye announce verdict;");
    assert_int_equal(membership_seed(&s.m, "c@h:3", 5), 0);
    up(&s, "c@h:3", 2, 7, 5);
    membership_closed(&s.m, 2, PEER_GOODBYE, 6);
    expect(&s, "lost c goodbye announce verdict;dial c;");
    end(&s);
}

static void older_or_conflicting_incarnation_is_stale(void **state)
{
    struct script s;
    uint64_t known = 0;
    struct peer_info info = {.id = "b@h:2", .incarnation = 6, .host_id = 6};
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    membership_closed(&s.m, 1, PEER_GOODBYE, 0);
    assert_int_equal(membership_admit(&s.m, &info, &known, 1), REFUSAL_STALE);
    assert_int_equal(known, 7);
    info.incarnation = 7;
    assert_int_equal(membership_admit(&s.m, &info, &known, 1), REFUSAL_STALE);
    info.host_id = 7;
    assert_int_equal(membership_admit(&s.m, &info, &known, 1), REFUSAL_NONE);
    info.id = "a@h:1";
    assert_int_equal(membership_admit(&s.m, &info, &known, 1), REFUSAL_SELF);
    end(&s);
}

static void live_node_keeps_its_id_against_a_duplicate(void **state)
{
    struct script s;
    uint64_t known = 0;
    struct peer_info later = {.id = "b@h:2", .incarnation = 8, .host_id = 8};
    struct peer_info thawed = {.id = "b@h:2", .incarnation = 6, .host_id = 6};
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    assert_int_equal(membership_admit(&s.m, &later, &known, 1), REFUSAL_TAKEN);
    assert_int_equal(membership_admit(&s.m, &thawed, &known, 1), REFUSAL_TAKEN);
    membership_closed(&s.m, 1, PEER_EOF, 2);
    assert_int_equal(membership_admit(&s.m, &thawed, &known, 3), REFUSAL_TAKEN);
    assert_int_equal(membership_admit(&s.m, &later, &known, 3), REFUSAL_NONE);
    end(&s);
}

static void suspect_is_probed_through_other_peers(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    up(&s, "c@h:3", 2, 7, 0);
    up(&s, "d@h:4", 3, 7, 0);
    for (uint64_t now = 100; now <= 1600; now += 100) {
        membership_received(&s.m, 2, now);
        membership_received(&s.m, 3, now);
        membership_tick(&s.m, now);
        take(&s);
    }
    expect(&s, "redial b;probe b by 2;probe b by 3;");
    end(&s);
}

/* The node counts as unreachable only if another node has received from it recently. Older reports do not count. */
static void suspect_heard_only_by_others_is_unreachable_until_it_recovers(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    up(&s, "c@h:3", 2, 7, 0);
    struct node *b = membership_find(&s.m, "b@h:2", 5);
    for (uint64_t now = 100; now <= 2500; now += 100) {
        membership_received(&s.m, 2, now);
        membership_tick(&s.m, now);
        if (now >= 1500)
            membership_reached(&s.m, "b@h:2", 5, 7, now - 400, now);
        take(&s);
    }
    assert_int_equal(b->status, NODE_SUSPECT);
    assert_false(b->unreachable);
    membership_reached(&s.m, "b@h:2", 5, 7, 100, 2500);
    assert_true(b->unreachable);
    take(&s);
    membership_received(&s.m, 1, 2600);
    membership_tick(&s.m, 2600);
    take(&s);
    assert_false(b->unreachable);
    end(&s);
}

static void probe_reply_contains_the_time_since_last_contact(void **state)
{
    struct script s;
    uint64_t age = 0;
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 1000);
    assert_int_equal(membership_probed(&s.m, "b@h:2", 5, 7, 1300, &age), 0);
    assert_int_equal(age, 300);
    assert_true(membership_probed(&s.m, "b@h:2", 5, 8, 1300, &age) != 0);
    assert_true(membership_probed(&s.m, "x@h:2", 5, 7, 1300, &age) != 0);
    end(&s);
}

static void flapping_incarnation_is_temporarily_refused(void **state)
{
    struct script s;
    uint64_t known;
    struct peer_info info = {.id = "b@h:2", .incarnation = 7, .host_id = 7};
    (void)state;
    begin(&s);
    for (uint64_t i = 1; i <= MEMBERSHIP_FLAPS; i++) {
        assert_int_equal(membership_admit(&s.m, &info, &known, i * 10), REFUSAL_NONE);
        up(&s, "b@h:2", i, 7, i * 10);
        membership_broken(&s.m, i, "overloaded", i * 10 + 5);
        take(&s);
    }
    assert_int_equal(membership_admit(&s.m, &info, &known, 100), REFUSAL_DENIED);
    assert_int_equal(membership_admit(&s.m, &info, &known, 100 + MEMBERSHIP_QUIET_MS), REFUSAL_NONE);
    info.incarnation = info.host_id = 8;
    assert_int_equal(membership_admit(&s.m, &info, &known, 100), REFUSAL_NONE);
    end(&s);
}

static void remote_down_notice_applies_unless_the_node_is_heard_or_has_rejoined(void **state)
{
    struct script s;
    struct node_stats stats = {.processes = 3, .returns = 2};
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    membership_stats(&s.m, 1, &stats, 5);
    membership_verdict(&s.m, "b@h:2", 5, 7, 2, 10); /* but we still receive from the node */
    expect(&s, "");

    /* With the connection closed, a verdict is ignored only if it is stale. */
    membership_closed(&s.m, 1, PEER_EOF, 10);
    membership_verdict(&s.m, "b@h:2", 5, 7, 1, 10); /* the node has rejoined since */
    expect(&s, "");
    membership_verdict(&s.m, "b@h:2", 5, 6, 9, 10); /* about an earlier incarnation */
    expect(&s, "");
    membership_verdict(&s.m, "b@h:2", 5, 7, 2, 10);
    expect(&s, "lost b reported close announce verdict;dial b;");
    end(&s);
}

static void verdict_on_a_silent_node_applies_unless_it_predates_the_last_known_rejoin(void **state)
{
    struct node_stats stats = {.returns = 2};
    (void)state;
    for (uint64_t returns = 0; returns <= 3; returns++) {
        struct script s;
        begin(&s);
        up(&s, "b@h:2", 1, 7, 0);
        membership_stats(&s.m, 1, &stats, 0);
        tick_until(&s, 0, 2000);
        expect(&s, "redial b;");
        membership_verdict(&s.m, "b@h:2", 5, 7, returns, 2000);
        expect(&s, returns < stats.returns ? "" : "lost b reported close announce verdict;dial b;");
        end(&s);
    }
}

static void rejected_node_has_status_refused(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    assert_int_equal(membership_seed(&s.m, "b@h:2", 0), 0);
    membership_failed(&s.m, "b@h:2", REFUSAL_SECRET, 1);
    assert_string_equal(node_status_text(membership_find(&s.m, "b@h:2", 5)), "refused");
    membership_failed(&s.m, "b@h:2", REFUSAL_CONNECT, 2);
    assert_string_equal(node_status_text(membership_find(&s.m, "b@h:2", 5)), "down");
    up(&s, "b@h:2", 1, 7, 2);
    assert_string_equal(node_status_text(membership_find(&s.m, "b@h:2", 5)), "up");
    end(&s);
}

static void lost_nodes_are_dialled_for_an_hour_and_then_forgotten(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    membership_broken(&s.m, 1, "overloaded", 10);
    expect(&s, "lost b overloaded close announce;dial b;");
    membership_tick(&s.m, MEMBERSHIP_LOST_MS);
    expect(&s, "");
    membership_tick(&s.m, MEMBERSHIP_LOST_MS + 10);
    expect(&s, "forget b;");
    membership_tick(&s.m, MEMBERSHIP_LOST_MS + 20);
    assert_int_equal(s.m.count, 0);
    end(&s);
}

static void tick_keeps_the_nodes_that_were_lost_or_learnt_after_its_time(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    membership_closed(&s.m, 1, PEER_REFUSED, 9);
    assert_true(membership_would_judge(&s.m, 10));

    /* The clock advances while the caller reads the pending input. */
    membership_verdict(&s.m, "b@h:2", 5, 7, 0, 11);
    membership_learnt(&s.m, "c@h:3", 5, 7, 11);
    expect(&s, "lost b reported close announce verdict;dial b;dial c;");
    membership_tick(&s.m, 10);
    expect(&s, "");
    end(&s);
}

static void connected_peers_get_heartbeats_and_periodic_member_lists(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    s.quiet = false;
    membership_received(&s.m, 1, 500);
    membership_tick(&s.m, 500);
    take(&s);
    membership_tick(&s.m, 600);
    expect(&s, "beat b;");
    for (uint64_t now = 1000; now <= 10000; now += 500) {
        membership_received(&s.m, 1, now);
        membership_tick(&s.m, now);
        take(&s);
    }
    assert_non_null(strstr(s.text, "gossip b;"));
    assert_null(strstr(strstr(s.text, "gossip b;") + 1, "gossip"));
    end(&s);
}

static void startup_completes_after_trying_all_seeds_and_their_peers(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    assert_true(membership_tried_all(&s.m));
    assert_int_equal(membership_seed(&s.m, "b@h:2", 0), 0);
    assert_int_equal(membership_seed(&s.m, "c@h:3", 0), 0);
    assert_false(membership_tried_all(&s.m));
    membership_failed(&s.m, "c@h:3", REFUSAL_CONNECT, 1);
    session(&s, "b@h:2", 1, 7, 1);
    assert_false(membership_tried_all(&s.m));
    membership_learnt(&s.m, "d@h:4", 5, 1, 1);
    membership_exchanged(&s.m, 1, 1);
    assert_false(membership_tried_all(&s.m));
    membership_failed(&s.m, "d@h:4", REFUSAL_CONNECT, 2);
    assert_true(membership_tried_all(&s.m));
    expect(&s, "dial b;dial c;dial d;up b joined;forget d;");
    membership_tick(&s.m, 3);
    assert_null(membership_find(&s.m, "d@h:4", 5));
    assert_non_null(membership_find(&s.m, "c@h:3", 5));
    end(&s);
}

static void unreachable_seed_is_reported_once_and_retried(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    assert_int_equal(membership_seed(&s.m, "b@h:2", 0), 0);
    membership_failed(&s.m, "b@h:2", REFUSAL_CONNECT, 1);
    expect(&s, "dial b;");
    s.quiet = false;
    tick_until(&s, 100, MEMBERSHIP_SEED_MS - 1);
    expect(&s, "");
    tick_until(&s, MEMBERSHIP_SEED_MS, MEMBERSHIP_SEED_MS + MEMBERSHIP_LOST_MS);
    expect(&s, "is b never met;");
    assert_false(membership_find(&s.m, "b@h:2", 5)->gone);
    end(&s);
}

static void next_tick_is_the_earliest_deadline(void **state)
{
    (void)state;
    struct script s;
    begin(&s);
    uint64_t beat = membership_next(&s.m);
    assert_int_equal(beat, s.m.heartbeat_ms);
    up(&s, "b@h:2", 1, 7, 0);
    membership_tick(&s.m, beat);
    take(&s);
    uint64_t next = membership_next(&s.m);
    assert_true(next > beat && next <= beat + settings.heartbeat_ms);
    membership_closed(&s.m, 1, PEER_EOF, beat + 1);
    take(&s);
    assert_true(membership_next(&s.m) <= beat + settings.down_ms + 1);
    end(&s);
}

static void session_expiry_can_be_predicted_without_changing_state(void **state)
{
    (void)state;
    struct script s;
    begin(&s);
    up(&s, "b@h:2", 1, 7, 0);
    assert_int_equal(membership_seed(&s.m, "c@h:3", 0), 0);
    take(&s);
    s.text[0] = 0;
    for (uint64_t now = 500; now <= 2500; now += 500) {
        assert_false(membership_would_judge(&s.m, now));
        membership_tick(&s.m, now);
        take(&s);
    }
    s.text[0] = 0;
    assert_true(membership_would_judge(&s.m, 3500));
    assert_true(membership_would_judge(&s.m, 3500));
    expect(&s, "");
    assert_non_null(membership_of_peer(&s.m, 1));
    membership_received(&s.m, 1, 3400);
    assert_false(membership_would_judge(&s.m, 3500));
    end(&s);
}

static void startup_is_incomplete_while_a_seed_is_being_dialled(void **state)
{
    (void)state;
    struct script s;
    begin(&s);
    assert_true(membership_tried_all(&s.m));
    assert_int_equal(membership_seed(&s.m, "b@h:2", 0), 0);
    assert_false(membership_tried_all(&s.m));
    session(&s, "b@h:2", 1, 7, 1);
    assert_false(membership_tried_all(&s.m));
    membership_exchanged(&s.m, 1, 1);
    assert_true(membership_tried_all(&s.m));
    end(&s);
}

static void a_corrupted_record_breaks_an_invariant(void **state)
{
    struct script s;
    (void)state;
    begin(&s);
    session(&s, "b@h:2", 1, 7, 0);
    assert_null(membership_broken_invariant(&s.m));
    s.m.nodes[0]->status = NODE_DOWN; /* inconsistent: the node still has a session */
    assert_non_null(membership_broken_invariant(&s.m));
    s.m.nodes[0]->status = NODE_JOINING;
    end(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_corrupted_record_breaks_an_invariant),
        cmocka_unit_test(nodes_learnt_from_a_peer_are_dialled_once),
        cmocka_unit_test(a_lost_node_that_is_known_to_be_alive_is_dialled_without_its_backoff),
        cmocka_unit_test(a_node_is_up_after_its_exchange_and_down_once),
        cmocka_unit_test(a_session_that_ends_before_its_exchange_ends_silently),
        cmocka_unit_test(same_incarnation_returns_as_healed_and_a_new_one_as_joined),
        cmocka_unit_test(a_newer_incarnation_ends_the_older_session_first),
        cmocka_unit_test(only_seeds_are_redialled_after_a_goodbye),
        cmocka_unit_test(older_or_conflicting_incarnation_is_stale),
        cmocka_unit_test(live_node_keeps_its_id_against_a_duplicate),
        cmocka_unit_test(suspect_is_probed_through_other_peers),
        cmocka_unit_test(suspect_heard_only_by_others_is_unreachable_until_it_recovers),
        cmocka_unit_test(probe_reply_contains_the_time_since_last_contact),
        cmocka_unit_test(flapping_incarnation_is_temporarily_refused),
        cmocka_unit_test(remote_down_notice_applies_unless_the_node_is_heard_or_has_rejoined),
        cmocka_unit_test(verdict_on_a_silent_node_applies_unless_it_predates_the_last_known_rejoin),
        cmocka_unit_test(rejected_node_has_status_refused),
        cmocka_unit_test(lost_nodes_are_dialled_for_an_hour_and_then_forgotten),
        cmocka_unit_test(tick_keeps_the_nodes_that_were_lost_or_learnt_after_its_time),
        cmocka_unit_test(connected_peers_get_heartbeats_and_periodic_member_lists),
        cmocka_unit_test(unreachable_seed_is_reported_once_and_retried),
        cmocka_unit_test(startup_completes_after_trying_all_seeds_and_their_peers),
        cmocka_unit_test(next_tick_is_the_earliest_deadline),
        cmocka_unit_test(session_expiry_can_be_predicted_without_changing_state),
        cmocka_unit_test(startup_is_incomplete_while_a_seed_is_being_dialled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
