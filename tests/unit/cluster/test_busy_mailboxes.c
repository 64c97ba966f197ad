#include "world.h"

#define LIMIT 4000u

/* Host 0 sends to a process on host 1, whose mailbox is filled by reservations alone. */
struct scene {
    struct world w;
    struct actor *sender;
    struct slot *slot;
    struct pid receiver; /* as host 0 knows it */
    uint32_t reserved;
};

static void set_length(struct scene *s, uint32_t length)
{
    for (; s->reserved < length; s->reserved++)
        assert_true(table_reserve_room(s->slot, s->receiver.gen, 1));
    for (; s->reserved > length; s->reserved--)
        table_give_back(s->slot, 1);
}

static void send_cast(struct scene *s)
{
    struct thread *t = &s->w.hosts[0].runtime.threads[1];
    assert_int_equal(actor_send(t, MSG_CAST, s->sender->proc.pid, s->receiver, 0, 1), 0);
    world_settle(&s->w);
    host_expect(&s->w, 1, "B cast 1;");
}

static void begin(struct scene *s, uint32_t length)
{
    world_init(&s->w, 2);
    world_mesh(&s->w);

    struct actor *receiver = host_actor(&s->w, 1, 'B');
    s->sender = host_actor(&s->w, 0, 'A');
    s->slot = receiver->proc.slot;
    s->receiver = world_pid(&s->w, 1, receiver->proc.pid, 0);
    s->reserved = 0;
    table_set_limits(s->slot, LIMIT, 0);
    set_length(s, length);
    send_cast(s);
}

static void end(struct scene *s)
{
    set_length(s, 0);
    world_fini(&s->w);
}

static struct busy announcement(struct scene *s)
{
    struct rt *rt = &s->w.hosts[0].runtime.rt;
    uint64_t key = busy_mailboxes_key(&rt->nodes, s->receiver.node, busy_mailboxes_id(s->receiver, NULL, 0));
    struct busy busy = rt->ports.find_busy(rt->ports.remote, key);
    assert_int_equal(atomic_load(&rt->busy_remote_count), busy.length > 0);
    return busy;
}

static uint32_t announced(struct scene *s)
{
    return announcement(s).length;
}

static void length_is_announced_while_the_mailbox_is_more_than_half_full(void **state)
{
    struct scene s;
    (void)state;
    begin(&s, 3000);
    assert_int_equal(announced(&s), 3000);

    set_length(&s, 2500);
    world_run(&s.w, 20);
    assert_int_equal(announced(&s), 2500);

    set_length(&s, LIMIT / 2);
    world_run(&s.w, 20);
    assert_int_equal(announced(&s), 0);
    end(&s);
}

static void half_full_mailbox_is_announced_until_the_receiver_is_slow(void **state)
{
    struct scene s;
    (void)state;
    begin(&s, 3000);
    world_run(&s.w, BUSY_SLOW_MS - 100);
    assert_int_equal(announced(&s), 3000);
    assert_false(announcement(&s).is_nearly_full);

    world_run(&s.w, 200);
    assert_int_equal(announced(&s), 0);
    end(&s);
}

static void nearly_full_mailbox_is_announced_with_its_process_until_that_is_stuck(void **state)
{
    struct scene s;
    (void)state;
    begin(&s, 3001);
    world_run(&s.w, BUSY_STUCK_MS - 100);
    assert_int_equal(announced(&s), 3001);
    assert_true(announcement(&s).is_nearly_full);
    assert_int_equal(announcement(&s).receiver.slot, s.receiver.slot);

    world_run(&s.w, 200);
    assert_int_equal(announced(&s), 0);
    assert_int_equal(atomic_load(&s.slot->waiting_nodes), 0);
    end(&s);
}

static void arrival_that_makes_a_mailbox_nearly_full_is_announced_before_the_next_check(void **state)
{
    struct scene s;
    (void)state;
    begin(&s, 2001);
    assert_false(announcement(&s).is_nearly_full);

    set_length(&s, 3001);
    send_cast(&s);
    assert_true(announcement(&s).is_nearly_full);
    end(&s);
}

