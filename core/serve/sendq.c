#include "serve/sendq.h"

#include <unistd.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"

struct part {
    struct list in_queue;
    enum { PART_PRIVATE, PART_SHARED, PART_FILE } kind;
    union {
        struct buf own;
        struct chunk *chunk;
        struct sendq_file file;
    };
};

static struct part *part_of(struct list *node)
{
    return list_entry(node, struct part, in_queue);
}

static struct iovec bytes_of(const struct part *p)
{
    if (p->kind == PART_FILE)
        return (struct iovec){};
    if (p->kind == PART_SHARED)
        return (struct iovec){(void *)(uintptr_t)p->chunk->bytes, p->chunk->len};
    return (struct iovec){p->own.data, p->own.len};
}

static size_t part_len(const struct part *p)
{
    return bytes_of(p).iov_len;
}

/* The memory of a part that no other queue shares. */
static size_t private_size(const struct part *p)
{
    return (p->kind == PART_SHARED ? 0 : part_len(p)) + SENDQ_PART_OVERHEAD;
}

/* Accounts for memory that only this queue uses. */
static void count_private(struct sendq *q, size_t bytes)
{
    q->memory += bytes;
    /* relaxed: the sum publishes no other data. */
    atomic_fetch_add_explicit(&q->options->unsent, bytes, memory_order_relaxed);
}

static void delete_part(struct sendq *q, struct part *p)
{
    q->memory -= part_len(p) + SENDQ_PART_OVERHEAD;
    atomic_fetch_sub_explicit(&q->options->unsent, private_size(p), memory_order_relaxed);

    list_remove(&p->in_queue);
    if (p->kind == PART_SHARED) {
        chunk_unref(&q->options->chunks, p->chunk);
    } else if (p->kind == PART_FILE) {
        close(p->file.fd);
        q->file = NULL;
    } else {
        buf_fini(&p->own);
    }
    mem_free(p);
}

void sendq_init(struct sendq *q, struct serve_options *options)
{
    *q = (struct sendq){.options = options};
    list_init(&q->pinned);
    list_init(&q->waiting);
}

void sendq_fini(struct sendq *q)
{
    sendq_release_pinned(q);
    sendq_drop_waiting(q);
    buf_fini(&q->older_marks);
    ASSERT(sendq_is_empty(q));
}

/* --- adding --- */

void sendq_mark_push(struct sendq *q, size_t from, size_t to)
{
    if (to < from + SENDQ_SHARED_BYTES)
        return;

    ASSERT(from >= q->newest_mark.to);
    if (q->newest_mark.to > 0) /* without its mark, a push is stored in a private part */
        (void)buf_append(&q->older_marks, &q->newest_mark, sizeof q->newest_mark);
    q->newest_mark = (struct sendq_range){from, to};
}

/* Appends a part with these contents. On failure, the caller still owns them. */
static int push_part(struct sendq *q, struct part contents)
{
    struct part *p = mem_alloc(sizeof *p);
    if (!p)
        return ERR_NOMEM;

    *p = contents;
    list_push_back(&q->waiting, &p->in_queue);
    q->waiting_count++;
    q->waiting_bytes += part_len(p);

    q->memory += p->kind == PART_SHARED ? part_len(p) : 0;
    count_private(q, private_size(p));
    return OK;
}

/* Takes the reference to the chunk, which is NULL if memory has run out. A chunk that is partly sent is stored
 * whole, because each socket accepts a different amount of it. */
static int add_shared(struct sendq *q, struct chunk *chunk, size_t sent)
{
    if (!chunk)
        return ERR_NOMEM;

    int err = push_part(q, (struct part){.kind = PART_SHARED, .chunk = chunk});
    if (err)
        chunk_unref(&q->options->chunks, chunk);
    else if (sent > 0)
        sendq_consume(q, sent);
    return err;
}

static int add_private(struct sendq *q, const uint8_t *bytes, size_t len)
{
    bool extends_last = !list_empty(&q->waiting) && part_of(q->waiting.prev)->kind == PART_PRIVATE;
    int err = extends_last ? OK : push_part(q, (struct part){.kind = PART_PRIVATE});
    err = err ? err : buf_append(&part_of(q->waiting.prev)->own, bytes, len);
    if (err)
        return err;

    q->waiting_bytes += len;
    count_private(q, len);
    return OK;
}

/* Adds the unsent bytes between `*at` and the end of a push, and advances `*at` past them. */
static int add_through_push(struct sendq *q, const struct buf *out, size_t *at, struct sendq_range push)
{
    if (push.to <= *at)
        return OK;

    int err = *at < push.from ? add_private(q, out->data + *at, push.from - *at) : OK;
    if (!err) {
        struct chunk *chunk = chunk_share(&q->options->chunks, out->data + push.from, push.to - push.from);
        err = add_shared(q, chunk, *at > push.from ? *at - push.from : 0);
    }
    *at = push.to;
    return err;
}

