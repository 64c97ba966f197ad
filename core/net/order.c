#include "net/order.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"

static_assert(FRAME_LANES <= 16, "net_order.follows is too narrow");

/* True if the message with this `number` has been added to `lane`, but is not finished (see order_finish).
 * The comparison is modulo 2^32, because the numbers wrap around. */
static bool is_unfinished(const struct order *o, unsigned lane, uint32_t number)
{
    return o->added[lane] - number < o->added[lane] - o->finished[lane];
}

/* For each lane in `lanes`, finds the newest unfinished message of `kind` that goes to one of `receivers`,
 * and stores that message's number in out->after[lane]. Returns false if no lane has such a message. */
static bool find_earlier(const struct order *o, const struct order_kind *kind, uint64_t receivers,
                         unsigned lanes, struct order_wait *out)
{
    bool is_found = false;
    memcpy(out->after, o->finished, sizeof out->after);

    for (; lanes; lanes &= lanes - 1) {
        unsigned lane = (unsigned)__builtin_ctz(lanes);
        if (o->added[lane] == o->finished[lane])
            continue;

        for (uint64_t rest = receivers; rest; rest &= rest - 1) {
            uint32_t number = kind->last[__builtin_ctzll(rest)][lane];
            bool is_newer = o->added[lane] - number < o->added[lane] - out->after[lane];
            if (is_newer) {
                out->after[lane] = number;
                is_found = true;
            }
        }
    }
    return is_found;
}

int order_add(struct order *o, unsigned lane, const struct net_order *message, struct order_wait **wait)
{
    struct order_kind *own = message->is_by_receiver ? &o->by_receiver : &o->by_sender;
    const struct order_kind *other = message->is_by_receiver ? &o->by_sender : &o->by_receiver;
    uint64_t shared = message->receivers & other->receivers;

    struct order_wait earlier;
    *wait = nullptr;
    if (shared && find_earlier(o, other, shared, message->follows & ~(1u << lane), &earlier)) {
        *wait = mem_alloc(sizeof **wait);
        if (!*wait)
            return ERR_NOMEM;
        **wait = earlier;
    }

    uint32_t number = ++o->added[lane];
    o->unfinished++;
    own->receivers |= message->receivers;
    for (uint64_t rest = message->receivers; rest; rest &= rest - 1)
        own->last[__builtin_ctzll(rest)][lane] = number;
    return 0;
}

void order_finish(struct order *o, unsigned lane)
{
    ASSERT(o->finished[lane] != o->added[lane]);
    o->finished[lane]++;
    if (--o->unfinished == 0)
        o->by_sender.receivers = o->by_receiver.receivers = 0;
}

bool order_must_wait(const struct order *o, const struct order_wait *wait)
{
    for (unsigned lane = 0; lane < FRAME_LANES; lane++)
        if (is_unfinished(o, lane, wait->after[lane]))
            return true;
    return false;
}
