/* http_coding.h - decompresses the body of a response. libcurl can do that too, but it accepts a stream that
 * is cut short, and refuses a Content-Encoding that is only a label, such as an object store's "aws-chunked".
 * Owns:    a decoder's state, until http_decoder_fini.
 * Threads: one at a time.
 * Fails:   ERR_FORMAT for damaged data, ERR_TOOLARGE, ERR_NOMEM. The decoder can then only be finalised. */
#ifndef NET_HTTP_CODING_H
#define NET_HTTP_CODING_H

#include <stddef.h>
#include <zlib.h>

#include "base/buf.h"

/* A buffer, of which `used` bytes have been read or written. It has the layout of libzstd's buffers. */
struct http_window {
    uint8_t *data;
    size_t size;
    size_t used;
};

/* Functions of the compression libraries that libcurl is linked with. Those of the others are NULL. */
struct http_codecs {
    typeof(inflateInit2_) *zlib_init;
    typeof(inflate) *zlib_run;
    typeof(inflateReset) *zlib_reset;
    typeof(inflateEnd) *zlib_fini;
    void *(*brotli_new)(void *alloc, void *free, void *ctx);
    int (*brotli_run)(void *state, size_t *in_len, uint8_t **in, size_t *out_len, uint8_t **out,
                      size_t *total);
    void (*brotli_delete)(void *state);
    void *(*zstd_new)(void);
    size_t (*zstd_run)(void *state, struct http_window *out, struct http_window *in);
    unsigned (*zstd_is_error)(size_t result);
    size_t (*zstd_delete)(void *state);
    char accepted[40]; /* the value of Accept-Encoding */
};

enum http_coding { CODING_NONE, CODING_GZIP, CODING_DEFLATE, CODING_BROTLI, CODING_ZSTD };

/* Initialise a decoder with zeros, and set `coding` before the first write. */
struct http_decoder {
    enum http_coding coding;
    void *state;        /* the library's; NULL until the first write */
    bool is_mid_stream; /* the input so far is not a complete stream */
};

/* Finds the functions through dlopen's handle of libcurl, which must stay loaded. */
void http_codecs_load(struct http_codecs *codecs, void *libcurl);
/* Returns the coding with that name, or CODING_NONE if it is unknown or its library is missing. */
enum http_coding http_codecs_find(const struct http_codecs *codecs, const char *name, size_t len);

/* Decodes the next bytes of a body and appends the result to `body`, which may grow to `max_bytes`. */
int http_decoder_write(struct http_decoder *d, const struct http_codecs *codecs, struct http_window in,
                       struct buf *body, size_t max_bytes);
void http_decoder_fini(struct http_decoder *d, const struct http_codecs *codecs);

#endif
