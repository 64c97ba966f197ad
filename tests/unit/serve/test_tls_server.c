/* test_tls_server.c - the limit on unfinished handshakes, and the renewal of a server's certificate. */
#include "serve/tls_server.h"

#include <sys/resource.h>
#include <sys/socket.h>

#include "../proc/stepped_runtime.h"
#include "../net/certificates.h"
#include "term/read.h"

#define PLACES  2
#define CLIENTS 5

static struct certificates certs;

/* A server with PLACES for each worker, and clients on the first worker that have not asked for one yet. */
struct scene {
    struct stepped_runtime runtime;
    struct thread *t;
    struct tls_server *server;
    struct handshake clients[CLIENTS];
};

static void scene_init(struct scene *s)
{
    stepped_init(&s->runtime);
    s->t = &s->runtime.threads[1];
    struct tls_files files = {certs.cert, certs.key, NULL};
    assert_int_equal(tls_server_new(&s->server, &files, TLS_HANDSHAKES_MAX / PLACES, NULL, NULL, 0), 0);

    for (int i = 0; i < CLIENTS; i++)
        s->clients[i] = (struct handshake){.owner = &stepped_actor(&s->runtime, 1, 'c')->proc, .fd = -1};
}

/* stepped_fini checks that no timer is left. */
static void scene_fini(struct scene *s)
{
    for (int i = 0; i < CLIENTS; i++)
        tls_server_release(s->server, s->t, &s->clients[i]);
    tls_server_delete(s->server);
    stepped_fini(&s->runtime);
}

static bool admit(struct scene *s, int client)
{
    return tls_server_admit(s->server, s->t, &s->clients[client]);
}

/* Each letter is one client's place: none (-), waiting, queued, admitted or evicted. */
static void expect_places(const struct scene *s, const char *expected)
{
    char places[CLIENTS + 1] = "";
    for (int i = 0; i < CLIENTS; i++)
        places[i] = "-wqae"[s->clients[i].place];
    assert_string_equal(places, expected);
}

static void clients_beyond_the_limit_wait_and_the_newest_gets_the_next_place(void **state)
{
    (void)state;
    struct scene s;
    scene_init(&s);
    for (int i = 0; i < 4; i++)
        assert_int_equal(admit(&s, i), i < PLACES);
    stepped_pass_ms(&s.runtime, TLS_STALLED_MS - 1);
    expect_places(&s, "aaww-");

    tls_server_release(s.server, s.t, &s.clients[0]);
    expect_places(&s, "-awa-");
    assert_int_equal(s.clients[3].owner->state, PROC_READY);
    assert_true(admit(&s, 3));
    scene_fini(&s);
}

static void stalled_handshake_is_evicted_only_for_a_waiting_client(void **state)
{
    (void)state;
    struct scene s;
    scene_init(&s);
    assert_true(admit(&s, 0) && admit(&s, 1));
    stepped_pass_ms(&s.runtime, 10 * TLS_STALLED_MS);
    expect_places(&s, "aa---");

    assert_true(admit(&s, 2));
    expect_places(&s, "eaa--");
    assert_int_equal(s.clients[0].owner->state, PROC_READY);
    assert_false(admit(&s, 0));

    assert_true(admit(&s, 3));
    assert_false(admit(&s, 4));
    stepped_pass_ms(&s.runtime, TLS_STALLED_MS);
    expect_places(&s, "eeeaa");
    scene_fini(&s);
}

static void time_that_the_server_takes_does_not_count_against_a_client(void **state)
{
    (void)state;
    struct scene s;
    int fds[2];
    scene_init(&s);
    assert_true(admit(&s, 0) && admit(&s, 1) && !admit(&s, 2));

    /* The first client's bytes are unread, and the second client has just got the server's answer. */
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
    assert_int_equal(write(fds[1], "x", 1), 1);
    s.clients[0].fd = fds[0];
    stepped_pass_ms(&s.runtime, TLS_STALLED_MS - 1);
    tls_server_await_client(s.server, s.t, &s.clients[1]);
    stepped_pass_ms(&s.runtime, 1);
    expect_places(&s, "aaw--");

    /* A client cannot keep its place forever by always having unread bytes. */
    for (int i = 0; i < 6; i++) {
        expect_places(&s, "aaw--");
        stepped_pass_ms(&s.runtime, TLS_STALLED_MS / 2);
        tls_server_await_client(s.server, s.t, &s.clients[1]);
    }
    expect_places(&s, "eaa--");

    close(fds[0]);
    close(fds[1]);
    scene_fini(&s);
}

