/* values.c - the section "values" of dozor.h: readers, builders and process handles. A reader that fails
 * returns false and does not advance. */
#include "api/values.h"

#include <stdio.h>
#include <string.h>

#include "base/alloc.h"
#include "base/err.h"
#include "term/fields.h"
#include "term/read.h"
#include "vm/eval.h"

/* --- readers --- */

/* A NULL reader is treated as an empty one. */
static struct read cursor(const dz_reader *reader)
{
    return reader ? (struct read){reader->at, reader->end} : (struct read){};
}

dz_type dz_reader_type(const dz_reader *reader)
{
    static const dz_type types[] = {
        [TERM_NIL] = DZ_TYPE_NIL,        [TERM_BOOL] = DZ_TYPE_BOOL,    [TERM_INT] = DZ_TYPE_NUMBER,
        [TERM_UINT] = DZ_TYPE_NUMBER,    [TERM_FLOAT] = DZ_TYPE_NUMBER, [TERM_STRING] = DZ_TYPE_STRING,
        [TERM_ARRAY] = DZ_TYPE_ARRAY,    [TERM_MAP] = DZ_TYPE_MAP,      [TERM_PID] = DZ_TYPE_PROCESS,
        [TERM_REF] = DZ_TYPE_REF,        [TERM_INT64] = DZ_TYPE_NUMBER, [TERM_UINT64] = DZ_TYPE_NUMBER,
        [TERM_FUNCTION] = DZ_TYPE_OTHER,
    };

    struct read r = cursor(reader);
    struct value v;
    if (read_at_end(&r) || read_peek(&r, &v))
        return DZ_TYPE_NONE;
    return types[v.type];
}

/* Reads the next value and advances the reader, if the value has this type. For an array or a map, only the
 * header is read. */
static bool read_typed(dz_reader *reader, dz_type type, struct value *v)
{
    struct read r = cursor(reader);
    if (dz_reader_type(reader) != type || read_next(&r, v))
        return false;
    conversion_advance(reader, r.at);
    return true;
}

bool dz_reader_nil(dz_reader *reader)
{
    struct value v;
    return read_typed(reader, DZ_TYPE_NIL, &v);
}

bool dz_reader_bool(dz_reader *reader, bool *out)
{
    struct value v;
    if (!read_typed(reader, DZ_TYPE_BOOL, &v))
        return false;
    if (out)
        *out = v.as.boolean;
    return true;
}

static bool as_int64(const struct value *v, int64_t *out)
{
    if (v->type == TERM_INT64)
        *out = v->as.integer;
    else if (v->type == TERM_UINT64 && v->as.uinteger <= INT64_MAX)
        *out = (int64_t)v->as.uinteger;
    else
        return false;
    return true;
}

bool dz_reader_int(dz_reader *reader, int64_t *out)
{
    struct read r = cursor(reader);
    struct value v;
    int64_t n;
    if (read_int(&r, &n) && (read_next(&r, &v) || !as_int64(&v, &n)))
        return false;

    if (out)
        *out = n;
    conversion_advance(reader, r.at);
    return true;
}

static __attribute__((noinline)) bool read_any_number(dz_reader *reader, double *out)
{
    struct read r = cursor(reader);
    double n;
    if (read_number(&r, &n))
        return false;

    if (out)
        *out = n;
    conversion_advance(reader, r.at);
    return true;
}

/* Unsigned integers, which are the common case, are decoded inline, because a program calls this function for
 * each element of a list of numbers. */
bool dz_reader_number(dz_reader *reader, double *out)
{
    struct read r = cursor(reader);
    uint32_t n;

    /* The reader's last value is not decoded inline, because the reader may be in a converted copy of a table
     * (api/conversion.h). At the end of such a copy, the reader must return to the original data.
     * read_any_number handles that case by calling conversion_advance. */
    if (!out || !read_usual_uint(&r, &n) || r.at == r.end)
        return read_any_number(reader, out);

    *out = n;
    reader->at = r.at;
    return true;
}

static bool give_text(bool found, const struct value *v, const char **out, size_t *len)
{
    if (out)
        *out = found ? v->as.str.bytes : NULL;
    if (len)
        *len = found ? v->as.str.len : 0;
    return found;
}

bool dz_reader_string(dz_reader *reader, const char **out, size_t *len)
{
    struct value v;
    return dz_reader_id_text(reader, out, len) ||
           give_text(read_typed(reader, DZ_TYPE_STRING, &v), &v, out, len);
}

