/* placement.c - fuzzes the placement table with paths and epochs from other nodes, which arrive in any order. */
#include <string.h>
#include "base/err.h"
#include "cluster/placement.h"
#include "fuzz.h"

static bool is_alive(void *ctx, struct pid pid)
{
    return (*(const uint64_t *)ctx >> pid.slot % 64 & 1) == 0;
}

static bool is_lost(void *ctx, uint32_t node)
{
    return *(const uint64_t *)ctx & node;
}

static uint32_t superseded;

static void count(void *ctx, struct pid pid)
{
    (void)ctx;
    (void)pid;
    superseded++;
}

static void look(void *ctx, const struct place_key *key)
{
    (void)ctx;
    FUZZ_CHECK(placement_check_key(key) == 0);
}

static void act(struct placement *p, struct fuzz_input *in, uint64_t *dead)
{
    struct place_key key, found;
    static struct place_text text;
    unsigned what = fuzz_u8(in);
    struct pid pid = {0, fuzz_u8(in) + 1u, 1};
    uint32_t olds;
    key.path = (const char *)fuzz_piece(in, &key.path_len);
    key.epoch = (const char *)fuzz_piece(in, &key.epoch_len);
    if (what & 128)
        *dead ^= 1ull << pid.slot % 64;
    if (key.path_len == 0 || placement_check_key(&key))
        return;
    FUZZ_CHECK(epoch_compare(key.epoch, key.epoch_len, key.epoch, key.epoch_len) == 0);
    bool may = placement_may(p, &key) == 0;
    if (what & 1) {
        superseded = 0;
        FUZZ_CHECK(placement_supersede(p, &key, what & 2, &olds) == 0 && olds == superseded);
    }
    if ((what & 4) && may && !placement_of(p, pid, &found, &text)) {
        int err = what & 64 ? placement_note(p, &key, pid) : placement_add(p, &key, pid, what >> 4 & 3);
        FUZZ_CHECK(!err || err == ERR_SUPERSEDED);
        if (!err)
            FUZZ_CHECK(placement_of(p, pid, &found, &text) && found.path_len == key.path_len);
    }
    if ((what & 8) && !memchr(key.path, '@', key.path_len)) { /* a named root, whose epochs are remembered */
        placement_record_remote(p, &key);
        uint64_t first = placement_next_root(p, key.path, key.path_len, 5);
        uint64_t second = placement_next_root(p, key.path, key.path_len, 5);
        FUZZ_CHECK(first < second);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct fuzz_input in = {data, len};
    struct placement p;
    uint64_t dead = 0;
    placement_init(&p, &(struct placement_ports){&dead, is_alive, is_lost, count});
    while (in.left > 0)
        act(&p, &in, &dead);
    placement_each(&p, look, NULL);
    placement_fini(&p);
    return 0;
}
