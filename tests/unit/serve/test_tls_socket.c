/* test_tls_socket.c - the TLS layer of one connection. tests/integration/tls.sh has the real clients. */
#include "tls_pair.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include "term/read.h"

#define RECORD_WITH_OVERHEAD (16384 + 64)

static struct certificates certs;
static const int versions[] = {TLS1_2_VERSION, TLS1_3_VERSION};

static void connect_pair(struct pair *p, int version, bool needs_certificate)
{
    pair_open(p, &certs, version, needs_certificate);
    assert_true(tls_socket_is_handshaking(p->server));
    pair_settle(p);
    assert_false(tls_socket_is_handshaking(p->server));
    assert_string_equal(p->why, "");
}

static void client_that_does_not_read_holds_one_record_and_then_gets_every_byte(void **state)
{
    (void)state;
    static char bytes[300000];
    for (size_t i = 0; i < sizeof bytes; i++)
        bytes[i] = (char)(i % 251);

    for (size_t i = 0; i < 2; i++) {
        struct pair p;
        connect_pair(&p, versions[i], false);
        uv_buf_t parts[] = {{bytes, 10}, {bytes + 10, 16384}, {bytes + 16394, sizeof bytes - 16394}};
        pair_write(&p, parts, 3);
        pair_step_server(&p);
        assert_true(p.is_writing);
        assert_in_range(atomic_load(&p.options->unsent), 1, RECORD_WITH_OVERHEAD);

        pair_settle(&p);
        assert_int_equal(p.write_status, 0);
        assert_int_equal(p.client_got.len, sizeof bytes);
        assert_memory_equal(p.client_got.data, bytes, sizeof bytes);
        assert_int_equal(atomic_load(&p.options->unsent), 0);
        pair_close(&p);
    }
}

static void closing_during_a_write_releases_the_record(void **state)
{
    (void)state;
    static char bytes[100000];
    struct pair p;
    connect_pair(&p, TLS1_3_VERSION, false);
    pair_write(&p, &(uv_buf_t){bytes, sizeof bytes}, 1);
    assert_true(p.is_writing);

    pair_close(&p);
    assert_int_equal(p.write_status, UV_ECANCELED);
}

static void close_notify_ends_the_input_but_not_the_output(void **state)
{
    (void)state;
    for (size_t i = 0; i < 2; i++) {
        struct pair p;
        char reply[] = "reply";
        connect_pair(&p, versions[i], false);
        assert_int_equal(SSL_write(p.client, "last", 4), 4);
        assert_int_equal(SSL_shutdown(p.client), 0);
        pair_settle(&p);
        assert_int_equal(p.server_got.len, 4);
        assert_true(p.server_saw_eof);

        pair_write(&p, &(uv_buf_t){reply, 5}, 1);
        tls_socket_close(p.server);
        pair_settle(&p);
        assert_int_equal(p.client_got.len, 5);
        assert_int_equal(p.client_end, SSL_ERROR_ZERO_RETURN);
        pair_close(&p);
    }
}

static void more_than_eight_key_updates_in_one_read_fail_the_session(void **state)
{
    (void)state;
    struct pair p;
    connect_pair(&p, TLS1_3_VERSION, false);

    static const int counts[] = {8, 8, 9};
    for (size_t round = 0; round < 3; round++) {
        assert_string_equal(p.why, "");
        for (int i = 0; i < counts[round]; i++) {
            assert_int_equal(SSL_key_update(p.client, SSL_KEY_UPDATE_REQUESTED), 1);
            assert_int_equal(SSL_do_handshake(p.client), 1);
        }
        assert_int_equal(SSL_write(p.client, "x", 1), 1);
        pair_step_server(&p);
    }

    assert_string_equal(p.why, "too many key updates");
    assert_int_equal(p.server_got.len, 2);
    pair_close(&p);
}

static void unfinished_renegotiation_fails_the_session(void **state)
{
    (void)state;
    struct pair p;
    char hello[4096];
    connect_pair(&p, TLS1_2_VERSION, false);

    /* A long ticket spreads the ClientHello over two records. The server gets only the first of them whole. */
    char ticket[600] = "";
    assert_int_equal(SSL_set_session_ticket_ext(p.client, ticket, sizeof ticket), 1);
    assert_int_equal(SSL_set_max_send_fragment(p.client, 512), 1);
    assert_int_equal(SSL_renegotiate(p.client), 1);
    (void)SSL_do_handshake(p.client);
    ssize_t len = recv(p.fds[0], hello, sizeof hello, 0);
    assert_in_range(len, 560, sizeof hello);

    assert_false(tls_socket_receive(p.server, (uint8_t *)hello, (size_t)len - 1, &p.server_got, p.why));
    assert_string_equal(p.why, "renegotiation is not supported");
    pair_close(&p);
}

static void whole_renegotiation_fails_the_session(void **state)
{
    (void)state;
    struct pair p;
    connect_pair(&p, TLS1_2_VERSION, false);
    assert_int_equal(SSL_renegotiate(p.client), 1);
    (void)SSL_do_handshake(p.client);

    pair_step_server(&p);
    assert_string_equal(p.why, "renegotiation is not supported");
    pair_close(&p);
}