bool dz_reader_id_text(dz_reader *reader, const char **out, size_t *len)
{
    struct value v;
    return give_text(read_typed(reader, DZ_TYPE_PROCESS, &v) || read_typed(reader, DZ_TYPE_REF, &v), &v, out,
                     len);
}

static const struct nodes *nodes_of(const dz_host *host)
{
    return &host->core.rt.nodes;
}

bool dz_reader_process(dz_reader *reader, dz_process *out)
{
    struct read r = cursor(reader);
    struct pid pid = PID_NONE;
    bool found = reader && reader->host && dz_reader_type(reader) == DZ_TYPE_PROCESS &&
                 read_pid_of(&r, nodes_of(reader->host), &pid) == OK && pid.node != NODE_UNKNOWN;

    if (out)
        *out = found ? process_of(reader->host, pid) : (dz_process)DZ_NO_PROCESS_INIT;
    if (found)
        conversion_advance(reader, r.at);
    return found;
}

static bool read_table_head(dz_reader *reader, dz_type type, uint32_t *count)
{
    struct value v;
    bool found =
        read_typed(reader, type, &v) || (conversion_begin(reader, type) && read_typed(reader, type, &v));
    if (count)
        *count = found ? v.as.count : 0;
    return found;
}

bool dz_reader_array(dz_reader *reader, uint32_t *count)
{
    return read_table_head(reader, DZ_TYPE_ARRAY, count);
}

bool dz_reader_map(dz_reader *reader, uint32_t *count)
{
    return read_table_head(reader, DZ_TYPE_MAP, count);
}

bool dz_reader_skip(dz_reader *reader)
{
    struct read r = cursor(reader);
    if (read_at_end(&r) || read_skip(&r, NULL, NULL))
        return false;
    conversion_advance(reader, r.at);
    return true;
}

bool dz_reader_find(const dz_reader *reader, const char *key, dz_reader *value)
{
    struct read r = cursor(reader);
    struct read place = {NULL, NULL};
    dz_reader map = reader ? *reader : (dz_reader){.at = NULL}; /* `value` may be the reader itself */
    bool found =
        key && dz_reader_type(reader) == DZ_TYPE_MAP && read_find(r.at, (size_t)(r.end - r.at), key, &place);

    if (value)
        *value =
            reader_over(found ? place.at : NULL, (size_t)(place.end - place.at), map.host, map.conversions);
    return found;
}

bool dz_reader_is(const dz_reader *reader, const char *text)
{
    struct read r = cursor(reader);
    return text && fields_is(&r, text);
}

size_t dz_reader_print(const dz_reader *reader, char *out, size_t size)
{
    struct read r = cursor(reader);
    const uint8_t *data;
    size_t len;
    if (!out || size == 0)
        return 0;

    if (read_at_end(&r) || read_skip(&r, &data, &len)) {
        out[0] = 0;
        return 0;
    }
    return term_print(data, len, out, size);
}

/* --- builders --- */

void builder_init(struct dz_builder *b)
{
    buf_init(&b->buf);
    b->buf.limit = TERM_MAX_BYTES;
    build_init(&b->build, &b->buf);
    b->conversions = NULL;
}

void builder_fini(struct dz_builder *b)
{
    conversion_free_all(&b->conversions);
    buf_fini(&b->buf);
}

bool builder_is_empty(const struct dz_builder *b)
{
    return !b->build.err && !b->buf.len;
}

dz_builder *dz_builder_new(void)
{
    dz_builder *b = mem_zalloc(1, sizeof *b);
    if (b)
        builder_init(b);
    return b;
}

void dz_builder_free(dz_builder *builder)
{
    if (!builder)
        return;
    builder_fini(builder);
    mem_free(builder);
}

void dz_builder_clear(dz_builder *builder)
{
    if (!builder)
        return;

    conversion_free_all(&builder->conversions);
    buf_clear(&builder->buf);
    build_init(&builder->build, &builder->buf);
}

int dz_builder_error(const dz_builder *builder)
{
    if (!builder)
        return ERR_NOMEM;
    int err = build_done(&builder->build);
    return err ? err : term_check(builder->buf.data, builder->buf.len, 0);
}

static void fail(dz_builder *builder, int err)
{
    if (builder && !builder->build.err)
        builder->build.err = err;
}

void dz_builder_nil(dz_builder *builder)
{
    if (builder)
        build_nil(&builder->build);
}

void dz_builder_bool(dz_builder *builder, bool value)
{
    if (builder)
        build_bool(&builder->build, value);
}

