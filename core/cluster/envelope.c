#include "cluster/envelope.h"

#include <string.h>
#include "base/assert.h"
#include "base/err.h"
#include "net/frame.h"
#include "net/wire.h"
#include "proc/names.h"

/* The first byte of an encoded pid, which says where the process runs. A pid contains the name that its host
 * had when the process was created (proc/pid.h). SENDER and RECEIVER stand for the current names of the
 * session's two hosts. FIRST_NAME stands for the name that a host had before it got a node id. */
enum whose {
    WHOSE_NONE = 0,
    WHOSE_SENDER = 1,
    WHOSE_SENDER_FIRST_NAME = 2,
    WHOSE_RECEIVER = 3,
    WHOSE_RECEIVER_FIRST_NAME = 4,
    WHOSE_TEXT = 5, /* a u16 length, then the pid as a string */
    WHOSE_NAME = 6, /* a u8 length, then a name registered on the receiving node */
};

static_assert(sizeof(struct msg) <= NET_HEADROOM,
              "a message header must fit in front of the received payload");

#define HEADER_BYTES 13u /* kind, flags, code, ref */
/* The flag that announces a trace context. It exists only on the wire; in a local message, the same bit is
 * MSG_RESERVED. */
#define HAS_TRACE 2u
/* A signal or a reply is never resent, so it must not be dropped. If its payload has at most this many bytes
 * and cannot be allocated, the host aborts. */
#define SMALL_PAYLOAD 256u

/* --- order --- */

/* All messages to names share this bit of net_order.receivers, because only the other node knows which
 * process owns a name. */
#define NAMED_RECEIVER (UINT64_C(1) << (NET_RECEIVERS - 1))

static uint64_t key_of(struct pid p)
{
    uint64_t key = ((uint64_t)p.slot << 32 | p.gen) * 0x9e3779b97f4a7c15ull;
    key ^= key >> 32;
    return key ? key : 1;
}

/* Returns the bit that stands for `p` in net_order.receivers. The result is never NAMED_RECEIVER. Processes
 * in neighbouring slots get different bits. */
static uint64_t receiver_bit(struct pid p)
{
    return UINT64_C(1) << p.slot % (NET_RECEIVERS - 1);
}

uint64_t envelope_key(const struct msg *msg)
{
    /* The transport keeps the order of messages that have the same key. The key is normally derived from the
     * sender. For a message to an address, the key is derived from the receiver, because a router may forward
     * that message on behalf of the original sender. */
    return key_of(msg_is_addressed(msg) || pid_is_none(msg->from) ? msg->to : msg->from);
}

struct net_order envelope_order(const struct msg *msg, bool is_named)
{
    /* A message to a name does not wait for earlier messages to addresses (MSG_ADDRESSED). This node does not
     * know which process owns the name, so keeping the two kinds in order would mean waiting for the messages
     * to every address. */
    if (is_named)
        return (struct net_order){.receivers = NAMED_RECEIVER};

    /* A call to an address waits for its caller's earlier messages to the same process, or to any name. */
    if (msg_is_addressed(msg) && msg->kind == MSG_CALL)
        return (struct net_order){.receivers = receiver_bit(msg->to) | NAMED_RECEIVER,
                                  .follows = (uint16_t)(1u << frame_lane(key_of(msg->from))),
                                  .is_by_receiver = true};

    /* The `from` of a cast to an address is a router, not the original sender. The original sender is thus
     * unknown, and so is the lane that holds its earlier messages. The cast therefore waits for earlier
     * messages to the same process in every lane. */
    return (struct net_order){.receivers = receiver_bit(msg->to),
                              .follows = NET_ALL_LANES,
                              .is_by_receiver = msg_is_addressed(msg)};
}

struct net_order envelope_broadcast_order(const struct pid *members, uint32_t count)
{
    struct net_order order = {.follows = NET_ALL_LANES};
    for (uint32_t i = 0; i < count; i++)
        order.receivers |= receiver_bit(members[i]);
    return order;
}

static bool has_deadline_field(uint32_t kind, uint32_t flags)
{
    return kind == MSG_CALL && (flags & MSG_ADDRESSED);
}

/* --- encode --- */

static uint32_t current_name_of(const struct envelope_ends *ends, uint32_t host)
{
    return atomic_load_explicit(&nodes_get(ends->nodes, host)->named, memory_order_relaxed);
}

static enum whose whose_is(const struct envelope_ends *ends, uint32_t node)
{
    if (node == 0)
        return WHOSE_SENDER_FIRST_NAME;
    if (node == ends->peer)
        return WHOSE_RECEIVER_FIRST_NAME;
    if (node == current_name_of(ends, 0))
        return WHOSE_SENDER;
    return node == current_name_of(ends, ends->peer) ? WHOSE_RECEIVER : WHOSE_TEXT;
}

