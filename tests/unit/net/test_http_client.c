/* test_http_client.c - the life of a transfer, and which addresses are public. tests/spec/http_client_spec.lua tests
 * requests against real servers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <netinet/in.h>
#include <semaphore.h>
#include <stdio.h>
#include <unistd.h>
#include "net/http_client.h"

struct fixture {
    int listener;
    sem_t finished;
    struct http_client *client;
    struct http_transfer *transfer;
    int peer; /* the server's end of the transfer's connection, after the request has arrived */
};

static void on_finished(void *ctx)
{
    sem_post(ctx);
}

static void open_fixture(struct fixture *f)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    char url[64], request[512];
    f->listener = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(f->listener, (struct sockaddr *)&address, len) || listen(f->listener, 1), 0);
    assert_int_equal(getsockname(f->listener, (struct sockaddr *)&address, &len), 0);
    snprintf(url, sizeof url, "http://127.0.0.1:%d/", ntohs(address.sin_port));
    sem_init(&f->finished, 0, 0);
    assert_int_equal(http_client_new(&f->client), 0);
    struct http_outbound outbound = {.url = url, .method = "GET", .headers = "", .max_body_bytes = 2};
    assert_int_equal(http_transfer_new(&f->transfer, f->client, &outbound, on_finished, &f->finished), 0);
    f->peer = accept(f->listener, NULL, NULL);
    assert_true(read(f->peer, request, sizeof request) > 0);
}

static void close_fixture(struct fixture *f)
{
    char byte;
    http_client_delete(f->client);
    assert_int_equal(read(f->peer, &byte, 1), 0);
    assert_int_equal(sem_trywait(&f->finished), -1);
    close(f->peer);
    close(f->listener);
}

static void finished_transfer_has_a_result(void **state)
{
    (void)state;
    static const char response[] = "HTTP/1.1 418 Teapot\r\nContent-Length: 2\r\n\r\nhi";
    struct fixture f;
    open_fixture(&f);
    assert_null(http_transfer_result(f.transfer));
    assert_int_equal(write(f.peer, response, sizeof response - 1), sizeof response - 1);
    sem_wait(&f.finished);
    const struct http_result *result = http_transfer_result(f.transfer);
    assert_null(result->error);
    assert_int_equal(result->status, 418);
    assert_int_equal(result->body.len, 2);
    assert_memory_equal(result->body.data, "hi", 2);
    http_transfer_delete(f.transfer);
    close_fixture(&f);
}

static void deleting_a_running_transfer_closes_its_connection_without_a_callback(void **state)
{
    (void)state;
    struct fixture f;
    char byte;
    open_fixture(&f);
    http_transfer_delete(f.transfer);
    assert_int_equal(read(f.peer, &byte, 1), 0);
    close_fixture(&f);
}

static void only_internet_addresses_are_public(void **state)
{
    (void)state;
    static const char *const public[] = {"1.1.1.1",         "172.32.0.1",   "100.128.0.1",
                                         "223.255.255.255", "2606:4700::1", "::ffff:8.8.8.8",
                                         "64:ff9b::808:808"};
    static const char *const special[] = {"0.0.0.0",
                                          "10.1.2.3",
                                          "100.64.0.1",
                                          "127.0.0.2",
                                          "169.254.169.254",
                                          "172.31.255.255",
                                          "192.168.1.1",
                                          "198.19.0.1",
                                          "224.0.0.1",
                                          "255.255.255.255",
                                          "::",
                                          "::1",
                                          "fe80::1",
                                          "fd00::1",
                                          "ff02::1",
                                          "::ffff:10.0.0.1",
                                          "64:ff9b::7f00:1",
                                          "2002:a00:1::",
                                          "2001::1",
                                          "2001:db8::",
                                          "example",
                                          ""};
    for (size_t i = 0; i < sizeof public / sizeof public[0]; i++)
        assert_true(http_address_is_public(public[i]));
    for (size_t i = 0; i < sizeof special / sizeof special[0]; i++)
        assert_false(http_address_is_public(special[i]));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(finished_transfer_has_a_result),
        cmocka_unit_test(deleting_a_running_transfer_closes_its_connection_without_a_callback),
        cmocka_unit_test(only_internet_addresses_are_public),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
