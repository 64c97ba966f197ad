#include "proc/message.h"

#include <string.h>
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/assert.h"
#include "base/err.h"
#include "term/build.h"
#include "term/read.h"

static struct msg *init_header(struct msg *m, enum msg_kind kind, size_t len)
{
    msg_init(m, kind, 0);
    m->len = (uint32_t)len;
    return m;
}

struct msg *msg_new(enum msg_kind kind, size_t len)
{
    if (len > UINT32_MAX)
        return NULL;
    struct msg *m = mem_alloc(sizeof *m + len);
    return m ? init_header(m, kind, len) : NULL;
}

struct msg *msg_new_must(enum msg_kind kind, struct blob *blob, size_t len)
{
    ASSERT(!blob || len == 0);
    struct msg *m = init_header(alloc_must(sizeof *m + len), kind, len);
    if (blob)
        msg_set_blob(m, blob);
    return m;
}

struct msg *msg_new_blob(enum msg_kind kind, struct blob *blob)
{
    struct msg *m = msg_new(kind, 0);
    if (m && blob)
        msg_set_blob(m, blob);
    return m;
}

struct msg *msg_new_copy(enum msg_kind kind, const uint8_t *data, size_t len)
{
    struct msg *m = msg_new(kind, len);
    if (m && len)
        memcpy(m->bytes, data, len);
    return m;
}

struct msg *msg_from_build(enum msg_kind kind, struct build *take)
{
    struct msg *m = build_done(take) ? NULL : msg_new_copy(kind, take->buf->data, take->buf->len);
    build_fini(take);
    return m;
}

struct msg *msg_from_build_must(enum msg_kind kind, struct build *take)
{
    ASSERT(build_done(take) == OK);
    struct msg *m = msg_new_must(kind, NULL, take->buf->len);
    memcpy(m->bytes, take->buf->data, m->len);
    build_fini(take);
    return m;
}

struct msg *msg_new_within(enum msg_kind kind, struct buf *block, const uint8_t *data, size_t len)
{
    size_t size;
    ASSERT(data >= block->data + sizeof(struct msg) && data + len <= block->data + block->len);
    struct msg *m = init_header((struct msg *)(void *)buf_detach(block, &size), kind, len);
    m->data = data;
    return m;
}

void msg_set_blob(struct msg *m, struct blob *blob)
{
    ASSERT(!m->blob);
    m->blob = blob_ref(blob);
    m->data = blob->data;
    m->len = blob->len;
}

void msg_free(struct msg *m)
{
    if (!m)
        return;
    blob_unref(m->blob);
    if (m->trace)
        trace_unref(m->trace);
    mem_free(m);
}

struct pid msg_read_pid(const struct nodes *nodes, const struct msg *m)
{
    struct read r;
    struct pid pid;
    read_init(&r, m->data, m->len);
    return read_pid_of(&r, nodes, &pid) ? PID_NONE : pid;
}

struct blob *blob_new(const uint8_t *data, size_t len)
{
    struct blob *b = len <= UINT32_MAX ? mem_alloc(sizeof *b + len) : NULL;
    if (!b)
        return NULL;

    atomic_init(&b->refs, 1);
    b->len = (uint32_t)len;
    b->counted = (struct backlog_entry){0};
    b->broadcast_id = 0;
    if (len)
        memcpy(b->data, data, len);
    return b;
}

struct blob *blob_new_counted(const uint8_t *data, size_t len, struct backlogs *backlogs, uint64_t group)
{
    struct blob *b = blob_new(data, len);
    if (!b)
        return NULL;

    b->counted = backlog_add_payload(backlogs, group, b->len);
    if (!b->counted.backlog) {
        mem_free(b);
        return NULL;
    }

    backlog_add_ref(b->counted);
    return b;
}

struct blob *blob_ref(struct blob *b)
{
    atomic_fetch_add_explicit(&b->refs, 1, memory_order_relaxed);
    if (b->counted.backlog)
        backlog_add_ref(b->counted);
    return b;
}

/* Not inlined, so that msg_free stays short for the usual message, which has no blob. */
static __attribute__((noinline)) void release_blob(struct blob *b)
{
    if (b->counted.backlog)
        backlog_remove_ref(b->counted);

    /* acq_rel: all reads by other owners happen before the last owner frees the blob. */
    if (atomic_fetch_sub_explicit(&b->refs, 1, memory_order_acq_rel) != 1)
        return;

    if (b->counted.backlog)
        backlog_remove_payload(b->counted);
    mem_free(b);
}

void blob_unref(struct blob *b)
{
    if (b)
        release_blob(b);
}

struct blob *blob_from_build(struct build *take)
{
    struct blob *blob = build_done(take) ? NULL : blob_new(take->buf->data, take->buf->len);
    build_fini(take);
    return blob;
}

struct blob *blob_new_string(const char *s)
{
    struct build b = BUILD_EMPTY;
    build_cstring(&b, s);
    return blob_from_build(&b);
}

bool reason_is(const uint8_t *reason, size_t len, const char *text)
{
    struct read r;
    const char *s;
    size_t n;
    read_init(&r, reason, len);
    return read_string(&r, &s, &n) == OK && ascii_equals(s, n, text);
}
