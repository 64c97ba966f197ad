/* serve.c - fuzzes the input from a server's clients. The first byte selects the framing, and the second where the data is
 * split. */
#include "base/buf.h"
#include "fuzz.h"
#include "term/json.h"
#include "serve/http.h"
#include "serve/stream.h"
#include "serve/websocket.h"
#include "term/term.h"

static void check_value(const struct buf *value)
{
    struct buf text;
    buf_init(&text);
    FUZZ_CHECK(term_check(value->data, value->len, 0) == 0);
    FUZZ_CHECK(json_write(&text, value->data, value->len) == 0);
    buf_fini(&text);
}

/* Returns the bytes used. An upload is dropped at its end, as after its response. */
static size_t read_upload(struct stream *s, const uint8_t *data, size_t len, bool *last)
{
    bool is_arriving = http_upload_state(s->http) == UPLOAD_ARRIVING;
    size_t before = http_buffered(s->http), used = is_arriving ? http_upload_feed(s->http, data, len) : 0;
    FUZZ_CHECK(used <= len && http_buffered(s->http) - before <= used);

    enum http_upload state = http_upload_state(s->http);
    FUZZ_CHECK(state != UPLOAD_ARRIVING || used == len);
    *last = state == UPLOAD_MALFORMED;
    if (state == UPLOAD_COMPLETE) {
        http_free(s->http);
        s->http = NULL;
    }
    return used;
}

/* Reads messages as a connection does. The bytes of an incomplete message are passed again when more data arrives. */
static size_t read_all(struct stream *s, const struct serve_options *o, const uint8_t *data, size_t len,
                       bool *last)
{
    size_t at = 0;
    while (at < len && !*last) {
        if (s->http && http_upload_state(s->http) != UPLOAD_NONE) {
            at += read_upload(s, data + at, len - at, last);
            continue;
        }

        struct buf value;
        struct build b;
        struct parsed found;
        buf_init(&value);
        build_init(&b, &value);
        bool whole = stream_read(s, o, data + at, len - at, &b, &found);
        FUZZ_CHECK(!whole || (found.used > 0 && found.used <= len - at));
        if (whole && !found.err && !found.empty)
            check_value(&value);
        buf_fini(&value);
        trace_unref(found.parent);
        if (!whole)
            break;
        *last = found.flags & PARSED_LAST;
        at += found.used;
    }
    return at;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len < 2)
        return 0;
    struct serve_options o = {.framing = (enum framing)(data[0] % FRAMING_COUNT), .max_message_bytes = 1000};
    struct stream s = {0};
    bool last = false;
    if (data[0] == 'w') { /* a WebSocket that has been accepted */
        o.framing = FRAMING_HTTP;
        s.websocket = websocket_new("", 0);
        FUZZ_CHECK(s.websocket);
        s.websocket->open = true;
    }
    if (data[0] == 'u') { /* a router with an upload route */
        o = (struct serve_options){.framing = FRAMING_HTTP, .max_message_bytes = 4};
        s.handler = HTTP_DECODES_JSON | HTTP_TAKES_UPLOADS;
    }
    size_t cut = data[1] < len - 2 ? data[1] : len - 2;
    size_t used = read_all(&s, &o, data + 2, cut, &last);
    (void)read_all(&s, &o, data + 2 + used, len - 2 - used, &last);
    stream_fini(&s);
    return 0;
}
