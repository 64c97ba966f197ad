/* Tests order.c through a pair of sessions, so that the assertions are about the order of arrival. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>
#include "base/alloc.h"
#include "net/session.h"
#include "seed.h"

#define MAX_MESSAGES 300u
#define SMALL        8u
#define LARGE        (40u * FRAME_MAX_PAYLOAD)

struct sent {
    unsigned lane;
    struct net_order order;
    bool has_arrived;
};

/* A message is identified by its index in `sent`, which is also its first four bytes. */
struct pair {
    struct session from, to;
    struct sent sent[MAX_MESSAGES];
    uint32_t sent_count;
    uint32_t arrivals[MAX_MESSAGES];
    uint32_t arrival_count;
};

static struct pair *pair_new(void)
{
    struct pair *p = zalloc_must(1, sizeof *p);
    session_init(&p->from, 1, SIZE_MAX / 64);
    session_init(&p->to, 1, SIZE_MAX / 64);
    return p;
}

static void pair_delete(struct pair *p)
{
    session_fini(&p->from);
    session_fini(&p->to);
    mem_free(p);
}

static uint64_t key_in(unsigned lane)
{
    uint64_t key = 1;
    while (frame_lane(key) != lane)
        key++;
    return key;
}

static struct net_order by_sender(unsigned receiver)
{
    return (struct net_order){.receivers = UINT64_C(1) << receiver, .follows = NET_ALL_LANES};
}

static struct net_order by_receiver(unsigned receiver, uint16_t follows)
{
    return (struct net_order){
        .receivers = UINT64_C(1) << receiver, .follows = follows, .is_by_receiver = true};
}

static void queue(struct pair *p, unsigned lane, struct net_order order, size_t len)
{
    uint8_t *data = zalloc_must(1, len);
    memcpy(data, &p->sent_count, sizeof p->sent_count);
    p->sent[p->sent_count++] = (struct sent){.lane = lane, .order = order};

    struct session_message *m;
    assert_int_equal(session_prepare(&m, key_in(lane), NET_WHOLE(data, len)), 0);
    assert_int_equal(session_queue(&p->from, &m, &order, 0), 0);
    mem_free(data);
}

/* The contract of struct net_order. */
static bool must_follow(const struct sent *later, const struct sent *earlier)
{
    return later->lane == earlier->lane || (later->order.is_by_receiver != earlier->order.is_by_receiver &&
                                            (later->order.receivers & earlier->order.receivers) &&
                                            (later->order.follows >> earlier->lane & 1));
}

static bool is_free_to_go(const struct pair *p, uint32_t id)
{
    for (uint32_t earlier = 0; earlier < id; earlier++)
        if (!p->sent[earlier].has_arrived && must_follow(&p->sent[id], &p->sent[earlier]))
            return false;
    return true;
}

/* Transfers one frame, and returns its lane. Fails if a message overtakes one that it must follow. */
static unsigned carry(struct pair *p)
{
    struct frame frame;
    const uint8_t *data;
    size_t len;
    assert_int_equal(session_next(&p->from, &frame), 1);
    int whole = session_receive(&p->to, &frame, &data, &len);
    assert_in_range(whole, 0, 1);

    if (whole) {
        uint32_t id;
        memcpy(&id, data, sizeof id);
        assert_false(p->sent[id].has_arrived);
        assert_true(is_free_to_go(p, id));
        p->sent[id].has_arrived = true;
        p->arrivals[p->arrival_count++] = id;
    }
    return frame_lane(frame.key);
}

/* Transfers everything, compares the order of arrival with the arguments, and deletes the pair. */
#define EXPECT_ARRIVALS(p, ...)                                                                              \
    expect_arrivals(p, (uint32_t[]){__VA_ARGS__}, sizeof((uint32_t[]){__VA_ARGS__}))

static void expect_arrivals(struct pair *p, const uint32_t *expected, size_t bytes)
{
    while (session_has_next(&p->from))
        carry(p);
    assert_int_equal(p->arrival_count, bytes / sizeof *expected);
    assert_memory_equal(p->arrivals, expected, bytes);
    pair_delete(p);
}

static void messages_to_one_receiver_keep_their_order_in_both_directions(void **)
{
    struct pair *p = pair_new();
    queue(p, 1, by_sender(7), LARGE);
    queue(p, 1, by_sender(7), SMALL);
    queue(p, 2, by_receiver(7, 1u << 1), SMALL);
    queue(p, 2, by_receiver(7, NET_ALL_LANES), LARGE);
    queue(p, 1, by_sender(7), SMALL);
    EXPECT_ARRIVALS(p, 0, 1, 2, 3, 4);
}

static void a_message_does_not_wait_for_large_ones_to_other_receivers(void **)
{
    struct pair *p = pair_new();
    queue(p, 1, by_sender(8), LARGE);
    queue(p, 2, by_receiver(9, NET_ALL_LANES), LARGE);
    queue(p, 3, by_receiver(7, NET_ALL_LANES), SMALL);
    queue(p, 4, by_sender(7), SMALL);
    EXPECT_ARRIVALS(p, 2, 3, 0, 1);
}

