/* membership.c - fuzzes the messages outside a session: node lists, and queries and replies about a suspect node. */
#include "fuzz_world.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    fuzz_world(data, len, true);
    return 0;
}
