/* hello.c - fuzzes the decoders for node ids and for the body of a HELLO or HELLO_ACK. */
#include <string.h>
#include "base/err.h"
#include "fuzz.h"
#include "net/frame.h"
#include "net/hello.h"

static void parse_id(const uint8_t *data, size_t len)
{
    char id[NET_MAX_NODE_ID + 1], host[256];
    uint16_t port;
    if (len >= sizeof id)
        return;
    memcpy(id, data, len);
    id[len] = '\0';
    if (hello_parse_id(id, host, &port) == 0)
        FUZZ_CHECK(strlen(host) > 0 && strlen(host) < sizeof host);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    static const struct node_identity self = {.id = "b@127.0.0.1:2", .incarnation = 3, .host_id = 4};
    struct hello hello;
    struct buf out;
    parse_id(data, len);
    int err = hello_decode(data, len, &hello);
    FUZZ_CHECK(err == 0 || err == ERR_FORMAT || err == ERR_VERSION);
    if (err)
        return 0;
    (void)hello_check_receiver(&hello, &self);
    (void)hello_check_incarnation(&hello, self.incarnation, self.host_id);
    buf_init(&out);
    FUZZ_CHECK(hello_encode(&out, FRAME_HELLO, &hello) == 0);
    size_t body = out.len - FRAME_PREFIX - 1; /* without the fields of later releases */
    FUZZ_CHECK(body <= len && memcmp(out.data + FRAME_PREFIX + 1, data, body) == 0);
    buf_fini(&out);
    return 0;
}
