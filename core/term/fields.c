#include "term/fields.h"

#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/assert.h"
#include "base/decimal.h"
#include "base/err.h"
#include "base/near.h"
#include "term/term.h"

#define FIELDS_MAX 32u /* maximum fields per table; duplicate keys are detected with one bit per field */
#define KEY_SHOWN  48u
#define LIST_MAX   1024u

void string_list_fini(struct string_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        mem_free(list->items[i]);
    mem_free(list->items);
    memset(list, 0, sizeof *list);
}

int string_list_push(struct string_list *list, const char *s, size_t len)
{
    char **items = mem_realloc(list->items, (list->count + 1) * sizeof *items);
    if (!items)
        return ERR_NOMEM;
    list->items = items;

    items[list->count] = mem_strndup(s, len);
    if (!items[list->count])
        return ERR_NOMEM;
    list->count++;
    return OK;
}

void string_list_write(struct build *b, const struct string_list *list)
{
    build_array(b, (uint32_t)list->count);
    for (size_t i = 0; i < list->count; i++)
        build_cstring(b, list->items[i]);
}

void fields_init(struct fields *x, struct field_error *error, int code, const char *path)
{
    memset(x, 0, sizeof *x);
    memset(error, 0, sizeof *error);
    x->error = error;
    x->code = code;
    fields_enter(x, path);
}

/* --- the path --- */

static void append(struct fields *x, const char *text, size_t len)
{
    size_t at = strlen(x->path), room = sizeof x->path - 1 - at;
    if (len > room)
        len = room;
    memcpy(x->path + at, text, len);
    x->path[at + len] = 0;
}

static size_t enter(struct fields *x, const char *key, size_t len)
{
    size_t mark = strlen(x->path);
    if (mark > 0)
        append(x, ".", 1);
    append(x, key, strnlen(key, len < KEY_SHOWN ? len : KEY_SHOWN));
    return mark;
}

size_t fields_enter(struct fields *x, const char *key)
{
    return enter(x, key, strlen(key));
}

/* Avoids snprintf, which is slow, because this function runs for every child of every spec. */
size_t fields_enter_index(struct fields *x, uint32_t index)
{
    char text[DECIMAL_SIZE] = "[";
    size_t mark = strlen(x->path);
    char *end = decimal_put(text + 1, index);
    *end++ = ']';
    append(x, text, (size_t)(end - text));
    return mark;
}

void fields_leave(struct fields *x, size_t mark)
{
    ASSERT(mark < sizeof x->path);
    x->path[mark] = 0;
}

/* --- errors --- */

int fields_fail(struct fields *x, int code, const char *format, ...)
{
    struct field_error *e = x->error;
    char what[420];
    va_list args;
    va_start(args, format);
    vsnprintf(what, sizeof what, format, args);
    va_end(args);

    e->code = code;
    snprintf(e->field, sizeof e->field, "%s", x->path);
    snprintf(e->child_id, sizeof e->child_id, "%.*s", (int)x->child_id_len, x->child_id ? x->child_id : "");

    const char *where = "";
    if (e->field[0])
        where = e->field;
    else if (x->whole)
        where = x->whole;
    if (e->child_id[0])
        snprintf(e->message, sizeof e->message, "%s (child \"%.64s\"): %s", where, e->child_id, what);
    else
        snprintf(e->message, sizeof e->message, "%s%s%s", where, *where ? ": " : "", what);
    return code;
}

int fields_no_memory(struct fields *x)
{
    return fields_fail(x, ERR_NOMEM, "out of memory");
}

int fields_wrong(struct fields *x, const struct read *r, const char *expected)
{
    struct read copy = *r;
    const uint8_t *data;
    size_t len;
    char got[96] = "malformed data";
    if (read_skip(&copy, &data, &len) == OK)
        term_print(data, len, got, sizeof got);
    return fields_fail(x, x->code, "expected %s, got %s", expected, got);
}

bool fields_recover(struct fields *x, struct read *r, const struct read *value)
{
    if (!x->on_error)
        return false;

    if (x->error->code != OK)
        x->on_error(x->ctx, x->error);
    x->error->code = OK; /* the error has been reported */

    *r = *value;
    return read_skip(r, NULL, NULL) == OK;
}

/* --- one value --- */

