/* spec.c - fuzzes the readers for supervisor and child specs, which come from scripts and from other nodes. */
#include <string.h>
#include "base/err.h"
#include "fuzz.h"
#include "supervisor/machine/args.h"
#include "supervisor/machine/spec.h"
#include "term/build.h"
#include "term/read.h"

static void look_at_error(const struct field_error *error)
{
    struct buf out;
    buf_init(&out);
    FUZZ_CHECK(error->code < 0);
    FUZZ_CHECK(memchr(error->field, 0, sizeof error->field) &&
               memchr(error->message, 0, sizeof error->message));
    FUZZ_CHECK(spec_error_encode(error, &out) == 0);
    FUZZ_CHECK(term_check(out.data, out.len, 0) == 0);
    buf_fini(&out);
}

static void count_error(void *ctx, const struct field_error *error)
{
    look_at_error(error);
    ++*(unsigned *)ctx;
}

/* The validator and the reader must agree, and rereading a spec's stored source must give an equivalent spec. */
static void read_supervisor(const uint8_t *data, size_t len)
{
    struct sup_spec *spec = NULL, *again = NULL;
    struct field_error error;
    unsigned errors = 0;
    int err = sup_spec_read(&spec, ROLE_PLAIN, NULL, data, len, &error);
    FUZZ_CHECK((sup_spec_check_as(ROLE_PLAIN, NULL, data, len, count_error, &errors) == 0) == (err == 0));
    FUZZ_CHECK((errors == 0) == (err == 0));
    if (err) {
        look_at_error(&error);
        return;
    }
    FUZZ_CHECK(sup_spec_read(&again, ROLE_PLAIN, NULL, spec->source, spec->source_len, &error) == 0);
    FUZZ_CHECK(again->child_count == spec->child_count && again->strategy == spec->strategy);
    sup_spec_delete(again);
    sup_spec_delete(spec);
}

static void build_parent(struct buf *out)
{
    struct build b;
    buf_init(out);
    build_init(&b, out);
    build_map(&b, 1);
    build_key(&b, "children");
    build_array(&b, 0);
    FUZZ_CHECK(build_done(&b) == 0);
}

static void read_child(const uint8_t *data, size_t len)
{
    struct sup_spec *parent = NULL;
    struct child_spec *child = NULL;
    struct field_error error;
    struct buf buf;
    build_parent(&buf);
    FUZZ_CHECK(sup_spec_read(&parent, ROLE_PLAIN, NULL, buf.data, buf.len, &error) == 0);
    if (child_spec_read(&child, parent, data, len, &error) == 0)
        child_spec_delete(child);
    else
        look_at_error(&error);
    sup_spec_delete(parent);
    buf_fini(&buf);
}

static void join_args(const uint8_t *data, size_t len)
{
    static const uint8_t base[] = {0x92, 1, 2};
    struct field_error error;
    struct buf out;
    buf_init(&out);
    if (args_join(&out, base, sizeof base, data, len, &error) == 0)
        FUZZ_CHECK(term_check(out.data, out.len, TERM_ALLOW_FUNCTIONS) == 0);
    buf_fini(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (term_check(data, len, TERM_ALLOW_FUNCTIONS))
        return 0;
    read_supervisor(data, len);
    read_child(data, len);
    join_args(data, len);
    return 0;
}
