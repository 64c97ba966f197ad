/* The states of a peer's socket. integration/peer_users.sh covers other users and IPv6. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <errno.h>
#include <netinet/in.h>
#include <unistd.h>
#include "net/socket_owner.h"

static void peer_has_an_owner_only_between_accept_and_close(void **state)
{
    (void)state;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0), netlink;
    assert_int_equal(bind(listener, (struct sockaddr *)&address, len), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&address, &len), 0);

    const char *why;
    int err = socket_owner_open(&netlink, listener, &why);
    if (err == ENOTSUP) {
        close(listener);
        skip();
    }
    assert_int_equal(err, 0);

    for (int resets = 0; resets < 2; resets++) {
        uid_t owner = geteuid() + 1;
        int client = socket(AF_INET, SOCK_STREAM, 0);
        assert_int_equal(connect(client, (struct sockaddr *)&address, len), 0);
        assert_int_equal(socket_owner_of_peer(netlink, client, &owner), ENOENT);

        /* A node that refuses a peer shuts down its end like this, and the refusal must still be read. */
        int server = accept(listener, NULL, NULL);
        assert_int_equal(shutdown(server, SHUT_WR), 0);
        assert_int_equal(socket_owner_of_peer(netlink, client, &owner), 0);
        assert_int_equal(owner, geteuid());

        struct linger linger = {.l_onoff = resets};
        assert_int_equal(setsockopt(server, SOL_SOCKET, SO_LINGER, &linger, sizeof linger), 0);
        close(server);
        assert_int_equal(socket_owner_of_peer(netlink, client, &owner), ENOENT);
        close(client);
    }

    close(netlink);
    close(listener);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(peer_has_an_owner_only_between_accept_and_close)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