bool fields_is(struct read *r, const char *word)
{
    struct read copy = *r;
    const char *s;
    size_t len;
    if (read_string(&copy, &s, &len) != OK || !ascii_equals(s, len, word))
        return false;

    *r = copy;
    return true;
}

bool fields_is_infinity(struct read *r)
{
    struct read copy = *r;
    double v;
    if (fields_is(r, "infinity"))
        return true;

    if (read_number(&copy, &v) != OK || !(isinf(v) && v > 0))
        return false;
    *r = copy;
    return true;
}

static int read_one_string(struct fields *x, struct read *r, const struct field *f, char **out)
{
    const char *s;
    size_t len;
    struct read copy = *r;
    if (read_string(&copy, &s, &len) || len == 0 || memchr(s, 0, len))
        return f->is_secret ? fields_fail(x, x->code, "expected a non-empty string without NUL bytes")
                            : fields_wrong(x, r, "a non-empty string");
    *r = copy;

    mem_free(*out);
    *out = mem_strndup(s, len);
    return *out ? OK : fields_no_memory(x);
}

static int read_strings(struct fields *x, struct read *r, struct string_list *list)
{
    uint32_t count;
    struct read copy = *r;
    if (read_array(&copy, &count) || count > LIST_MAX)
        return fields_wrong(x, r, "a list of at most 1024 strings");
    *r = copy;

    string_list_fini(list);
    for (uint32_t i = 0; i < count; i++) {
        const char *s;
        size_t len;
        size_t mark = fields_enter_index(x, i + 1);
        copy = *r;
        if (read_string(&copy, &s, &len) || memchr(s, 0, len))
            return fields_wrong(x, r, "a string");
        *r = copy;

        if (string_list_push(list, s, len))
            return fields_no_memory(x);
        fields_leave(x, mark);
    }
    return OK;
}

static int copy_term(struct fields *x, struct read *r, struct term_copy *out)
{
    const uint8_t *data;
    size_t len;
    if (read_skip(r, &data, &len))
        return fields_fail(x, ERR_FORMAT, "malformed data");

    mem_free(out->data);
    out->data = (uint8_t *)mem_strndup((const char *)data, len);
    out->len = len;
    return out->data ? OK : fields_no_memory(x);
}

static int read_name(struct fields *x, struct read *r, const struct field *f, char **out)
{
    const char *s;
    size_t len;
    struct read copy = *r;
    if (read_string(&copy, &s, &len) != OK || len == 0 || len > FIELD_MAX_NAME || memchr(s, 0, len) != NULL)
        return fields_wrong(x, r, "a string of 1 to 255 bytes with no NUL bytes");
    if (f->type == FIELD_REGISTERED && s[0] == '<')
        return fields_wrong(x, r, "a name that does not begin with \"<\"");

    ASSERT(*out == NULL);
    *out = mem_strndup(s, len);
    *r = copy;
    return *out ? OK : fields_no_memory(x);
}

static int read_word(struct fields *x, struct read *r, const struct field *f, void *out)
{
    char expected[160];
    size_t len = 0;
    for (int i = 0; f->words[i]; i++) {
        if (fields_is(r, f->words[i])) {
            memcpy(out, &i, sizeof i);
            return OK;
        }
    }

    /* No word has matched, so the error lists the valid ones. */
    for (int i = 0; f->words[i] && len < sizeof expected; i++) {
        const char *join;
        if (i == 0)
            join = "";
        else if (f->words[i + 1])
            join = ", ";
        else
            join = " or ";
        len += (size_t)snprintf(expected + len, sizeof expected - len, "%s\"%s\"", join, f->words[i]);
    }
    return fields_wrong(x, r, f->expected ? f->expected : expected);
}

/* 2^53. Above this, a double cannot represent every integer. */
#define TIME_MAX 9007199254740992.0

static int read_time(struct fields *x, struct read *r, const struct field *f, uint64_t *out)
{
    struct read copy = *r;
    double ms;
    if (fields_is_infinity(r)) {
        *out = UINT64_MAX;
        return OK;
    }

    if (read_number(&copy, &ms) != OK || !(ceil(ms) >= f->least && ms >= 0 && ms <= TIME_MAX))
        return fields_wrong(x, r, f->expected ? f->expected : "milliseconds (a number >= 0) or \"infinity\"");

    *out = (uint64_t)ceil(ms);
    *r = copy;
    return OK;
}