void dz_builder_int(dz_builder *builder, int64_t value)
{
    if (!builder)
        return;

    /* A Lua number is exact only below 2^53, so a larger value becomes a 64-bit integer. */
    if (value > -(INT64_C(1) << 53) && value < INT64_C(1) << 53)
        build_int(&builder->build, value);
    else
        build_int64(&builder->build, value);
}

void dz_builder_number(dz_builder *builder, double value)
{
    if (builder)
        build_number(&builder->build, value);
}

void dz_builder_string(dz_builder *builder, const char *text)
{
    if (builder)
        build_cstring(&builder->build, text);
}

void dz_builder_bytes(dz_builder *builder, const void *data, size_t len)
{
    if (!data && len)
        fail(builder, ERR_ARGUMENT);
    else if (builder)
        build_string(&builder->build, data ? data : "", len);
}

void dz_builder_process(dz_builder *builder, const dz_host *host, dz_process process)
{
    struct pid pid;
    if (dz_process_is_none(process))
        dz_builder_nil(builder);
    else if (process_resolve(host, process, &pid))
        fail(builder, ERR_ARGUMENT);
    else if (builder)
        build_pid_of(&builder->build, nodes_of(host), pid);
}

void dz_builder_array(dz_builder *builder, uint32_t count)
{
    if (builder)
        build_array(&builder->build, count);
}

void dz_builder_map(dz_builder *builder, uint32_t count)
{
    if (builder)
        build_map(&builder->build, count);
}

void dz_builder_copy(dz_builder *builder, const dz_reader *value)
{
    struct read r = cursor(value);
    const uint8_t *data;
    size_t len;
    if (read_at_end(&r) || read_skip(&r, &data, &len))
        fail(builder, ERR_FORMAT);
    else if (builder)
        build_raw(&builder->build, data, len);
}

int dz_builder_lua(dz_builder *builder, const char *code, char **why)
{
    struct buf value, message;
    buf_init(&value);
    buf_init(&message);

    int err = ERR_ARGUMENT;
    if (!builder)
        err = ERR_NOMEM;
    else if (code)
        err = eval_text(code, strlen(code), &value, &message);

    if (err)
        fail(builder, err);
    else
        build_raw(&builder->build, value.data, value.len);

    if (why && err)
        *why = message.len ? strndup((const char *)message.data, message.len)
                           : strndup(err_text(err), strlen(err_text(err)));
    else if (why)
        *why = NULL;

    buf_fini(&value);
    buf_fini(&message);
    return err;
}

dz_reader dz_builder_read(const dz_builder *builder)
{
    dz_builder *b = (dz_builder *)(uintptr_t)builder; /* reading does not change the contents */
    return b ? reader_over(b->buf.data, b->buf.len, NULL, &b->conversions) : (dz_reader){.at = NULL};
}

/* --- process ids --- */

dz_process process_of(const dz_host *host, struct pid pid)
{
    if (pid_is_none(pid))
        return (dz_process)DZ_NO_PROCESS_INIT;
    return (dz_process){{pid.node, pid.slot, pid.gen, host->mark}};
}

int process_resolve(const dz_host *host, dz_process process, struct pid *pid)
{
    *pid = PID_NONE;
    if (!host)
        return ERR_ARGUMENT;
    if (dz_process_is_none(process))
        return ERR_NOPROC;
    if (process.opaque[3] != host->mark)
        return ERR_ARGUMENT;
    if (!nodes_has(nodes_of(host), process.opaque[0]))
        return ERR_NOPROC; /* the node was lost long ago and its entry has been removed */

    *pid = pid_from_process(process);
    return OK;
}

size_t dz_host_process_text(dz_host *host, dz_process process, char *out, size_t size)
{
    char text[PID_TEXT_MAX] = "";
    struct pid pid;
    size_t len = process_resolve(host, process, &pid) ? 0 : pid_format(&host->core.rt.nodes, pid, text);
    if (out)
        snprintf(out, size, "%s", text);
    return len;
}

int dz_host_process_parse(dz_host *host, const char *text, size_t len, dz_process *out)
{
    struct pid pid = PID_NONE;
    int err = host && text && out ? pid_parse(&host->core.rt.nodes, text, len, &pid) : ERR_ARGUMENT;
    if (!err && pid.node == NODE_UNKNOWN)
        err = ERR_NOCONNECTION;

    if (out)
        *out = err ? (dz_process)DZ_NO_PROCESS_INIT : process_of(host, pid);
    return err;
}
