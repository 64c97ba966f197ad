#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>
#include <cmocka.h>
#include "base/err.h"
#include "certificates.h"
#include "net/tls.h"

/* OpenSSL reads the wall clock through these functions. The definitions here take precedence over the C library's. */
static time_t clock_moved_by;

__attribute__((visibility("default"))) time_t time(time_t *out)
{
    struct timespec t;
    clock_gettime(CLOCK_REALTIME, &t);
    t.tv_sec += clock_moved_by;
    if (out)
        *out = t.tv_sec;
    return t.tv_sec;
}

__attribute__((visibility("default"))) int gettimeofday(struct timeval *restrict out, void *restrict zone)
{
    (void)zone;
    *out = (struct timeval){.tv_sec = time(NULL)};
    return 0;
}

struct log_lines {
    unsigned count[LOG_OFF];
    char last[256];
};

static void keep_line(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                      size_t count)
{
    struct log_lines *lines = ctx;
    (void)fields, (void)count;
    lines->count[level]++;
    snprintf(lines->last, sizeof(lines->last), "%s", text);
}

static struct log_lines lines;
static const struct log logged = {.sink = keep_line, .ctx = &lines};

static int use_files(struct tls_context **out, const char *cert, const char *key, const char *ca,
                     char why[160])
{
    struct tls_files files = {.cert = cert, .key = key, .ca = ca};
    return tls_context_new_files(out, &files, &logged, why, why ? 160 : 0);
}

enum { CLIENT, SERVER };

struct pair {
    struct tls *ends[2];
    int results[2];
    struct buf wire[2]; /* the bytes that each side has written */
    struct buf read[2]; /* the bytes that each side has received */
};

static void carry(struct pair *p, int from)
{
    if (p->wire[from].len == 0)
        return; /* earlier input may not have been read yet */
    buf_fini(&p->read[!from]);
    p->read[!from] = p->wire[from];
    buf_init(&p->wire[from]);
    tls_input(p->ends[!from], p->read[!from].data, p->read[!from].len);
}

static void shake(struct pair *p, struct tls_context *client, struct tls_context *server)
{
    *p = (struct pair){0};
    for (int i = 0; i < 2; i++) {
        buf_init(&p->wire[i]);
        buf_init(&p->read[i]);
        assert_int_equal(tls_new(&p->ends[i], i == SERVER ? server : client, i == SERVER, &p->wire[i]), 0);
    }
    for (int i = 0; i < 8; i++) {
        if (p->results[i % 2] == 0)
            p->results[i % 2] = tls_handshake(p->ends[i % 2]);
        carry(p, i % 2);
    }
}

static void pair_close(struct pair *p)
{
    for (int i = 0; i < 2; i++) {
        tls_delete(p->ends[i]);
        buf_fini(&p->wire[i]);
        buf_fini(&p->read[i]);
    }
}

static void say(struct pair *p, int from, size_t len)
{
    struct buf got;
    uint8_t *data = malloc(len);
    assert_non_null(data);
    memset(data, 'x', len);
    buf_init(&got);
    assert_int_equal(tls_write(p->ends[from], data, len), 0);
    carry(p, from);
    int more;
    while ((more = tls_read(p->ends[!from], &got, 32768)) == 1)
        ;
    assert_int_equal(more, 0);
    assert_int_equal(got.len, len);
    assert_memory_equal(got.data, data, len);
    buf_fini(&got);
    free(data);
}

static void an_acceptor_with_two_secrets_accepts_only_those(void **state)
{
    (void)state;
    static const char *const secrets[] = {"old", "new", "bad"};
    struct tls_context *both, *single;
    struct pair p;
    assert_int_equal(tls_context_new_secret(&both, "old", 3), 0);
    assert_int_equal(tls_context_accept_secret(both, "new", 3), 0);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(tls_context_new_secret(&single, secrets[i], 3), 0);
        shake(&p, single, both);
        assert_int_equal(p.results[SERVER], i < 2 ? 1 : ERR_AUTH);
        pair_close(&p);
        shake(&p, both, single); /* a dialler uses only its own secret */
        assert_int_equal(p.results[CLIENT], i == 0 ? 1 : ERR_AUTH);
        pair_close(&p);
        tls_context_delete(single);
    }
    tls_context_delete(both);
}

