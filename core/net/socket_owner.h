/* socket_owner.h - asks the kernel which user owns the other end of a loopback connection; see sock_diag(7).
 * Threads: one thread at a time for each netlink socket. No call blocks.
 * Fails:   with an errno value. */
#ifndef NET_SOCKET_OWNER_H
#define NET_SOCKET_OWNER_H

#include <sys/types.h>

/* Opens a netlink socket, which the caller closes, and tries it on a listening TCP socket of this process.
 * Returns ENOTSUP and sets `why` if the lookup is unsupported, is forbidden or cannot tell users apart. Any
 * other error is a shortage of memory or descriptors. */
int socket_owner_open(int *netlink, int listener, const char **why);

/* Finds the owner of the other end of the connection `fd`. Returns ENOENT unless a process has that end open.
 * That excludes a connection that the peer has not accepted yet, so call this after data has arrived. */
int socket_owner_of_peer(int netlink, int fd, uid_t *owner);

#endif