static int put_pid(struct buf *out, const struct envelope_ends *ends, struct pid pid)
{
    if (pid_is_none(pid))
        return buf_append_u8(out, WHOSE_NONE);

    enum whose whose = whose_is(ends, pid.node);
    int err = buf_append_u8(out, (uint8_t)whose);
    if (whose == WHOSE_TEXT) {
        char text[PID_TEXT_MAX];
        size_t len = pid_format(ends->nodes, pid, text);
        err = err ? err : buf_append_u16(out, (uint16_t)len);
        return err ? err : buf_append(out, text, len);
    }
    return err ? err : buf_append_u64(out, (uint64_t)pid.slot << 32 | pid.gen);
}

static int put_name(struct buf *out, const char *name, size_t len)
{
    if (len == 0 || len > NAME_BYTES_MAX)
        return ERR_TOOLARGE;

    int err = buf_append_u8(out, WHOSE_NAME);
    err = err ? err : buf_append_u8(out, (uint8_t)len);
    return err ? err : buf_append(out, name, len);
}

static int put_deadline(struct buf *out, struct deadline deadline)
{
    int err = buf_append_u32(out, deadline.remaining_ms);
    err = err ? err : buf_append_u32(out, deadline.patience_ms);
    return err ? err : buf_append_u32(out, deadline.age_ms);
}

static int put_trace(struct buf *out, const struct trace *trace)
{
    int err = buf_append_u64(out, trace->id[0]);
    err = err ? err : buf_append_u64(out, trace->id[1]);
    err = err ? err : buf_append_u64(out, trace->span_id);
    err = err ? err : buf_append_u8(out, trace->flags);
    err = err ? err : buf_append_u16(out, trace->state_len);
    return err ? err : buf_append(out, trace->state, trace->state_len);
}

int envelope_encode_head(struct buf *out, const struct envelope_ends *ends, const struct msg *msg,
                         const char *name, size_t name_len, uint64_t now_ms)
{
    ASSERT(!(msg->flags & MSG_HOST));
    int err = buf_reserve(out, HEADER_BYTES + 32);

    uint32_t kind = msg->kind, flags = msg->flags & (MSG_FAILED | MSG_ADDRESSED);
    flags |= msg->trace ? HAS_TRACE : 0;
    err = err ? err : buf_append_u32(out, kind << 24 | flags << 16 | msg->code);
    err = err ? err : buf_append_u64(out, msg->ref);

    if (!err && has_deadline_field(kind, flags))
        err = put_deadline(out, deadline_get(msg, now_ms));
    if (!err && msg->trace)
        err = put_trace(out, msg->trace);

    err = err ? err : put_pid(out, ends, msg->from);
    if (!err)
        err = name ? put_name(out, name, name_len) : put_pid(out, ends, msg->to);
    return err;
}

int envelope_encode(struct buf *out, const struct envelope_ends *ends, const struct msg *msg,
                    const char *name, size_t name_len, uint64_t now_ms)
{
    int err = envelope_encode_head(out, ends, msg, name, name_len, now_ms);
    return err ? err : buf_append(out, msg->data, msg->len);
}

/* --- decode --- */

static int get_text_pid(struct wire *w, const struct envelope_ends *ends, struct pid *pid)
{
    size_t len = wire_u16(w);
    const uint8_t *text = wire_bytes(w, len);
    return text ? pid_parse(ends->nodes, (const char *)text, len, pid) : ERR_FORMAT;
}

/* `whose` is relative to the sending node: WHOSE_SENDER is the peer, and WHOSE_RECEIVER is this host. */
static int get_pid(struct wire *w, const struct envelope_ends *ends, uint8_t whose, struct pid *pid)
{
    *pid = PID_NONE;
    if (whose == WHOSE_NONE)
        return 0;
    if (whose == WHOSE_TEXT)
        return get_text_pid(w, ends, pid);

    pid->slot = wire_u32(w);
    pid->gen = wire_u32(w);
    if (whose > WHOSE_RECEIVER_FIRST_NAME || w->bad || pid->slot == 0)
        return ERR_FORMAT;

    if (whose == WHOSE_SENDER)
        pid->node = current_name_of(ends, ends->peer);
    else if (whose == WHOSE_SENDER_FIRST_NAME)
        pid->node = ends->peer;
    else if (whose == WHOSE_RECEIVER)
        pid->node = current_name_of(ends, 0);
    return 0;
}

static int get_to(struct wire *w, const struct envelope_ends *ends, uint8_t kind, struct envelope *out,
                  struct pid *to)
{
    uint8_t whose = wire_u8(w);
    out->name = NULL;
    out->name_len = 0;

    if (whose != WHOSE_NAME)
        return whose == WHOSE_NONE && kind != MSG_SPAWN ? ERR_FORMAT : get_pid(w, ends, whose, to);

    *to = PID_NONE;
    out->name_len = wire_u8(w);
    out->name = out->name_len ? (const char *)wire_bytes(w, out->name_len) : NULL;
    return out->name ? 0 : ERR_FORMAT;
}

/* True if another node may send this kind of message. Some kinds require a payload. TASK is forbidden because
 * it contains a pointer, and NODE_LOST because only this host decides that a node is lost. */
