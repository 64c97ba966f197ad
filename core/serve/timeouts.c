#include "serve/timeouts.h"

#define LINGER_MS 2000u /* time allowed for the client to read the last reply and close */
/* While draining, a client may still send a request for this long after its last activity. */
#define GRACE_MS     1000u
#define PAUSE_MS     250u   /* how often a paused connection checks whether the others have made room */
#define HEARTBEAT_MS 15000u /* idle time before a heartbeat on an event stream (HTML standard, 9.2.7) */

uint64_t timeouts_due_ns(const struct connection *c)
{
    const struct serve_options *o = c->options;
    uint64_t since = c->sending ? c->sent_ns : c->active_ns, ms;
    if (c->phase == PHASE_LINGERING)
        ms = is_draining(c) ? GRACE_MS : LINGER_MS;
    else if (is_handshaking(c))
        ms = is_draining(c) ? GRACE_MS : o->message_timeout_ms;
    else if (c->sending)
        ms = o->write_timeout_ms;
    else if (c->sendq.file) /* the file waits for the connection's next turn, not for the client */
        ms = TIME_FOREVER;
    else if (sends_heartbeats(c))
        ms = o->idle_timeout_ms < HEARTBEAT_MS ? o->idle_timeout_ms : HEARTBEAT_MS;
    else if (is_streaming(c) || awaits_handler(c))
        ms = TIME_FOREVER;
    else if (c->body_read)
        ms = o->message_timeout_ms;
    else if (has_pending_calls(c)) /* after EOF, the client may still be waiting or may be gone */
        ms = c->received_eof ? o->idle_timeout_ms : TIME_FOREVER;
    else if (has_partial_message(c))
        ms = o->message_timeout_ms;
    else if (is_draining(c))
        ms = GRACE_MS;
    else
        ms = serves_one_request(c) ? o->message_timeout_ms : o->idle_timeout_ms;

    return ms < (TIME_FOREVER - since) / 1000000u ? since + ms * 1000000u : TIME_FOREVER;
}

static uint64_t shortest_ms(const struct serve_options *o)
{
    uint64_t ms = o->idle_timeout_ms < o->message_timeout_ms ? o->idle_timeout_ms : o->message_timeout_ms;
    return ms < o->write_timeout_ms ? ms : o->write_timeout_ms;
}

void timeouts_arm(struct connection *c)
{
    uint64_t now = thread_of(c)->now_ns, shortest = shortest_ms(c->options), due = timeouts_due_ns(c);
    shortest = c->is_paused && shortest > PAUSE_MS ? PAUSE_MS : shortest;
    uint64_t check_ns = shortest < (TIME_FOREVER - now) / 1000000u ? now + shortest * 1000000u : TIME_FOREVER;
    check_ns = due < check_ns ? due : check_ns;

    if (check_ns != TIME_FOREVER && timer_start(thread_of(c), &c->timer, check_ns))
        enter_phase(c, PHASE_CUT); /* without a timer, the client could stay connected forever */
}

/* True if a lingering connection must stay open while its client reads the output that the kernel holds. The
 * kernel also delivers that output after a close, but discards it if the client then sends anything.
 *
 * Two kinds of client may send more: one that has sent input after its last accepted request, and one whose
 * response has ended during a stop without announcing the close. Any other client is left to the kernel,
 * because a stopping server refuses new clients while it waits. */
static bool must_outlast_output(const struct connection *c)
{
    return c->phase == PHASE_LINGERING && c->may_send_more && count_unsent(c) > 0;
}

bool timeouts_note_write_progress(struct connection *c)
{
    if (!c->sending && !must_outlast_output(c))
        return false;

    size_t unread = count_unsent(c);
    if (unread >= c->unread)
        return false;

    c->unread = unread;
    if (c->sending)
        c->sent_ns = read_clock(c);
    else
        c->active_ns = read_clock(c);
    return true;
}
