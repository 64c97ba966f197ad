/* options.h - builds a listener's arguments for tests, in the same form as lua/dozor/listener.lua. */
#ifndef TESTS_SERVE_OPTIONS_H
#define TESTS_SERVE_OPTIONS_H

#include "../base/check.h"
#include "serve/options.h"
#include "term/build.h"

struct test_options {
    const char *framing;
    int64_t port, max_connections, max_pending, max_message_bytes, max_unsent_bytes, idle_timeout_ms;
};

static const struct test_options usual_options = {"lines", 0, 100, 4, 1000, 100000, 60000};

static inline void test_options_build(struct buf *out, const struct test_options *o)
{
    struct build b;
    buf_init(out);
    build_init(&b, out);
    build_array(&b, 1);
    build_map(&b, 13);
    build_kstring(&b, "host", "127.0.0.1");
    build_kint(&b, "port", o->port);
    build_kstring(&b, "framing", o->framing);
    build_kstring(&b, "behavior", "echo");
    build_key(&b, "args");
    build_array(&b, 1);
    build_int(&b, 7);
    build_kint(&b, "thread", 0);
    build_kint(&b, "max_connections", o->max_connections);
    build_kint(&b, "max_pending", o->max_pending);
    build_kint(&b, "max_message_bytes", o->max_message_bytes);
    build_kint(&b, "max_input_total_bytes", INT32_MAX);
    build_kint(&b, "max_unsent_bytes", o->max_unsent_bytes);
    build_kint(&b, "max_unsent_total_bytes", INT32_MAX);
    build_kint(&b, "idle_timeout_ms", o->idle_timeout_ms);
    assert_int_equal(build_done(&b), 0);
}

static inline struct serve_options *test_options_new(const struct test_options *from)
{
    struct buf args;
    struct serve_options *o = NULL;
    test_options_build(&args, from);
    assert_int_equal(serve_options_new(&o, args.data, args.len), 0);
    buf_fini(&args);
    return o;
}

#endif
