#include "vm/state/named_dest.h"

#include <string.h>

#include "base/ascii.h"
#include "base/err.h"

bool named_dest_is_local(const struct named_dest *n, const struct rt *rt)
{
    const char *self = nodes_self_id(&rt->nodes);
    return ascii_equals(n->node, n->node_len, self);
}

struct pid named_dest_placeholder(const struct named_dest *n, const struct nodes *nodes)
{
    return (struct pid){nodes_find(nodes, n->node, n->node_len), 0, 0};
}

struct named_dest named_dest_copy(const struct named_dest *n, char *room)
{
    if (n->name_len)
        memcpy(room, n->name, n->name_len);
    if (n->node_len)
        memcpy(room + n->name_len, n->node, n->node_len);
    return (struct named_dest){room, room + n->name_len, n->name_len, n->node_len};
}

int named_dest_send(const struct named_dest *n, struct thread *t, struct msg **take)
{
    const struct ports *ports = &t->rt->ports;
    if (!ports->wire_named)
        return ERR_NOCONNECTION;
    return ports->wire_named(ports->remote, t, n->node, n->node_len, n->name, n->name_len, take);
}