static void announcement_expires_without_its_renewals(void **state)
{
    struct scene s;
    (void)state;
    begin(&s, 3000);
    mem_net_mute(&s.w.net, 0, 1, true);
    world_run(&s.w, 400);
    assert_int_equal(announced(&s), 3000);

    world_run(&s.w, 200);
    assert_int_equal(announced(&s), 0);
    mem_net_mute(&s.w.net, 0, 1, false);
    end(&s);
}

static void each_waiting_node_may_overdraw_a_full_link(void **state)
{
    struct scene s;
    (void)state;
    begin(&s, 3000);
    assert_int_equal(atomic_load(&s.slot->waiting_nodes), 1);
    busy_mailboxes_announce(&s.w.hosts[1].cluster->router.busy, 0, table_key(s.receiver), s.receiver, 0,
                            (struct busy){.length = 1});
    assert_int_equal(atomic_load(&s.slot->waiting_nodes), 2);

    set_length(&s, LIMIT);
    while (table_overdraw_room(s.slot, s.receiver.gen, 1, 2))
        s.reserved++;
    assert_int_equal(s.reserved, LIMIT + 2 * (MAILBOX_MAX_MESSAGES / 2));

    set_length(&s, 0);
    world_run(&s.w, 20);
    assert_int_equal(atomic_load(&s.slot->waiting_nodes), 0);
    end(&s);
}

static struct busy after_frame(struct scene *s, uint32_t last_field)
{
    uint64_t id = busy_mailboxes_id(s->receiver, NULL, 0);
    struct build b = BUILD_EMPTY;
    build_array(&b, 4);
    build_uint(&b, id >> 32);
    build_uint(&b, (uint32_t)id);
    build_uint(&b, 3001);
    build_uint(&b, last_field);

    struct busy_mailboxes *busy = &s->w.hosts[0].cluster->router.busy;
    assert_int_equal(busy_mailboxes_receive(busy, s->receiver.node, b.buf->data, b.buf->len), 0);
    build_fini(&b);
    return announcement(s);
}

static void only_a_flagged_announcement_names_a_slot(void **state)
{
    struct scene s;
    (void)state;
    begin(&s, 0);

    struct busy of_1_2 = after_frame(&s, 1), flagged = after_frame(&s, 0x3000007);
    assert_true(of_1_2.is_nearly_full && !of_1_2.is_blocked && pid_is_none(of_1_2.receiver));
    assert_true(flagged.is_nearly_full && flagged.is_blocked && flagged.receiver.slot == 7);
    end(&s);
}

static void malformed_announcement_is_refused(void **state)
{
    static const uint8_t too_short[] = {0x92, 1, 1}, negative[] = {0x94, 1, 1, 0xff, 0};
    struct scene s;
    (void)state;
    begin(&s, 0);

    struct busy_mailboxes *busy = &s.w.hosts[0].cluster->router.busy;
    assert_int_equal(busy_mailboxes_receive(busy, s.receiver.node, too_short, sizeof too_short), ERR_FORMAT);
    assert_int_equal(busy_mailboxes_receive(busy, s.receiver.node, negative, sizeof negative), ERR_FORMAT);
    assert_int_equal(announced(&s), 0);
    end(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(length_is_announced_while_the_mailbox_is_more_than_half_full),
        cmocka_unit_test(half_full_mailbox_is_announced_until_the_receiver_is_slow),
        cmocka_unit_test(nearly_full_mailbox_is_announced_with_its_process_until_that_is_stuck),
        cmocka_unit_test(arrival_that_makes_a_mailbox_nearly_full_is_announced_before_the_next_check),
        cmocka_unit_test(announcement_expires_without_its_renewals),
        cmocka_unit_test(each_waiting_node_may_overdraw_a_full_link),
        cmocka_unit_test(only_a_flagged_announcement_names_a_slot),
        cmocka_unit_test(malformed_announcement_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