static int read_number_field(struct fields *x, struct read *r, const struct field *f, double *out)
{
    struct read copy = *r;
    double v;
    if (read_number(&copy, &v) != OK || !(v >= f->least && v <= f->most))
        return fields_wrong(x, r, f->expected);

    *out = v;
    *r = copy;
    return OK;
}

static int read_count(struct fields *x, struct read *r, const struct field *f, uint64_t *out)
{
    struct read copy = *r;
    uint64_t v;
    if (read_uint(&copy, &v) != OK || (double)v < f->least || (double)v > f->most) {
        char range[96];
        snprintf(range, sizeof range, "an integer from %.0f to %.0f", f->least, f->most);
        return fields_wrong(x, r, f->expected ? f->expected : range);
    }

    *out = v;
    *r = copy;
    return OK;
}

static int read_value(struct fields *x, struct read *r, const struct field *f, void *record)
{
    void *target = (char *)record + f->at;
    switch (f->type) {
    case FIELD_BOOL:
        return read_bool(r, target) == OK ? OK : fields_wrong(x, r, "true or false");
    case FIELD_STRING:
        return read_one_string(x, r, f, target);
    case FIELD_STRINGS:
        return read_strings(x, r, target);
    case FIELD_NAME:
    case FIELD_REGISTERED:
        return read_name(x, r, f, target);
    case FIELD_WORD:
        return read_word(x, r, f, target);
    case FIELD_TIME:
        return read_time(x, r, f, target);
    case FIELD_NUMBER:
        return read_number_field(x, r, f, target);
    case FIELD_COUNT:
        return read_count(x, r, f, target);
    case FIELD_TERM:
        return copy_term(x, r, target);
    case FIELD_TABLE:
        return fields_read(x, r, f->table, f->table_count, record, NULL);
    case FIELD_LATER:
        return read_skip(r, NULL, NULL) == OK ? OK : fields_wrong(x, r, "a value");
    case FIELD_OWN:
        break;
    }
    return f->read(x, r, target);
}

int fields_value(struct fields *x, struct read *r, const struct field *f, void *record)
{
    struct read from = *r;
    int err = read_value(x, r, f, record);
    return err || !f->check ? err : f->check(x, &from, record);
}

int fields_check_map(struct fields *x, const struct read *r, void *record)
{
    uint32_t count;
    struct read copy = *r;
    (void)record;
    if (read_map(&copy, &count) && (read_array(&copy, &count) || count > 0))
        return fields_wrong(x, r, "a table with named fields");
    return OK;
}

/* --- tables --- */

/* The message names the table, while error->field is the path of the key itself. `options` in
 * lua/dozor/check.lua uses the same wording. */
static int unknown_key(struct fields *x, const struct field *list, size_t count, const char *key, size_t len)
{
    const char *names[FIELDS_MAX];
    char valid[320] = "";
    int shown = (int)(len < KEY_SHOWN ? len : KEY_SHOWN);
    for (size_t i = 0; i < count; i++) {
        size_t at = strlen(valid);
        names[i] = list[i].name;
        snprintf(valid + at, sizeof valid - at, "%s%s", i ? ", " : "", names[i]);
    }

    const char *meant = near_misspelt(key, len, names, count);
    if (meant)
        fields_fail(x, x->code, "unknown key '%.*s'; did you mean '%s'?", shown, key, meant);
    else
        fields_fail(x, x->code, "unknown key '%.*s'; the valid keys are %s", shown, key, valid);

    size_t mark = enter(x, key, len);
    memcpy(x->error->field, x->path, sizeof x->path);
    fields_leave(x, mark);
    return x->code;
}

static const struct field *find(const struct field *list, size_t count, const char *key, size_t len)
{
    for (size_t i = 0; i < count; i++)
        if (ascii_equals(key, len, list[i].name))
            return &list[i];
    return NULL;
}

