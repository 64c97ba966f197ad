/* ident.c - in Lua, a pid or a ref is a string. Each worker caches the results of parsing such strings, keyed
 * by the string's address. Lua may reuse an address for another string, so a cache hit also compares the
 * bytes. */
#include "vm/codec/ident.h"

#include <string.h>

#include "base/err.h"
#include "vm/state/error.h"

#define NS_PER_MS 1000000.0

static uint32_t slot_of(const char *address)
{
    uint64_t h = (uint64_t)(uintptr_t)address * 0x9e3779b97f4a7c15ull;
    return (uint32_t)(h >> 32) % VM_TEXTS;
}

static const struct text *find(struct vm *vm, const char *s, size_t len)
{
    struct text *e = &vm->texts[slot_of(s)];
    if (e->address == s && e->len == len && memcmp(e->text, s, len) == 0)
        return e;

    struct nodes *nodes = &vm->shared->rt->nodes;
    struct text fresh = {.address = s, .len = (uint32_t)len};
    if (len >= VM_TEXT_MAX)
        return NULL;

    if (pid_parse(nodes, s, len, &fresh.ref.owner) != 0) {
        if (ref_parse(nodes, s, len, &fresh.ref) != 0)
            return NULL;
        fresh.is_ref = true;
    }
    if (fresh.ref.owner.node == NODE_UNKNOWN)
        fresh.address = NULL; /* do not cache the result, because the node may become known later */

    memcpy(fresh.text, s, len);
    *e = fresh;
    return e;
}

/* Pushes the text of a pid or a ref, and caches what parsing it would give. */
static void push_parsed(lua_State *L, const char *text, size_t len, struct ref ident, bool is_ref)
{
    lua_pushlstring(L, text, len);
    if (len >= VM_TEXT_MAX)
        return;

    const char *s = strVdata(L->top - 1);
    struct text *e = &vm_state(L)->texts[slot_of(s)];
    e->address = s;
    e->len = (uint32_t)len;
    e->is_ref = is_ref;
    e->ref = ident;
    memcpy(e->text, text, len);
}

void ident_push_new(lua_State *L, const char *text, size_t len, struct pid pid)
{
    push_parsed(L, text, len, (struct ref){.owner = pid}, false);
}

void ident_learn(struct vm *vm, lua_State *L, int idx, struct pid pid)
{
    const GCstr *string = stack_string(L, idx);
    struct dest *d = ident_dests(vm, string);

    /* The first free entry of the set is used. In a full set, a counter chooses the entry to replace. */
    uint32_t way = 0;
    while (way < VM_DEST_WAYS && d[way].string)
        way++;
    d += way < VM_DEST_WAYS ? way : vm->next_dest++ % VM_DEST_WAYS;

    if (!string || pid.node == NODE_UNKNOWN || strdata(string)[0] != '<')
        return;

    /* The entry in vm.pinned keeps the string alive, so that no other string can get its address. */
    d->string = NULL;
    tab_store(L, tab_inner(vm->registry, vm->pinned), (int32_t)(d - vm->dests) + 1, tvalue_of_string(string));
    *d = (struct dest){string, pid};
}

/* A string that resembles a pid but is malformed, or has an unknown node, is encoded as a plain string. */
uint8_t ident_ext(struct vm *vm, const char *s, size_t len)
{
    struct ref ref = {0};
    uint8_t ext = 0;
    if (len < 9 || s[0] != '<' || s[len - 1] != '>')
        return 0;

    if (len < VM_TEXT_MAX) {
        const struct text *e = find(vm, s, len);
        if (!e || e->ref.owner.node == NODE_UNKNOWN)
            return 0;
        if (e->is_ref)
            return EXT_REF;
        return EXT_PID;
    }

    /* The string is too long for the cache. */
    const struct nodes *nodes = &vm->shared->rt->nodes;
    if (pid_parse(nodes, s, len, &ref.owner) == 0)
        ext = EXT_PID;
    else if (ref_parse(nodes, s, len, &ref) == 0)
        ext = EXT_REF;
    return ref.owner.node == NODE_UNKNOWN ? 0 : ext;
}

/* Parses the string at idx as a ref or a pid, depending on `is_ref`. A pid is returned in out->owner. */
static bool to_ident(lua_State *L, int idx, bool is_ref, struct ref *out)
{
    size_t len;
    if (lua_type(L, idx) != LUA_TSTRING)
        return false;
    const char *s = lua_tolstring(L, idx, &len);
    if (len < 8 || s[0] != '<')
        return false;

    struct vm *vm = vm_state(L);
    const struct proc *owner = is_ref ? NULL : pid_string_owner(vm, lua_topointer(L, idx));
    if (owner) {
        out->owner = owner->pid;
        return true;
    }

    struct nodes *nodes = &vm->shared->rt->nodes;
    if (len >= VM_TEXT_MAX)
        return (is_ref ? ref_parse(nodes, s, len, out) : pid_parse(nodes, s, len, &out->owner)) == 0;

    const struct text *e = find(vm, s, len);
    if (!e || e->is_ref != is_ref)
        return false;
    *out = e->ref;
    return true;
}

