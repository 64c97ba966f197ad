/* The kernel queues its reply before `send` returns, so each request is followed by exactly one `recv`. */
#include "net/socket_owner.h"
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define DEFAULT_OVERFLOW_UID 65534

union address {
    struct sockaddr_in6 six;
    struct sockaddr_in four;
    struct sockaddr any;
};

static void copy_address(const union address *from, __be32 ip[static 4], __be16 *port)
{
    *port = from->four.sin_port; /* sin6_port has the same offset */
    if (from->any.sa_family == AF_INET)
        ip[0] = from->four.sin_addr.s_addr;
    else
        memcpy(ip, &from->six.sin6_addr, sizeof(from->six.sin6_addr));
}

/* Finds the TCP socket at `local` that is connected to `remote`, or else the listener at `local`. */
static int find_socket(int netlink, const union address *local, const union address *remote,
                       struct inet_diag_msg *found)
{
    struct {
        struct nlmsghdr header;
        struct inet_diag_req_v2 body;
    } request = {
        .header = {.nlmsg_len = sizeof(request),
                   .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                   .nlmsg_flags = NLM_F_REQUEST},
        .body = {.sdiag_family = (uint8_t)local->any.sa_family,
                 .sdiag_protocol = IPPROTO_TCP,
                 .id.idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}},
    };
    copy_address(local, request.body.id.idiag_src, &request.body.id.idiag_sport);
    copy_address(remote, request.body.id.idiag_dst, &request.body.id.idiag_dport);

    struct {
        struct nlmsghdr header;
        union {
            struct inet_diag_msg socket;
            struct nlmsgerr failure;
        };
    } reply = {0};
    if (send(netlink, &request, sizeof(request), 0) < 0 || recv(netlink, &reply, sizeof(reply), 0) < 0)
        return errno;
    if (reply.header.nlmsg_type == NLMSG_ERROR && reply.failure.error)
        return -reply.failure.error;
    if (reply.header.nlmsg_type != SOCK_DIAG_BY_FAMILY)
        return EPROTO;

    /* A socket without an inode is closed or not yet accepted, and the kernel may report it as root's. */
    *found = reply.socket;
    return found->idiag_inode ? 0 : ENOENT;
}

static int find_listener(int netlink, int listener, struct inet_diag_msg *found)
{
    union address here = {0};
    socklen_t len = sizeof(here);
    if (getsockname(listener, &here.any, &len))
        return errno;

    /* No connection has port 0, so only the listener can match. */
    union address nowhere = here;
    nowhere.four.sin_port = 0;
    return find_socket(netlink, &here, &nowhere, found);
}

/* Returns the last number on the first line of a file, or `fallback` if the file is empty or unreadable. */
static unsigned long read_number(const char *path, unsigned long fallback)
{
    char line[64];
    FILE *file = fopen(path, "re");
    if (!file)
        return fallback;

    bool has_line = fgets(line, sizeof(line), file) != NULL;
    fclose(file);
    if (!has_line)
        return fallback;

    const char *space = strrchr(line, ' ');
    return strtoul(space ? space : line, NULL, 10);
}

/* True if other users may appear to have this process's uid. A user namespace shows every user that it does
 * not map as the overflow uid. */
static bool is_own_uid_ambiguous(void)
{
    bool maps_every_user = read_number("/proc/self/uid_map", 0) == UINT32_MAX;
    return !maps_every_user && geteuid() == read_number("/proc/sys/kernel/overflowuid", DEFAULT_OVERFLOW_UID);
}

static bool is_shortage(int err)
{
    return err == EMFILE || err == ENFILE || err == ENOMEM || err == ENOBUFS;
}

int socket_owner_open(int *netlink, int listener, const char **why)
{
    struct inet_diag_msg found = {0};
    bool is_ambiguous = is_own_uid_ambiguous();
    int fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    int err = fd < 0 ? errno : find_listener(fd, listener, &found);
    if (!err && !is_ambiguous && found.idiag_uid == geteuid()) {
        *netlink = fd;
        return 0;
    }

    if (fd >= 0)
        close(fd);
    if (is_shortage(err))
        return err;

    *why = err ? "netlink's sock_diag is unsupported or forbidden"
               : "the node's uid does not identify one user in its user namespace";
    return ENOTSUP;
}

int socket_owner_of_peer(int netlink, int fd, uid_t *owner)
{
    union address here = {0}, there = {0};
    socklen_t len = sizeof(here);
    if (getsockname(fd, &here.any, &len) || getpeername(fd, &there.any, &len))
        return errno == ENOTCONN ? ENOENT : errno;

    struct inet_diag_msg found = {0};
    int err = find_socket(netlink, &there, &here, &found);
    if (err)
        return err;

    /* The peer's socket is gone, and a listener on its port may belong to a different user. */
    if (found.idiag_state == TCP_LISTEN)
        return ENOENT;

    *owner = found.idiag_uid;
    return 0;
}
