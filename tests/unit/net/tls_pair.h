/* tls_pair.h - two ends of a TLS connection in memory, for the tests of TLS. */
#ifndef TLS_PAIR_H
#define TLS_PAIR_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>
#include <cmocka.h>
#include "base/err.h"
#include "certificates.h"
#include "net/tls.h"

/* OpenSSL reads the wall clock through these functions. The definitions here take precedence over the C library's. */
static time_t clock_moved_by;

__attribute__((visibility("default"))) time_t time(time_t *out)
{
    struct timespec t;
    clock_gettime(CLOCK_REALTIME, &t);
    t.tv_sec += clock_moved_by;
    if (out)
        *out = t.tv_sec;
    return t.tv_sec;
}

__attribute__((visibility("default"))) int gettimeofday(struct timeval *restrict out, void *restrict zone)
{
    (void)zone;
    *out = (struct timeval){.tv_sec = time(NULL)};
    return 0;
}

struct log_lines {
    unsigned count[LOG_OFF];
    char last[256];
};

static inline void keep_line(void *ctx, enum log_level level, const char *text,
                             const struct log_field *fields, size_t count)
{
    struct log_lines *lines = ctx;
    (void)fields, (void)count;
    lines->count[level]++;
    snprintf(lines->last, sizeof(lines->last), "%s", text);
}

static struct log_lines lines;
static const struct log logged = {.sink = keep_line, .ctx = &lines};

static inline int use_files(struct tls_context **out, const char *cert, const char *key, const char *ca,
                            char why[160])
{
    struct tls_files files = {.cert = cert, .key = key, .ca = ca};
    return tls_context_new_files(out, &files, &logged, why, why ? 160 : 0);
}

enum { CLIENT, SERVER };

struct pair {
    struct tls *ends[2];
    int results[2];
    struct buf wire[2]; /* the bytes that each side has written */
    struct buf read[2]; /* the bytes that each side has received */
};

static inline void carry(struct pair *p, int from)
{
    if (p->wire[from].len == 0)
        return; /* earlier input may not have been read yet */
    buf_fini(&p->read[!from]);
    p->read[!from] = p->wire[from];
    buf_init(&p->wire[from]);
    tls_input(p->ends[!from], p->read[!from].data, p->read[!from].len);
}

static inline void shake(struct pair *p, struct tls_context *client, struct tls_context *server)
{
    *p = (struct pair){0};
    for (int i = 0; i < 2; i++) {
        buf_init(&p->wire[i]);
        buf_init(&p->read[i]);
        assert_int_equal(tls_new(&p->ends[i], i == SERVER ? server : client, i == SERVER, &p->wire[i]), 0);
    }
    for (int i = 0; i < 8; i++) {
        if (p->results[i % 2] == 0)
            p->results[i % 2] = tls_handshake(p->ends[i % 2]);
        carry(p, i % 2);
    }
}

static inline void pair_close(struct pair *p)
{
    for (int i = 0; i < 2; i++) {
        tls_delete(p->ends[i]);
        buf_fini(&p->wire[i]);
        buf_fini(&p->read[i]);
    }
}

static inline void say(struct pair *p, int from, size_t len)
{
    struct buf got;
    uint8_t *data = malloc(len);
    assert_non_null(data);
    memset(data, 'x', len);
    buf_init(&got);
    assert_int_equal(tls_write(p->ends[from], data, len), 0);
    carry(p, from);
    int more;
    while ((more = tls_read(p->ends[!from], &got, 32768)) == 1)
        ;
    assert_int_equal(more, 0);
    assert_int_equal(got.len, len);
    assert_memory_equal(got.data, data, len);
    buf_fini(&got);
    free(data);
}

#endif