static void a_message_does_not_wait_for_the_rest_of_a_lane(void **)
{
    struct pair *p = pair_new();
    queue(p, 1, by_sender(7), SMALL);
    queue(p, 1, by_sender(8), LARGE);
    queue(p, 2, by_sender(7), SMALL);
    queue(p, 3, by_receiver(7, NET_ALL_LANES), SMALL);
    queue(p, 1, by_sender(7), SMALL);
    EXPECT_ARRIVALS(p, 0, 2, 3, 1, 4);
}

static void other_senders_do_not_wait_for_a_large_message_to_their_receiver(void **)
{
    struct pair *p = pair_new();
    queue(p, 1, by_sender(7), LARGE);
    queue(p, 2, by_sender(7), SMALL);
    queue(p, 3, by_receiver(7, 1u << 2), SMALL);
    EXPECT_ARRIVALS(p, 1, 2, 0);
}

static void a_session_may_end_while_a_message_waits(void **)
{
    struct pair *p = pair_new();
    queue(p, 1, by_sender(7), LARGE);
    queue(p, 2, by_receiver(7, NET_ALL_LANES), SMALL);
    for (int i = 0; i < 3; i++)
        assert_int_equal(carry(p), 1);
    pair_delete(p); /* the leak checker fails unless the struct order_wait is freed */
}

static uint32_t random_below(uint64_t *seed, uint32_t limit)
{
    *seed = *seed * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)((*seed >> 32) * limit >> 32);
}

static void queue_random(struct pair *p, uint64_t *seed, unsigned receivers)
{
    uint16_t follows =
        random_below(seed, 2) ? NET_ALL_LANES : (uint16_t)(1u << random_below(seed, FRAME_LANES));
    unsigned receiver = random_below(seed, receivers);
    struct net_order order = random_below(seed, 2) ? by_sender(receiver) : by_receiver(receiver, follows);
    while (random_below(seed, 4) == 0)
        order.receivers |= UINT64_C(1) << random_below(seed, receivers);

    size_t len = random_below(seed, 20) ? SMALL : 3 * FRAME_MAX_PAYLOAD;
    queue(p, random_below(seed, FRAME_LANES), order, len);
}

/* For each lane whose first message need not wait, counts the frames of other lanes that are sent before it.
 * Such a lane must get its turn within one round. */
static void carry_fairly(struct pair *p, unsigned passed[FRAME_LANES])
{
    bool is_seen[FRAME_LANES] = {};
    for (uint32_t id = 0; id < p->sent_count; id++) {
        unsigned lane = p->sent[id].lane;
        if (p->sent[id].has_arrived || is_seen[lane])
            continue;

        is_seen[lane] = true;
        passed[lane] += is_free_to_go(p, id);
        assert_true(passed[lane] <= FRAME_LANES);
    }
    passed[carry(p)] = 0;
}

static void random_messages_all_arrive_in_order_and_never_wait_needlessly(void **)
{
    uint64_t seed = test_seed(1);
    for (int round = 0; round < 60; round++) {
        struct pair *p = pair_new();
        unsigned receivers = 1 + random_below(&seed, NET_RECEIVERS), passed[FRAME_LANES] = {};
        unsigned queue_percent = 40 + random_below(&seed, 55);

        /* In every other round, the lanes' numbers wrap around. */
        struct order *o = &p->from.order;
        for (unsigned lane = 0; round % 2 && lane < FRAME_LANES; lane++) {
            o->added[lane] = o->finished[lane] = UINT32_MAX - random_below(&seed, 20);
            for (unsigned i = 0; i < NET_RECEIVERS; i++)
                o->by_sender.last[i][lane] = o->by_receiver.last[i][lane] = o->finished[lane];
        }

        while (p->arrival_count < MAX_MESSAGES) {
            bool is_idle = p->arrival_count == p->sent_count;
            if (p->sent_count < MAX_MESSAGES && (is_idle || random_below(&seed, 100) < queue_percent))
                queue_random(p, &seed, receivers);
            else
                carry_fairly(p, passed);
        }

        assert_int_equal(session_acknowledged(&p->from, session_ack(&p->to)), 0);
        assert_int_equal(p->from.pending, 0);
        pair_delete(p);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(messages_to_one_receiver_keep_their_order_in_both_directions),
        cmocka_unit_test(a_message_does_not_wait_for_large_ones_to_other_receivers),
        cmocka_unit_test(a_message_does_not_wait_for_the_rest_of_a_lane),
        cmocka_unit_test(other_senders_do_not_wait_for_a_large_message_to_their_receiver),
        cmocka_unit_test(a_session_may_end_while_a_message_waits),
        cmocka_unit_test(random_messages_all_arrive_in_order_and_never_wait_needlessly),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