static int add_unsent(struct sendq *q, struct buf *out, size_t sent)
{
    /* A large reply is not copied: its buffer becomes the part. */
    if (sendq_is_empty(q) && q->newest_mark.to == 0) {
        if (push_part(q, (struct part){.kind = PART_PRIVATE, .own = *out}))
            return ERR_NOMEM;
        buf_init(out);
        sendq_consume(q, sent);
        return OK;
    }

    const struct sendq_range *older = (const void *)q->older_marks.data;
    size_t at = sent;
    int err = OK;
    for (size_t i = 0; !err && i < q->older_marks.len / sizeof *older; i++)
        err = add_through_push(q, out, &at, older[i]);
    err = err ? err : add_through_push(q, out, &at, q->newest_mark);

    return err || at == out->len ? err : add_private(q, out->data + at, out->len - at);
}

int sendq_add(struct sendq *q, struct buf *out, size_t sent)
{
    ASSERT(sent == 0 || sendq_is_empty(q));
    int err = sent < out->len ? add_unsent(q, out, sent) : OK;

    buf_fini(out);
    if (q->newest_mark.to > 0) {
        q->newest_mark.to = 0;
        buf_fini(&q->older_marks);
    }
    return err;
}

int sendq_add_tail(struct sendq *q, struct msg **take, const char *bytes, size_t len, size_t sent)
{
    ASSERT(sent == 0 || sendq_is_empty(q));
    if (sent == len)
        return OK;
    return add_shared(q, chunk_share_within(&q->options->chunks, take, (const uint8_t *)bytes, len), sent);
}

int sendq_add_file(struct sendq *q, struct sendq_file file)
{
    ASSERT(!q->file && file.at < file.end);
    int err = push_part(q, (struct part){.kind = PART_FILE, .file = file});
    if (err)
        close(file.fd);
    else
        q->file = part_of(q->waiting.prev);
    return err;
}

/* --- sending --- */

const struct sendq_file *sendq_next_file(const struct sendq *q)
{
    return q->file && q->waiting.next == &q->file->in_queue ? &q->file->file : NULL;
}

/* Removes `len` bytes from the start of the file's range, and closes the file if the range is then empty. */
static void advance_file(struct sendq *q, size_t len)
{
    struct sendq_file *file = &q->file->file;
    ASSERT(len <= file->end - file->at);
    file->at += len;
    if (file->at < file->end)
        return;

    q->waiting_count--;
    delete_part(q, q->file);
}

void sendq_consume_file(struct sendq *q, size_t len)
{
    ASSERT(sendq_next_file(q));
    advance_file(q, len);
}

int sendq_add_piece(struct sendq *q, struct buf *take)
{
    ASSERT(sendq_next_file(q));
    if (push_part(q, (struct part){.kind = PART_PRIVATE, .own = *take}))
        return ERR_NOMEM;

    struct list *piece = q->waiting.prev;
    list_remove(piece);
    list_push_front(&q->waiting, piece);

    advance_file(q, take->len);
    buf_init(take);
    return OK;
}

size_t sendq_list_waiting(const struct sendq *q, struct iovec *out)
{
    size_t skipped = q->offset, count = 0;
    for (struct list *it = q->waiting.next; it != &q->waiting && part_of(it) != q->file; it = it->next) {
        struct iovec bytes = bytes_of(part_of(it));
        out[count++] = (struct iovec){(uint8_t *)bytes.iov_base + skipped, bytes.iov_len - skipped};
        skipped = 0;
    }
    return count;
}

void sendq_consume(struct sendq *q, size_t len)
{
    ASSERT(len <= q->waiting_bytes);
    q->waiting_bytes -= len;
    q->offset += len;

    list_each_safe(&q->waiting, it)
    {
        struct part *p = part_of(it);
        if (p == q->file || q->offset < part_len(p))
            return;

        q->offset -= part_len(p);
        q->waiting_count--;
        delete_part(q, p);
    }
}

void sendq_drop_waiting(struct sendq *q)
{
    list_each_safe(&q->waiting, it) delete_part(q, part_of(it));
    q->waiting_count = q->waiting_bytes = q->offset = 0;
}

void sendq_pin(struct sendq *q)
{
    while (!list_empty(&q->waiting) && !sendq_next_file(q)) {
        struct list *first = list_pop_front(&q->waiting);
        list_push_back(&q->pinned, first);
        q->waiting_count--;
        q->waiting_bytes -= part_len(part_of(first)) - q->offset;
        q->offset = 0;
    }
}

void sendq_release_pinned(struct sendq *q)
{
    list_each_safe(&q->pinned, it) delete_part(q, part_of(it));
}

bool sendq_exceeds_share(const struct sendq *q)
{
    const struct serve_options *o = q->options;
    uint64_t used = atomic_load_explicit(&o->unsent, memory_order_relaxed) +
                    atomic_load_explicit(&o->chunks.memory, memory_order_relaxed);
    return !sendq_is_empty(q) && used + q->memory > o->max_unsent_total_bytes;
}