static bool is_allowed(uint8_t kind, bool has_payload)
{
    switch (kind) {
    case MSG_SEND:
    case MSG_CAST:
    case MSG_CALL:
    case MSG_INFO:
    case MSG_STOP:
    case MSG_REPLY:
    case MSG_DOWN:
    case MSG_EXIT:
    case MSG_SPAWN:
    case MSG_PARENT_EXIT:
    case MSG_CHILD_EXIT:
        return has_payload;
    case MSG_REQUEST:
    case MSG_NOTICE:
    case MSG_KILL:
    case MSG_LINK:
    case MSG_UNLINK:
    case MSG_MONITOR:
    case MSG_DEMONITOR:
    case MSG_CALL_ENDED:
    case MSG_GET_INFO:
        return true;
    default:
        return false;
    }
}

/* True if the receiver must know the sender, either to reply or to record a link or monitor. */
static bool needs_sender(uint8_t kind)
{
    return kind == MSG_CALL || kind == MSG_REQUEST || kind == MSG_GET_INFO || kind == MSG_LINK ||
           kind == MSG_MONITOR;
}

/* Validates the payload, and creates out->msg from it. See envelope_decode for `block` and the errors. */
static int create_message(struct envelope *out, uint8_t kind, const struct wire *payload, struct buf *block)
{
    if (!is_allowed(kind, payload->left > 0))
        return ERR_FORMAT;

    int err = payload->left ? term_check(payload->at, payload->left, 0) : 0;
    if (err && err != ERR_TOODEEP && err != ERR_TOOLARGE)
        return err;

    out->payload = payload->at;
    out->payload_len = payload->left;
    /* The payload is too deep or too large. That is not a protocol violation, because a valid value can
     * exceed the limits once it is wrapped in an error or a record. The caller gets a message without a
     * payload, so that it can report the failure. */
    if (err) {
        out->msg = msg_new_must((enum msg_kind)kind, NULL, 0);
        return err;
    }

    if (block) {
        out->msg = msg_new_within((enum msg_kind)kind, block, payload->at, payload->left);
        return 0;
    }

    bool must_not_fail = kind > MSG_CALL && payload->left <= SMALL_PAYLOAD;
    out->msg = must_not_fail ? msg_new_must((enum msg_kind)kind, NULL, payload->left)
                             : msg_new((enum msg_kind)kind, payload->left);
    if (!out->msg) {
        /* The caller gets a message without a payload, so that it can report the failure. */
        out->msg = msg_new_must((enum msg_kind)kind, NULL, 0);
        return ERR_NOMEM;
    }

    if (payload->left)
        memcpy(out->msg->bytes, payload->at, payload->left);
    return 0;
}

struct wire_trace {
    uint64_t id[2];
    uint64_t span_id;
    uint8_t flags;
    uint16_t state_len;
    const uint8_t *state;
};

static void get_trace(struct wire *w, struct wire_trace *out)
{
    out->id[0] = wire_u64(w);
    out->id[1] = wire_u64(w);
    out->span_id = wire_u64(w);
    out->flags = wire_u8(w);
    out->state_len = wire_u16(w);
    out->state = wire_bytes(w, out->state_len);
    if (out->state_len > TRACESTATE_MAX)
        w->bad = true;
}

int envelope_decode(const struct envelope_ends *ends, const uint8_t *data, size_t len, struct buf *block,
                    struct envelope *out)
{
    struct wire w = {.at = data, .left = len};
    struct pid from, to;
    uint8_t kind = wire_u8(&w), flags = wire_u8(&w);
    uint16_t code = wire_u16(&w);
    uint64_t ref = wire_u64(&w);

    out->deadline = (struct deadline){0};
    if (has_deadline_field(kind, flags)) {
        out->deadline.remaining_ms = wire_u32(&w);
        out->deadline.patience_ms = wire_u32(&w);
        out->deadline.age_ms = wire_u32(&w);
    }

    struct wire_trace trace = {.span_id = 0};
    if (flags & HAS_TRACE)
        get_trace(&w, &trace);

    uint8_t whose = wire_u8(&w);
    out->msg = NULL;
    if (w.bad)
        return ERR_FORMAT;

    int err = get_pid(&w, ends, whose, &from);
    err = err ? err : get_to(&w, ends, kind, out, &to);
    if (!err && needs_sender(kind) && pid_is_none(from))
        err = ERR_FORMAT;

    err = err ? err : create_message(out, kind, &w, block);
    if (!out->msg)
        return err;

    if (flags & HAS_TRACE)
        out->msg->trace =
            trace_new(trace.id, trace.span_id, trace.flags, (const char *)trace.state, trace.state_len);
    out->msg->flags = (uint8_t)((flags & (MSG_FAILED | MSG_ADDRESSED)) | MSG_WIRE);
    out->msg->code = code;
    out->msg->ref = ref;
    out->msg->from = from;
    out->msg->to = to;
    return err;
}
