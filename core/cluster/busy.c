#include "cluster/busy.h"

#include "term/term.h"

#define SLOW_MESSAGE_MS 500u
#define TICK_MS         16u /* the unit of pace.slow_ticks */
#define LATEST_MS       ((UINT64_C(1) << 39) - 1)

static_assert(BUSY_SLOW_MS % TICK_MS == 0 && BUSY_SLOW_MS / TICK_MS <= UINT8_MAX);

/* A sender that is pausing counts as stuck only after it has taken no message from its own mailbox for
 * BUSY_STUCK_MS plus RELEASE_MS. So if the sender is pausing for a receiver that hangs, that receiver counts
 * as stuck first, and the pause ends before the sender counts as stuck too. */
#define RELEASE_MS 1000u

/* The low bits of slot.verdict contain one of these values. The higher bits contain the value of slot.taken
 * at which that verdict expires. */
enum verdict { KEEPS_UP, SLOW, BLOCKED, STUCK, VERDICTS };

/* `slow_ms` is how long a receiver has been slow so far. Returns the new value of `slow_ms` after a further
 * `ms` milliseconds, in which the receiver took `count` messages. */
static uint64_t add_period(uint64_t slow_ms, uint64_t count, uint64_t ms)
{
    uint64_t allowed_ms = count * SLOW_MESSAGE_MS;
    if (ms <= allowed_ms)
        return slow_ms > allowed_ms ? slow_ms - allowed_ms : 0;
    return slow_ms + ms < BUSY_SLOW_MS ? slow_ms + ms : BUSY_SLOW_MS;
}

/* Updates slot.pace, and returns the current verdict. Only senders call this function, and only for a mailbox
 * that is more than half full, so a receiver never has to read the clock for a message. relaxed: if two
 * threads record the same progress at once, it does not matter whose store wins. */
static enum verdict observe(struct slot *s, uint64_t now_ms)
{
    struct pace pace = atomic_load_explicit(&s->pace, memory_order_relaxed);
    uint16_t taken = (uint16_t)table_taken(s);
    uint64_t idle_ms = pace.is_known && now_ms > pace.moved_ms ? now_ms - pace.moved_ms : 0;
    uint64_t slow_ms = (uint64_t)pace.slow_ticks * TICK_MS;

    if (taken != pace.taken || !pace.is_known) {
        slow_ms = add_period(slow_ms, (uint16_t)(taken - pace.taken), idle_ms);
        idle_ms = 0;
        pace = (struct pace){true, taken, now_ms & LATEST_MS, (uint8_t)(slow_ms / TICK_MS)};
        atomic_store_explicit(&s->pace, pace, memory_order_relaxed);
    }

    uint32_t awaited = table_awaited(s);
    if (idle_ms >= BUSY_STUCK_MS + (awaited & AWAITED_IN_PAUSE ? RELEASE_MS : 0))
        return STUCK;
    if (idle_ms >= BUSY_SLOW_MS && (awaited & AWAITED_IN_CALL))
        return BLOCKED;
    return slow_ms + idle_ms >= BUSY_SLOW_MS ? SLOW : KEEPS_UP;
}

/* Returns the worse of the current verdict and the verdict saved in the slot. `length` is the number of
 * messages in the mailbox. A saved verdict applies until the receiver has taken as many messages as were
 * waiting when the verdict was saved, or MAILBOX_LONG_MESSAGES messages if that is fewer. relaxed: as in
 * observe. */
static enum verdict judge(struct slot *s, uint64_t now_ms, uint32_t length)
{
    uint32_t saved = atomic_load_explicit(&s->verdict, memory_order_relaxed), taken = table_taken(s);
    uint32_t left = (saved - taken * VERDICTS) / VERDICTS;
    enum verdict lasting = left > 0 && left <= MAILBOX_LONG_MESSAGES ? saved % VERDICTS : KEEPS_UP;

    enum verdict current = observe(s, now_ms);
    if (current > lasting) {
        uint32_t count = length < MAILBOX_LONG_MESSAGES ? length : MAILBOX_LONG_MESSAGES;
        /* If the receiver is stuck in its own work rather than in a pause, the verdict expires once the
         * receiver has taken two messages, so that senders soon pause for the receiver again. One message
         * would not prove a recovery: any process takes a message when its long turn ends, and may then hang
         * while handling that message. */
        if (current == STUCK && !(table_awaited(s) & AWAITED_IN_PAUSE))
            count = 2;
        atomic_store_explicit(&s->verdict, (taken + count) * VERDICTS + current, memory_order_relaxed);
    }
    return current > lasting ? current : lasting;
}

static bool exceeds(uint64_t load, uint64_t limit, uint64_t numerator, uint64_t denominator)
{
    return load / LOAD_MESSAGE > limit / LOAD_MESSAGE * numerator / denominator ||
           (load & LOAD_BYTES) > (limit & LOAD_BYTES) * numerator / denominator;
}

/* Decides whether senders should pause, assuming that the receiver keeps up. The decision then depends only
 * on the queue's load and limit. */
static struct busy by_load(uint64_t load, uint64_t limit)
{
    if (!table_is_long(load) || !exceeds(load, limit, 1, 2))
        return (struct busy){};
    return (struct busy){.length = (uint32_t)(load / LOAD_MESSAGE),
                         .is_nearly_full = exceeds(load, limit, 3, 4)};
}

struct busy busy_examine(struct rt *rt, struct pid to, uint32_t name_id)
{
    uint64_t load, limit;
    struct slot *s = table_find(&rt->table, to);
    if (!s && name_id) {
        /* A vacant name never counts as stuck, although no process takes its messages. The vacancy has a time
         * limit, so senders cannot pause for it indefinitely. */
        if (names_read_vacancy(&rt->names, name_id, &load, &limit, &to))
            return by_load(load, limit);
        s = table_find(&rt->table, to);
    }
    if (!s)
        return (struct busy){};

    limit = atomic_load_explicit(&s->limit, memory_order_relaxed);
    load = table_load(s);
    struct busy busy = by_load(load, limit);
    if (busy.length == 0)
        return busy;

    /* Senders pause for a slow receiver only if its mailbox is nearly full. If the mailbox is limited to
     * MAILBOX_LONG_MESSAGES messages or fewer, senders never pause for a slow receiver, because a user sets
     * such a limit in order to have messages dropped. */
    bool protects_slow_receiver = busy.is_nearly_full && limit / LOAD_MESSAGE > MAILBOX_LONG_MESSAGES;
    enum verdict verdict = judge(s, env_now_ms(rt->env), busy.length);
    if (verdict == STUCK || (verdict != KEEPS_UP && !protects_slow_receiver))
        return (struct busy){};

    bool fits_any_message = (load & LOAD_BYTES) + TERM_MAX_BYTES <= (limit & LOAD_BYTES);
    busy.is_blocked = verdict == BLOCKED && fits_any_message && !exceeds(load, limit, 15, 16);
    busy.receiver = to;
    return busy;
}
