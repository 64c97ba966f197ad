/* cluster.c - Lua functions for this host's node id and its view of the cluster-wide names. */
#include <string.h>

#include "base/err.h"
#include "vm/state/error.h"
#include "vm/codec/ident.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

static int node(lua_State *L)
{
    lua_pushstring(L, nodes_self_id(&vm_rt(L)->nodes));
    return 1;
}

/* is_clustered() -> true if this host has joined a cluster and therefore has its own node id */
static int is_clustered(lua_State *L)
{
    lua_pushboolean(L, nodes_self_is_named(&vm_rt(L)->nodes));
    return 1;
}

/* is_loopback(host) -> boolean */
static int is_loopback(lua_State *L)
{
    size_t len;
    const char *host = luaL_checklstring(L, 1, &len);
    lua_pushboolean(L, node_host_is_loopback(host, len));
    return 1;
}

/* is_node_id(value) -> true, or false and the reason why the value is not a valid node id */
static int is_node_id(lua_State *L)
{
    size_t len;
    const char *why = "it is not a string";
    const char *id = lua_type(L, 1) == LUA_TSTRING ? lua_tolstring(L, 1, &len) : NULL;
    bool is_valid = id && node_id_parse(id, len, NULL, NULL, NULL, &why) == OK;

    lua_pushboolean(L, is_valid);
    if (is_valid)
        return 1;
    lua_pushstring(L, why);
    return 2;
}

/* global_whereis(name) -> the pid in this node's copy of the cluster-wide names, or nil */
static int global_whereis(lua_State *L)
{
    size_t len;
    const char *name = luaL_checklstring(L, 1, &len);
    struct rt *rt = vm_rt(L);
    struct pid pid = PID_NONE;
    if (rt->ports.global_whereis)
        pid = rt->ports.global_whereis(rt->ports.remote, name, len);

    vm_push_pid(L, pid);
    return 1;
}

static void mark(struct thread *t, void *arg)
{
    struct pid pid;
    memcpy(&pid, arg, sizeof pid);

    struct slot *slot = table_find(&t->rt->table, pid);
    if (slot && atomic_load_explicit(&slot->thread, memory_order_acquire) == t->index && slot->proc)
        slot->proc->flags |= PROC_GLOBAL;
}

/* mark_global(pid): flags a local process so that its exit unregisters its cluster-wide names. The flag is
 * set on the process's own thread, because no other thread may write its flags. */
static int mark_global(lua_State *L)
{
    struct pid pid;
    struct thread *t = vm_thread(L);
    if (!vm_to_pid(L, 1, &pid) || !nodes_is_self(&t->rt->nodes, pid.node))
        return 0;
    struct slot *slot = table_find(&t->rt->table, pid);
    if (!slot || slot_is_system(slot))
        return 0;

    uint32_t thread = atomic_load_explicit(&slot->thread, memory_order_acquire);
    if (thread == t->index)
        mark(t, &pid);
    else if (thread_post_copy(t, thread, mark, &pid, sizeof pid))
        return vm_raise(L, ERR_NOMEM, "out of memory");
    return 0;
}

const luaL_Reg lib_cluster[] = {
    {"node", node},
    {"is_clustered", is_clustered},
    {"is_loopback", is_loopback},
    {"is_node_id", is_node_id},
    {"global_whereis", global_whereis},
    {"mark_global", mark_global},
    {NULL, NULL},
};