static void matching_secrets_connect(void **state)
{
    (void)state;
    struct tls_context *c;
    struct pair p;
    assert_int_equal(tls_context_new_secret(&c, "secret", 6), 0);
    shake(&p, c, c);
    assert_int_equal(p.results[CLIENT], 1);
    assert_int_equal(p.results[SERVER], 1);
    say(&p, CLIENT, 1);
    say(&p, SERVER, 100000);
    pair_close(&p);
    tls_context_delete(c);
}

/* A machine's clock may also be corrected by decades, in either direction, long after the node has started. */
static void secret_does_not_expire(void **state)
{
    static const time_t jumps[] = {306, 100000, 40L * 365 * 86400, -306, -40L * 365 * 86400};
    (void)state;
    struct tls_context *old, *young;
    struct pair p;
    assert_int_equal(tls_context_new_secret(&old, "secret", 6), 0);
    for (size_t i = 0; i < sizeof(jumps) / sizeof(jumps[0]); i++) {
        clock_moved_by = jumps[i];
        assert_int_equal(tls_context_new_secret(&young, "secret", 6), 0);
        shake(&p, young, old);
        assert_int_equal(p.results[CLIENT], 1);
        assert_int_equal(p.results[SERVER], 1);
        pair_close(&p);
        shake(&p, old, young);
        assert_int_equal(p.results[CLIENT], 1);
        assert_int_equal(p.results[SERVER], 1);
        pair_close(&p);
        tls_context_delete(young);
    }
    clock_moved_by = 0;
    tls_context_delete(old);
}

static void different_secrets_fail_on_both_ends(void **state)
{
    (void)state;
    struct tls_context *a, *b;
    struct pair p;
    assert_int_equal(tls_context_new_secret(&a, "secret", 6), 0);
    assert_int_equal(tls_context_new_secret(&b, "secreT", 6), 0);
    assert_int_equal(tls_context_new_secret(&(struct tls_context *){NULL}, "", 0), ERR_CONFIG);
    shake(&p, a, b);
    assert_int_equal(p.results[CLIENT], ERR_AUTH);
    assert_int_equal(p.results[SERVER], ERR_AUTH);
    pair_close(&p);
    tls_context_delete(a);
    tls_context_delete(b);
}

static void certificates_from_the_same_ca_connect(void **state)
{
    (void)state;
    struct certificates files;
    struct tls_context *c, *none;
    struct pair p;
    char why[160] = "";
    certificates_make(&files);
    assert_int_equal(use_files(&c, files.cert, files.key, files.ca, why), 0);
    shake(&p, c, c);
    assert_int_equal(p.results[CLIENT], 1);
    assert_int_equal(p.results[SERVER], 1);
    say(&p, CLIENT, 70000);
    pair_close(&p);
    assert_int_equal(use_files(&none, files.cert, files.other_key, files.ca, why), ERR_CONFIG);
    assert_non_null(strstr(why, "key"));
    tls_context_delete(c);
    certificates_remove(&files);
}

/* A TLS 1.3 client finishes its handshake before the server has verified its certificate, and sees the refusal on its next read. */
static void a_certificate_of_another_ca_is_refused(void **state)
{
    (void)state;
    struct certificates one, other;
    struct tls_context *a, *b;
    struct pair p;
    struct buf got;
    certificates_make(&one);
    certificates_make(&other);
    assert_int_equal(use_files(&a, one.cert, one.key, one.ca, NULL), 0);
    assert_int_equal(use_files(&b, other.cert, other.key, one.ca, NULL), 0);
    buf_init(&got);
    shake(&p, a, b);
    assert_int_equal(p.results[CLIENT], ERR_AUTH);
    pair_close(&p);
    shake(&p, b, a);
    assert_int_equal(p.results[SERVER], ERR_AUTH);
    if (p.results[CLIENT] == 1)
        assert_int_equal(tls_read(p.ends[CLIENT], &got, 1), ERR_AUTH);
    pair_close(&p);
    buf_fini(&got);
    tls_context_delete(a);
    tls_context_delete(b);
    certificates_remove(&one);
    certificates_remove(&other);
}