static void client_that_stops_waiting_evicts_nobody(void **state)
{
    (void)state;
    struct scene s;
    scene_init(&s);
    assert_true(admit(&s, 0) && admit(&s, 1) && !admit(&s, 2));

    tls_server_release(s.server, s.t, &s.clients[2]);
    stepped_pass_ms(&s.runtime, TLS_STALLED_MS);
    expect_places(&s, "aa---");
    scene_fini(&s);
}

static void replacement_of_a_lost_worker_has_all_places(void **state)
{
    (void)state;
    struct scene s;
    struct thread lost;
    scene_init(&s);
    thread_init(&lost, &s.runtime.rt, s.t->index);

    struct proc running = {.state = PROC_RUNNING};
    struct handshake abandoned[PLACES] = {{.owner = &running}, {.owner = &running}};
    for (int i = 0; i < PLACES; i++)
        assert_true(tls_server_admit(s.server, &lost, &abandoned[i]));

    assert_true(admit(&s, 0) && admit(&s, 1));
    thread_fini(&lost);
    scene_fini(&s);
}

static void handshakes_start_a_few_at_a_time_and_in_order(void **state)
{
    (void)state;
    struct scene s;
    struct tls_server *server;
    struct handshake burst[10];
    scene_init(&s);
    struct tls_files files = {.cert = certs.cert, .key = certs.key};
    assert_int_equal(tls_server_new(&server, &files, 1, NULL, NULL, 0), 0);

    for (int i = 0; i < 10; i++) {
        burst[i] = s.clients[0];
        assert_int_equal(tls_server_admit(server, s.t, &burst[i]), i < 8);
    }

    /* A handshake that fails at once has still cost a signature. */
    tls_server_release(server, s.t, &burst[0]);
    assert_int_equal(burst[8].place, HANDSHAKE_QUEUED);
    tls_server_end_start(server, s.t, &burst[0]);
    assert_int_equal(burst[8].place, HANDSHAKE_ADMITTED);
    assert_int_equal(burst[9].place, HANDSHAKE_QUEUED);

    for (int i = 0; i < 10; i++)
        tls_server_release(server, s.t, &burst[i]);
    tls_server_delete(server);
    scene_fini(&s);
}

static int64_t expiry_of(struct tls_server *server)
{
    struct build b = BUILD_EMPTY;
    struct read r;
    uint32_t count;
    int64_t expires_at;
    tls_server_build_chain(server, &b);

    read_init(&r, b.buf->data, b.buf->len);
    assert_int_equal(read_array(&r, &count), 0);
    assert_true(read_find_int(r.at, (size_t)(r.end - r.at), "expires_at", &expires_at));
    build_fini(&b);
    return expires_at;
}

static void renewal_that_finds_no_free_descriptor_is_tried_again(void **state)
{
    (void)state;
    struct scene s;
    struct rlimit limit;
    scene_init(&s);
    int64_t before = expiry_of(s.server);
    certificates_renew(&certs, 2 * CERTIFICATES_YEAR, NULL);

    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, limit.rlim_max}), 0);
    int64_t meanwhile = expiry_of(s.server);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);

    assert_int_equal(meanwhile, before);
    assert_true(expiry_of(s.server) > before);
    scene_fini(&s);
}

static void expired_certificate_does_not_replace_a_valid_one(void **state)
{
    (void)state;
    struct scene s;
    scene_init(&s);
    int64_t before = expiry_of(s.server);
    certificates_renew(&certs, -3600, NULL);
    assert_int_equal(expiry_of(s.server), before);

    certificates_renew(&certs, 3 * CERTIFICATES_YEAR, NULL);
    assert_true(expiry_of(s.server) > before);
    scene_fini(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(clients_beyond_the_limit_wait_and_the_newest_gets_the_next_place),
        cmocka_unit_test(stalled_handshake_is_evicted_only_for_a_waiting_client),
        cmocka_unit_test(time_that_the_server_takes_does_not_count_against_a_client),
        cmocka_unit_test(client_that_stops_waiting_evicts_nobody),
        cmocka_unit_test(replacement_of_a_lost_worker_has_all_places),
        cmocka_unit_test(handshakes_start_a_few_at_a_time_and_in_order),
        cmocka_unit_test(renewal_that_finds_no_free_descriptor_is_tried_again),
        cmocka_unit_test(expired_certificate_does_not_replace_a_valid_one),
    };

    certificates_make(&certs);
    int failures = cmocka_run_group_tests(tests, NULL, NULL);
    certificates_remove(&certs);
    return failures;
}