/* Reads one key and its value. Sets *end if an error prevents reading any further entries. */
static int read_entry(struct fields *x, struct read *r, const struct field *list, size_t count, void *record,
                      uint32_t *seen, uint32_t *marks, bool *end)
{
    const char *key;
    size_t len;
    int err;
    *end = true;
    if (read_string(r, &key, &len) != OK)
        return fields_wrong(x, r, "a string key");

    struct read value = *r;
    const struct field *f = find(list, count, key, len);
    size_t mark = f ? enter(x, key, len) : strlen(x->path);
    uint32_t bit = f ? 1u << (f - list) : 0;

    if (!f) {
        err = unknown_key(x, list, count, key, len);
    } else if (*seen & bit) {
        err = fields_fail(x, x->code, "duplicate key");
    } else {
        *seen |= bit;
        *marks |= f->mark;
        err = fields_value(x, r, f, record);
    }

    fields_leave(x, mark);
    *end = err != OK && !fields_recover(x, r, &value);
    return err;
}

int fields_read(struct fields *x, struct read *r, const struct field *list, size_t count, void *record,
                uint32_t *given)
{
    struct value head;
    uint32_t seen = 0, marks = 0;
    bool end = false;
    int err = OK;

    ASSERT(count > 0 && count <= FIELDS_MAX);
    if (read_peek(r, &head) != OK ||
        (head.type != TERM_MAP && (head.type != TERM_ARRAY || head.as.count > 0)))
        return fields_wrong(x, r, "a table with named fields");

    read_next(r, &head);
    for (uint32_t i = 0; i < head.as.count && !end; i++) {
        int one = read_entry(x, r, list, count, record, &seen, &marks, &end);
        err = err ? err : one;
    }

    if (given)
        *given = marks;
    return err;
}

int fields_list(struct fields *x, struct read *r, const char *expected, uint32_t *count)
{
    struct value head;
    if (read_peek(r, &head) != OK || (head.type != TERM_ARRAY && head.type != TERM_MAP) ||
        (head.type == TERM_MAP && head.as.count > 0))
        return fields_wrong(x, r, expected);

    read_next(r, &head);
    *count = head.as.count;
    return OK;
}

/* --- writing and freeing --- */

/* A nested table counts as set if its first field is set. */
static bool is_set(const struct field *f, const void *record)
{
    const void *at = (const char *)record + f->at;
    switch (f->type) {
    case FIELD_STRING:
        return *(char *const *)at != NULL;
    case FIELD_STRINGS:
        return ((const struct string_list *)at)->count > 0;
    case FIELD_TERM:
        return ((const struct term_copy *)at)->data != NULL;
    case FIELD_TABLE:
        return is_set(&f->table[0], record);
    default:
        return f->type == FIELD_BOOL || f->type == FIELD_WORD || f->type == FIELD_COUNT;
    }
}

static void write_value(struct build *b, const struct field *f, const void *record)
{
    const void *at = (const char *)record + f->at;
    const struct term_copy *term = at;
    switch (f->type) {
    case FIELD_STRING:
        build_cstring(b, *(char *const *)at);
        break;
    case FIELD_BOOL:
        build_bool(b, *(const bool *)at);
        break;
    case FIELD_COUNT:
        build_int(b, (int64_t) * (const uint64_t *)at);
        break;
    case FIELD_WORD:
        build_cstring(b, f->words[*(const int *)at]);
        break;
    case FIELD_STRINGS:
        string_list_write(b, at);
        break;
    case FIELD_TERM:
        build_raw(b, term->data, term->len);
        break;
    case FIELD_TABLE:
        fields_write(b, f->table, f->table_count, record);
        break;
    default:
        ASSERT(!is_set(f, record));
    }
}

void fields_write(struct build *b, const struct field *list, size_t count, const void *record)
{
    uint32_t entries = 0;
    for (size_t i = 0; i < count; i++)
        entries += is_set(&list[i], record);

    build_map(b, entries);
    for (size_t i = 0; i < count; i++) {
        if (!is_set(&list[i], record))
            continue;
        build_key(b, list[i].name);
        write_value(b, &list[i], record);
    }
}

void fields_free(const struct field *list, size_t count, void *record)
{
    for (const struct field *f = list; f < list + count; f++) {
        void *at = (char *)record + f->at;
        if (f->type == FIELD_STRING) {
            mem_free(*(char **)at);
            *(char **)at = NULL;
        } else if (f->type == FIELD_STRINGS) {
            string_list_fini(at);
        } else if (f->type == FIELD_TERM) {
            mem_free(((struct term_copy *)at)->data);
            *(struct term_copy *)at = (struct term_copy){0};
        } else if (f->type == FIELD_TABLE) {
            fields_free(f->table, f->table_count, record);
        }
    }
}
