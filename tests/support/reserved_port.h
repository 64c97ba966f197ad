/* reserved_port.h - a port that a C test must know before its server starts. */
#ifndef TESTS_RESERVED_PORT_H
#define TESTS_RESERVED_PORT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <arpa/inet.h>
#include <sys/socket.h>

/* Returns a port of 127.0.0.1 that the kernel picks. It stays bound until the program exits, so the kernel does
 * not pick it again. A server that sets SO_REUSEADDR can still listen on it. */
static inline uint16_t reserved_port(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    int one = 1, fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one), 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, len), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &len), 0);
    return ntohs(address.sin_port);
}

#endif
