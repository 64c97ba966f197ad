#include "net/http_coding.h"

#include <dlfcn.h>
#include <stdio.h>
#include <string.h>

#include "base/alloc.h"
#include "base/ascii.h"
#include "base/err.h"

#define OUTPUT_BYTES   16384
#define DETECT_HEADER  32 /* added to zlib's window bits, it accepts the headers of both gzip and zlib */
#define BROTLI_FAILED  0
#define BROTLI_SUCCESS 1

void http_codecs_load(struct http_codecs *codecs, void *libcurl)
{
#define FIND(field, name) (*(void **)&codecs->field = dlsym(libcurl, name))
    FIND(zlib_init, "inflateInit2_");
    FIND(zlib_run, "inflate");
    FIND(zlib_reset, "inflateReset");
    FIND(zlib_fini, "inflateEnd");
    FIND(brotli_new, "BrotliDecoderCreateInstance");
    FIND(brotli_run, "BrotliDecoderDecompressStream");
    FIND(brotli_delete, "BrotliDecoderDestroyInstance");
    FIND(zstd_new, "ZSTD_createDStream");
    FIND(zstd_run, "ZSTD_decompressStream");
    FIND(zstd_is_error, "ZSTD_isError");
    FIND(zstd_delete, "ZSTD_freeDStream");
#undef FIND

    snprintf(codecs->accepted, sizeof codecs->accepted, "%s%s%s",
             codecs->zlib_run ? "deflate, gzip" : "identity", codecs->brotli_run ? ", br" : "",
             codecs->zstd_run ? ", zstd" : "");
}

enum http_coding http_codecs_find(const struct http_codecs *codecs, const char *name, size_t len)
{
    const struct {
        const char *name;
        enum http_coding coding;
        bool is_available;
    } codings[] = {
        {"gzip", CODING_GZIP, codecs->zlib_run},       {"x-gzip", CODING_GZIP, codecs->zlib_run},
        {"deflate", CODING_DEFLATE, codecs->zlib_run}, {"br", CODING_BROTLI, codecs->brotli_run},
        {"zstd", CODING_ZSTD, codecs->zstd_run},
    };

    for (size_t i = 0; i < sizeof codings / sizeof codings[0]; i++)
        if (len == strlen(codings[i].name) && ascii_casecmp(name, codings[i].name, len) == 0)
            return codings[i].is_available ? codings[i].coding : CODING_NONE;
    return CODING_NONE;
}

/* Some servers omit the zlib header of "deflate". Its first byte names the method in its low bits. */
static z_stream *new_zlib(const struct http_codecs *codecs, enum http_coding coding, uint8_t first_byte)
{
    bool is_raw = coding == CODING_DEFLATE && (first_byte & 0x0f) != Z_DEFLATED;
    z_stream *z = mem_zalloc(1, sizeof *z);
    if (z && codecs->zlib_init(z, is_raw ? -MAX_WBITS : MAX_WBITS + DETECT_HEADER, ZLIB_VERSION, sizeof *z) ==
                 Z_OK)
        return z;

    mem_free(z);
    return NULL;
}

static void *new_state(const struct http_codecs *codecs, enum http_coding coding, uint8_t first_byte)
{
    if (coding == CODING_BROTLI)
        return codecs->brotli_new(NULL, NULL, NULL);
    return coding == CODING_ZSTD ? codecs->zstd_new() : new_zlib(codecs, coding, first_byte);
}

/* Each of the next three functions decodes until a window is used up or the stream ends, and returns false if
 * the data is damaged. */
static bool run_zlib(struct http_decoder *d, const struct http_codecs *codecs, struct http_window *in,
                     struct http_window *out)
{
    z_stream *z = d->state;
    z->next_in = in->data + in->used;
    z->avail_in = (uInt)(in->size - in->used);
    z->next_out = out->data;
    z->avail_out = (uInt)out->size;

    int status = codecs->zlib_run(z, Z_NO_FLUSH);
    in->used = in->size - z->avail_in;
    out->used = out->size - z->avail_out;

    d->is_mid_stream = status != Z_STREAM_END;
    if (status == Z_STREAM_END)
        status = codecs->zlib_reset(z); /* a gzip file may have several members: RFC 1952, section 2.2 */
    return status == Z_OK || status == Z_BUF_ERROR;
}

static bool run_brotli(struct http_decoder *d, const struct http_codecs *codecs, struct http_window *in,
                       struct http_window *out)
{
    uint8_t *next_in = in->data + in->used, *next_out = out->data;
    size_t in_len = in->size - in->used, out_len = out->size;

    int status = codecs->brotli_run(d->state, &in_len, &next_in, &out_len, &next_out, NULL);
    in->used = in->size - in_len;
    out->used = out->size - out_len;

    d->is_mid_stream = status != BROTLI_SUCCESS;
    return status == BROTLI_SUCCESS ? in_len == 0 : status != BROTLI_FAILED;
}

static bool run_zstd(struct http_decoder *d, const struct http_codecs *codecs, struct http_window *in,
                     struct http_window *out)
{
    size_t result = codecs->zstd_run(d->state, out, in);
    d->is_mid_stream = result != 0;
    return !codecs->zstd_is_error(result);
}

static bool run(struct http_decoder *d, const struct http_codecs *codecs, struct http_window *in,
                struct http_window *out)
{
    if (d->coding == CODING_BROTLI)
        return run_brotli(d, codecs, in, out);
    return d->coding == CODING_ZSTD ? run_zstd(d, codecs, in, out) : run_zlib(d, codecs, in, out);
}

int http_decoder_write(struct http_decoder *d, const struct http_codecs *codecs, struct http_window in,
                       struct buf *body, size_t max_bytes)
{
    for (bool has_more = in.size > 0; has_more;) {
        /* A server that omits the header of "deflate" may still send the checksum after it. */
        if (d->coding == CODING_DEFLATE && d->state && !d->is_mid_stream)
            return 0;
        if (!d->state && !(d->state = new_state(codecs, d->coding, in.data[0])))
            return ERR_NOMEM;

        uint8_t bytes[OUTPUT_BYTES];
        struct http_window out = {.data = bytes, .size = sizeof bytes};
        if (!run(d, codecs, &in, &out))
            return ERR_FORMAT;
        if (out.used > max_bytes - body->len)
            return ERR_TOOLARGE;
        if (buf_append(body, bytes, out.used))
            return ERR_NOMEM;

        has_more = in.used < in.size || (out.used == out.size && d->is_mid_stream);
    }
    return 0;
}

void http_decoder_fini(struct http_decoder *d, const struct http_codecs *codecs)
{
    if (!d->state)
        return;

    if (d->coding == CODING_BROTLI) {
        codecs->brotli_delete(d->state);
    } else if (d->coding == CODING_ZSTD) {
        codecs->zstd_delete(d->state);
    } else {
        codecs->zlib_fini(d->state);
        mem_free(d->state);
    }
    d->state = NULL;
}
