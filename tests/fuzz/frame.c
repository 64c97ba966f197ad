/* frame.c - fuzzes the frame decoder. Encoding a decoded frame must reproduce its original bytes. */
#include <string.h>
#include "base/err.h"
#include "fuzz.h"
#include "net/frame.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct frame frame;
    size_t used;
    int got;
    for (size_t at = 0; (got = frame_decode(data + at, len - at, &frame, &used)) == 1; at += used) {
        struct buf out;
        FUZZ_CHECK(used > FRAME_PREFIX && used <= len - at);
        FUZZ_CHECK(frame.len <= used);
        buf_init(&out);
        FUZZ_CHECK(frame_encode(&out, &frame) == 0);
        FUZZ_CHECK(out.len == used && memcmp(out.data, data + at, used) == 0);
        buf_fini(&out);
    }
    FUZZ_CHECK(got == 0 || got == ERR_FORMAT);
    return 0;
}