/* Sends data in both directions, because a TLS 1.3 client sees a refusal only when it reads. */
static bool links(struct tls_context *a, struct tls_context *b, char why[160])
{
    struct pair p;
    shake(&p, a, b);
    bool up = p.results[CLIENT] == 1 && p.results[SERVER] == 1;
    snprintf(why, 160, "%s",
             p.results[CLIENT] == 1 ? tls_reason(p.ends[SERVER]) : tls_reason(p.ends[CLIENT]));
    pair_close(&p);
    return up;
}

static void chain_includes_the_authority_and_follows_a_renewal(void **state)
{
    (void)state;
    struct certificates files;
    struct tls_context *c;
    const struct tls_certificate *chain;
    certificates_make(&files);
    certificates_renew(&files, 3600, NULL);
    assert_int_equal(use_files(&c, files.cert, files.key, files.ca, NULL), 0);
    assert_int_equal(tls_context_chain(c, &chain), 2);
    assert_in_range(chain[0].not_after - time(NULL), 3000, 3600);
    assert_string_equal(chain[0].file, files.cert);
    assert_string_equal(chain[1].name, "/CN=test ca");
    assert_string_equal(chain[1].file, files.ca);
    certificates_renew(&files, 7200, NULL);
    assert_int_equal(tls_context_chain(c, &chain), 2);
    assert_in_range(chain[0].not_after - time(NULL), 6600, 7200);
    tls_context_delete(c);
    certificates_remove(&files);
}

static void renewed_certificates_is_open_for_new_connections(void **state)
{
    (void)state;
    struct certificates files;
    struct tls_context *old, *young;
    struct pair before;
    char why[160];
    memset(&lines, 0, sizeof(lines));
    certificates_make(&files);
    certificates_renew(&files, 86400, NULL);
    assert_int_equal(use_files(&old, files.cert, files.key, files.ca, NULL), 0);
    assert_int_equal(lines.count[LOG_WARN], 1); /* the certificate expires within a day */
    shake(&before, old, old);
    clock_moved_by = 90000;
    assert_false(links(old, old, why));
    assert_non_null(strstr(why, "expired"));
    tls_context_check(old);
    assert_int_equal(lines.count[LOG_ERROR], 1);
    assert_non_null(strstr(lines.last, "expired"));

    certificates_renew(&files, 200 * 86400L, NULL);
    assert_int_equal(use_files(&young, files.cert, files.key, files.ca, NULL), 0);
    assert_true(links(young, old, why));
    assert_true(links(old, young, why));
    say(&before, CLIENT, 100);

    /* An incomplete renewal changes nothing, and is logged once. */
    FILE *half = fopen(files.cert, "w");
    fclose(half);
    assert_true(links(young, young, why));
    assert_true(links(young, young, why));
    assert_int_equal(lines.count[LOG_WARN], 2);
    certificates_renew(&files, 200 * 86400L, NULL);
    assert_true(links(young, old, why));
    assert_int_equal(lines.count[LOG_WARN], 2);
    assert_int_equal(lines.count[LOG_ERROR], 1);
    clock_moved_by = 0;
    pair_close(&before);
    tls_context_delete(old);
    tls_context_delete(young);
    certificates_remove(&files);
}

static void certificate_that_names_nodes_is_valid_only_for_those_nodes(void **state)
{
    static const struct {
        const char *names;
        bool a, b, a_elsewhere;
    } cases[] = {
        {NULL, true, true, true},
        {"DNS:h,URI:https://h/a", true, true, true},
        {"URI:dozor:a", true, false, true},
        {"URI:dozor:a@h:1", true, false, false},
        {"DNS:h,URI:dozor:a@h:1,URI:dozor:b@h:1", true, true, false},
        {"URI:DOZOR:a@h:1", true, false, false},
        {"URI:dozor:", false, false, false},
        {"URI:dozor:a@h:11", false, false, false},
        {"URI:dozor:a@h", false, false, false},
    };
    (void)state;
    struct certificates files;
    struct pair p;
    certificates_make(&files);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tls_context *c;
        certificates_renew(&files, CERTIFICATES_YEAR, cases[i].names);
        assert_int_equal(use_files(&c, files.cert, files.key, files.ca, NULL), 0);
        shake(&p, c, c);
        assert_int_equal(p.results[SERVER], 1);
        assert_int_equal(tls_is_for(p.ends[SERVER], "a@h:1"), cases[i].a);
        assert_int_equal(tls_is_for(p.ends[CLIENT], "b@h:1"), cases[i].b);
        assert_int_equal(tls_is_for(p.ends[CLIENT], "a@other:1"), cases[i].a_elsewhere);
        pair_close(&p);
        tls_context_delete(c);
    }
    certificates_remove(&files);
}