static void hello_that_is_large_or_has_a_long_list_is_refused(void **state)
{
    (void)state;
    for (int has_list = 0; has_list < 2; has_list++) {
        struct pair p;
        char ticket[9000] = "";
        pair_open(&p, &certs, versions[has_list], false);

        X509_NAME *empty = X509_NAME_new();
        STACK_OF(X509_NAME) *authorities = sk_X509_NAME_new_null();
        for (int i = 0; has_list && i < 200; i++)
            sk_X509_NAME_push(authorities, X509_NAME_dup(empty));
        SSL_set0_CA_list(p.client, authorities);
        X509_NAME_free(empty);
        if (!has_list)
            assert_int_equal(SSL_set_session_ticket_ext(p.client, ticket, sizeof ticket), 1);

        pair_settle(&p);
        assert_string_equal(p.why, "the ClientHello is too large");
        pair_close(&p);
    }
}

static void half_of_a_record_is_a_partial_record_until_the_rest_arrives(void **state)
{
    (void)state;
    struct pair p;
    uint8_t record[100];
    connect_pair(&p, TLS1_3_VERSION, false);
    assert_int_equal(SSL_write(p.client, "message", 7), 7);
    ssize_t len = recv(p.fds[0], record, sizeof record, 0);
    assert_false(tls_socket_has_partial_record(p.server));

    assert_true(tls_socket_receive(p.server, record, 10, &p.server_got, p.why));
    assert_true(tls_socket_has_partial_record(p.server));

    assert_true(tls_socket_receive(p.server, record + 10, (size_t)len - 10, &p.server_got, p.why));
    assert_false(tls_socket_has_partial_record(p.server));
    assert_int_equal(p.server_got.len, 7);
    pair_close(&p);
}

static void forged_record_fails_the_session_and_nothing_is_encrypted_afterwards(void **state)
{
    (void)state;
    struct pair p;
    char reply[] = "reply";
    static const char forged[] = "\x17\x03\x03\x00\x14"
                                 "01234567890123456789";
    connect_pair(&p, TLS1_3_VERSION, false);
    assert_int_equal(send(p.fds[1], forged, sizeof forged - 1, 0), sizeof forged - 1);

    pair_settle(&p);
    assert_string_not_equal(p.why, "");
    assert_int_equal(p.client_end, SSL_ERROR_SSL); /* the alert */
    assert_int_equal(tls_socket_try_write(p.server, &(uv_buf_t){reply, 5}, 1), UV_EPROTO);
    pair_close(&p);
}

static void description_names_the_version_and_any_client_certificate(void **state)
{
    (void)state;
    for (int has_certificate = 0; has_certificate < 2; has_certificate++) {
        struct pair p;
        struct build b = BUILD_EMPTY;
        const char *text;
        size_t len;
        connect_pair(&p, versions[has_certificate], has_certificate);
        tls_socket_describe(p.server, &b);
        assert_int_equal(build_done(&b), 0);

        assert_true(read_find_string(b.buf->data, b.buf->len, "version", &text, &len));
        assert_memory_equal(text, has_certificate ? "TLSv1.3" : "TLSv1.2", 7);
        assert_int_equal(read_find_string(b.buf->data, b.buf->len, "client_name", &text, &len),
                         has_certificate);
        assert_true(!has_certificate || (len == 9 && memcmp(text, "test node", len) == 0));
        build_fini(&b);
        pair_close(&p);
    }
}

/* Replaces the sockets of a pair that has not been stepped with the two ends of a TCP connection. */
static void use_tcp(struct pair *p)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0), client = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&address, len), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&address, &len), 0);
    assert_int_equal(connect(client, (struct sockaddr *)&address, len), 0);

    int ends[2] = {accept(listener, NULL, NULL), client};
    for (int i = 0; i < 2; i++) {
        assert_int_equal(fcntl(ends[i], F_SETFL, O_NONBLOCK), 0);
        assert_int_equal(dup2(ends[i], p->fds[i]), p->fds[i]);
        close(ends[i]);
    }
    close(listener);
}

static void end_of_a_tls_1_3_handshake_is_acknowledged_at_once(void **state)
{
    (void)state;
    struct pair p;
    int acks_at_once = 0;
    socklen_t len = sizeof acks_at_once;
    pair_open(&p, &certs, TLS1_3_VERSION, false);
    use_tcp(&p);

    /* The kernel itself begins to delay its ACKs only if the server has answered quickly. */
    while (tls_socket_is_handshaking(p.server)) {
        assert_int_equal(setsockopt(p.fds[0], IPPROTO_TCP, TCP_QUICKACK, &(int){0}, sizeof(int)), 0);
        pair_step_client(&p);
        pair_step_server(&p);
    }
    assert_string_equal(p.why, "");

    assert_int_equal(getsockopt(p.fds[0], IPPROTO_TCP, TCP_QUICKACK, &acks_at_once, &len), 0);
    assert_true(acks_at_once);
    pair_close(&p);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(client_that_does_not_read_holds_one_record_and_then_gets_every_byte),
        cmocka_unit_test(closing_during_a_write_releases_the_record),
        cmocka_unit_test(close_notify_ends_the_input_but_not_the_output),
        cmocka_unit_test(more_than_eight_key_updates_in_one_read_fail_the_session),
        cmocka_unit_test(unfinished_renegotiation_fails_the_session),
        cmocka_unit_test(whole_renegotiation_fails_the_session),
        cmocka_unit_test(hello_that_is_large_or_has_a_long_list_is_refused),
        cmocka_unit_test(half_of_a_record_is_a_partial_record_until_the_rest_arrives),
        cmocka_unit_test(forged_record_fails_the_session_and_nothing_is_encrypted_afterwards),
        cmocka_unit_test(end_of_a_tls_1_3_handshake_is_acknowledged_at_once),
        cmocka_unit_test(description_names_the_version_and_any_client_certificate),
    };

    certificates_make(&certs);
    int failures = cmocka_run_group_tests(tests, NULL, NULL);
    certificates_remove(&certs);
    return failures;
}