bool vm_to_pid(lua_State *L, int idx, struct pid *pid)
{
    struct ref ident;
    bool found = to_ident(L, idx, false, &ident);
    if (found)
        *pid = ident.owner;
    return found;
}

struct pid vm_check_pid(lua_State *L, int idx)
{
    struct pid pid = PID_NONE;
    if (!vm_to_pid(L, idx, &pid))
        vm_raise_argument(L, "pid", "a pid", idx);
    return pid;
}

bool vm_to_ref(lua_State *L, int idx, struct ref *ref)
{
    return to_ident(L, idx, true, ref);
}

void vm_push_pid(lua_State *L, struct pid pid)
{
    struct vm *vm = vm_state(L);
    char text[PID_TEXT_MAX];
    if (pid_is_none(pid)) {
        lua_pushnil(L);
        return;
    }

    struct text *e = &vm->formats[(pid.slot ^ pid.gen) % VM_TEXTS];
    if (e->len && pid_eq(e->ref.owner, pid)) {
        lua_pushlstring(L, e->text, e->len);
        return;
    }

    size_t len = pid_format(&vm->shared->rt->nodes, pid, text);
    if (len < VM_TEXT_MAX) {
        memcpy(e->text, text, len);
        e->len = (uint32_t)len;
        e->ref.owner = pid;
    }
    lua_pushlstring(L, text, len);
}

void vm_push_ref(lua_State *L, struct ref ref)
{
    char text[PID_TEXT_MAX];
    size_t len = ref_format(&vm_rt(L)->nodes, ref, text);
    if (nodes_is_self(&vm_rt(L)->nodes, ref.owner.node)) /* most refs come back, to reply or to cancel */
        push_parsed(L, text, len, ref, true);
    else
        lua_pushlstring(L, text, len);
}

bool vm_check_dest(lua_State *L, int idx, const char *argument, struct pid *pid)
{
    size_t len;
    *pid = PID_NONE;
    if (lua_type(L, idx) != LUA_TSTRING) {
        vm_raise_argument(L, argument, "a pid, a registered name or { name =, node = }", idx);
        return false;
    }

    if (vm_to_pid(L, idx, pid))
        return !pid_is_none(*pid);

    const char *s = lua_tolstring(L, idx, &len);
    if (len > 2 && s[0] == '<' && s[1] == '@')
        vm_raise_argument(L, argument,
                          "a pid or a registered name (use dozor.whereis to resolve an address to a pid)",
                          idx);
    if (len == 0 || s[0] == '<' || len > NAME_BYTES_MAX)
        vm_raise_argument(L, argument, "a pid or a registered name", idx);

    *pid = rt_whereis(vm_rt(L), s, len);
    return !pid_is_none(*pid);
}

bool vm_check_named(lua_State *L, int idx, const char *argument, struct named_dest *n)
{
    const char *why;
    if (!lua_istable(L, idx))
        return false;

    lua_getfield(L, idx, "name");
    lua_getfield(L, idx, "node");
    if (lua_type(L, -2) != LUA_TSTRING || lua_type(L, -1) != LUA_TSTRING)
        vm_raise_argument(L, argument, "a pid, a registered name or { name =, node = }", idx);

    n->name = lua_tolstring(L, -2, &n->name_len);
    n->node = lua_tolstring(L, -1, &n->node_len);
    if (node_id_parse(n->node, n->node_len, NULL, NULL, NULL, &why))
        vm_raise(L, ERR_NODEID, "%s is not a valid node id: %s", n->node, why);
    return true;
}

uint64_t vm_check_time(lua_State *L, int idx, const char *argument, uint64_t absent_ns)
{
    if (lua_isnoneornil(L, idx))
        return absent_ns;
    if (lua_topointer(L, idx) == vm_state(L)->infinity)
        return TIME_FOREVER;

    double ms = lua_type(L, idx) == LUA_TNUMBER ? lua_tonumber(L, idx) : -1;
    /* The negated comparison also rejects NaN. */
    if (!(ms >= 0))
        vm_raise_argument(L, argument, "milliseconds (a number >= 0) or \"infinity\"", idx);
    return ms * NS_PER_MS >= 9e18 ? TIME_FOREVER : (uint64_t)(ms * NS_PER_MS);
}

/* As delays, these are 51 and 95 years, so a round 50 or 100 years can still stand for "never". */
#define YEAR_2020_MS 1.6e12
#define YEAR_2065_MS 3e12

uint64_t vm_check_delay(lua_State *L, int idx, const char *argument)
{
    if (lua_isnoneornil(L, idx))
        vm_raise_argument(L, argument, "milliseconds (a number >= 0) or \"infinity\"", idx);

    uint64_t ns = vm_check_time(L, idx, argument, 0);
    if (ns >= (uint64_t)(YEAR_2020_MS * NS_PER_MS) && ns < (uint64_t)(YEAR_2065_MS * NS_PER_MS))
        vm_raise_argument(L, argument, "a delay, not a time since 1970 (subtract dozor.wall_ms())", idx);
    return ns;
}