static void certificate_is_not_accepted_in_place_of_a_secret(void **state)
{
    (void)state;
    struct certificates files;
    struct tls_context *secret, *cert;
    struct pair p;
    certificates_make(&files);
    assert_int_equal(tls_context_new_secret(&secret, "secret", 6), 0);
    assert_int_equal(use_files(&cert, files.cert, files.key, files.ca, NULL), 0);
    shake(&p, secret, cert);
    assert_int_equal(p.results[CLIENT], ERR_AUTH);
    pair_close(&p);
    shake(&p, cert, secret);
    assert_int_equal(p.results[SERVER], ERR_AUTH);
    pair_close(&p);
    tls_context_delete(secret);
    tls_context_delete(cert);
    certificates_remove(&files);
}

static void tampered_bytes_are_an_error_and_yield_no_data(void **state)
{
    (void)state;
    struct tls_context *c;
    struct pair p;
    struct buf got;
    assert_int_equal(tls_context_new_secret(&c, "secret", 6), 0);
    shake(&p, c, c);
    buf_init(&got);
    assert_int_equal(tls_write(p.ends[CLIENT], "hello", 5), 0);
    p.wire[CLIENT].data[p.wire[CLIENT].len - 1] ^= 1;
    carry(&p, CLIENT);
    assert_int_equal(tls_read(p.ends[SERVER], &got, 100), ERR_AUTH);
    assert_int_equal(got.len, 0);
    buf_fini(&got);
    pair_close(&p);
    tls_context_delete(c);
}

static void a_first_record_is_a_client_hello_of_bounded_length(void **state)
{
    (void)state;
    struct tls_context *c;
    struct tls *client;
    struct buf wire;
    assert_int_equal(tls_context_new_secret(&c, "secret", 6), 0);
    buf_init(&wire);
    assert_int_equal(tls_new(&client, c, false, &wire), 0);
    assert_int_equal(tls_handshake(client), 0);
    assert_true(wire.len < TLS_MAX_FIRST_RECORD);
    for (size_t i = 0; i < wire.len; i++)
        assert_int_equal(tls_first_record(wire.data, i), 0);
    assert_int_equal(tls_first_record(wire.data, wire.len), 1);
    for (size_t i = 0; i < 9; i++) {
        if (i == 2)
            continue; /* the record's minor version may have any value */
        wire.data[i] ^= 0x40;
        assert_int_not_equal(tls_first_record(wire.data, wire.len), 1);
        wire.data[i] ^= 0x40;
    }
    buf_fini(&wire);
    tls_delete(client);
    tls_context_delete(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(matching_secrets_connect),
        cmocka_unit_test(an_acceptor_with_two_secrets_accepts_only_those),
        cmocka_unit_test(secret_does_not_expire),
        cmocka_unit_test(different_secrets_fail_on_both_ends),
        cmocka_unit_test(certificates_from_the_same_ca_connect),
        cmocka_unit_test(a_certificate_of_another_ca_is_refused),
        cmocka_unit_test(chain_includes_the_authority_and_follows_a_renewal),
        cmocka_unit_test(renewed_certificates_is_open_for_new_connections),
        cmocka_unit_test(certificate_that_names_nodes_is_valid_only_for_those_nodes),
        cmocka_unit_test(certificate_is_not_accepted_in_place_of_a_secret),
        cmocka_unit_test(tampered_bytes_are_an_error_and_yield_no_data),
        cmocka_unit_test(a_first_record_is_a_client_hello_of_bounded_length),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
