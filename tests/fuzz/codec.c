/* codec.c - fuzzes the conversion of validated terms to Lua values and back. All inputs share one Lua state. */
#include "../unit/vm/machine.h"
#include "fuzz.h"
#include "vm/vm.h"

struct round {
    const uint8_t *data;
    size_t len;
    struct buf *out;
};

static int there_and_back(lua_State *L)
{
    struct round *r = lua_touserdata(L, 1);
    decode_value(L, r->data, r->len, 0);
    encode_value(L, -1, "value", ENCODE_LOSSY, r->out);
    return 0;
}

static void go_round(lua_State *L, const uint8_t *data, size_t len, struct buf *out)
{
    struct round r = {data, len, out};
    buf_init(out);
    int status = lua_cpcall(L, there_and_back, &r);
    if (status)
        fprintf(stderr, "%s\n", lua_tostring(L, -1));
    FUZZ_CHECK(status == 0);
    FUZZ_CHECK(term_check(out->data, out->len, 0) == 0);
}

static struct machine *m;

static void end(void)
{
    machine_delete(m);
}

static void begin(void)
{
    if (m)
        return;
    m = machine_new();
    atexit(end);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct buf first, second;
    if (term_check(data, len, 0) || len > 65536)
        return 0;
    begin();
    lua_State *L = vm_main(machine_vm(m, 1));
    go_round(L, data, len, &first);
    go_round(L, first.data, first.len, &second);
    FUZZ_CHECK(first.len == second.len); /* the order of a table's keys may differ */
    buf_fini(&first);
    buf_fini(&second);
    return 0;
}
