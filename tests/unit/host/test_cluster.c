/* test_cluster.c - joining and leaving a cluster: the replies, and the state after a failed start. */
#include "hosted.h"

#include <arpa/inet.h>
#include "../net/certificates.h"

static int leave(struct hosted *f)
{
    return hosted_wait(f, dz_host_cluster_stop(f->host, dz_future_done, f->future), NULL);
}

static unsigned port_of(struct hosted *f)
{
    return (unsigned)atoi(strrchr(dz_host_node(f->host), ':') + 1);
}

static void refuses(struct hosted *f, const char *name, const char *more, int code, const char *said)
{
    dz_reader value;
    assert_int_equal(hosted_join(f, name, more, &value), code);
    expect_text(hosted_text(f, &value, "message"), said);
    assert_false(host_cluster_is_on(&f->host->core.cluster));
    assert_null(f->host->core.cluster.transport);
}

static void start_returns_the_node_id_with_the_assigned_port(void **state)
{
    struct hosted *f = *state;
    dz_reader value;
    char quoted[300];
    assert_false(host_cluster_is_on(&f->host->core.cluster));
    assert_int_equal(hosted_join(f, "a", "port = 0", &value), 0);
    snprintf(quoted, sizeof quoted, "\"%s\"", dz_host_node(f->host));
    assert_string_equal(hosted_text(f, &value, NULL), quoted);
    assert_true(port_of(f) > 0);
    assert_true(host_cluster_is_on(&f->host->core.cluster));
}

static void host_can_leave_and_rejoin(void **state)
{
    struct hosted *f = *state;
    for (int i = 0; i < 3; i++) {
        assert_int_equal(hosted_join(f, "a", "", NULL), 0);
        assert_int_equal(leave(f), 0);
        assert_false(host_cluster_is_on(&f->host->core.cluster));
        assert_null(f->host->core.cluster.transport);
    }
}

static void second_start_is_refused_with_the_current_node_id(void **state)
{
    struct hosted *f = *state;
    dz_reader value;
    assert_int_equal(hosted_join(f, "a", "", NULL), 0);
    assert_int_equal(hosted_join(f, "b", "", &value), ERR_STARTED);
    expect_text(hosted_text(f, &value, "message"), "this host is already running as node a@127.0.0.1:");
    assert_true(host_cluster_is_on(&f->host->core.cluster));
}

static void address_in_use_is_reported_and_another_address_then_works(void **state)
{
    struct hosted *f = *state, *other;
    void *second;
    char port[32], where[32];
    hosted_setup(&second);
    other = second;
    assert_int_equal(hosted_join(f, "a", "", NULL), 0);
    snprintf(port, sizeof port, "port = %u", port_of(f));
    snprintf(where, sizeof where, "127.0.0.1:%u", port_of(f));
    refuses(other, "b", port, ERR_ADDRINUSE, where);
    assert_int_equal(hosted_join(other, "b", "", NULL), 0);
    hosted_free(other);
}

static void invalid_config_names_the_field(void **state)
{
    struct hosted *f = *state;
    dz_reader value;
    refuses(f, "a", "prot = 5", ERR_CONFIG, "did you mean 'port'?");
    assert_int_equal(hosted_join(f, "a", "port = 70000", &value), ERR_CONFIG);
    assert_string_equal(hosted_text(f, &value, "field"), "\"port\"");
    refuses(f, "not a name", "", ERR_NODEID, "not a name");
    refuses(f, "a", "seeds = { \"nonsense\" }", ERR_NODEID, "nonsense");
    refuses(f, "a", "suspect_after_ms = 900, down_after_ms = 300", ERR_CONFIG, "suspect_after_ms");
}

static void non_loopback_address_requires_a_long_secret(void **state)
{
    struct hosted *f = *state;
    refuses(f, "a", "listen = \"0.0.0.0:0\"", ERR_CONFIG, "secret");
    refuses(f, "a", "listen = \"0.0.0.0:0\", secret = \"short\"", ERR_CONFIG, "at least 32");
}

/* An encrypted key must be rejected without a prompt for its passphrase. */
static void refuses_locked_key(struct hosted *f, const struct certificates *c)
{
    unsigned char passphrase[] = "x";
    char tls[512];
    EVP_PKEY *key = EVP_EC_gen("P-256");
    FILE *file = fopen(files_path(&f->files, "locked.key"), "w");
    assert_int_equal(PEM_write_PrivateKey(file, key, EVP_aes_128_cbc(), passphrase, 1, NULL, NULL), 1);
    fclose(file);
    EVP_PKEY_free(key);
    snprintf(tls, sizeof tls, "tls = { cert = \"%s\", key = \"%s\", ca = \"%s\" }", c->cert, f->files.path,
             c->ca);
    refuses(f, "a", tls, ERR_CONFIG, "locked.key: the file is encrypted");
}

static void unusable_certificates_are_reported_with_their_file(void **state)
{
    struct hosted *f = *state;
    struct certificates c;
    char tls[512];
    certificates_make(&c);
    snprintf(tls, sizeof tls, "tls = { cert = \"/nowhere.pem\", key = \"%s\", ca = \"%s\" }", c.key, c.ca);
    refuses(f, "a", tls, ERR_CONFIG, "/nowhere.pem");
    snprintf(tls, sizeof tls, "tls = { cert = \"%s\", key = \"/nowhere.key\", ca = \"%s\" }", c.cert, c.ca);
    refuses(f, "a", tls, ERR_CONFIG, "/nowhere.key");
    snprintf(tls, sizeof tls, "tls = { cert = \"%s\", key = \"%s\", ca = \"/nowhere.ca\" }", c.cert, c.key);
    refuses(f, "a", tls, ERR_CONFIG, "/nowhere.ca");
    snprintf(tls, sizeof tls, "tls = { cert = \"%s\", key = \"%s\", ca = \"%s\" }", c.cert, c.other_key,
             c.ca);
    refuses(f, "a", tls, ERR_CONFIG, c.other_key);
    refuses_locked_key(f, &c);
    snprintf(tls, sizeof tls, "tls = { cert = \"%s\", key = \"%s\", ca = \"%s\" }", c.cert, c.key, c.ca);
    assert_int_equal(hosted_join(f, "a", tls, NULL), 0);
    certificates_remove(&c);
}

/* --- two hosts that do not trust each other --- */

static const char distrust[] = "warn  cannot establish a link";

static int times_told(struct hosted *f)
{
    int times = 0;
    hosted_log(f);
    for (const char *at = f->logged; (at = strstr(at, distrust)) != NULL; at++)
        times++;
    return times;
}

static bool is_told(struct hosted *f)
{
    return times_told(f) > 0;
}

static uint32_t node_count(struct hosted *f)
{
    dz_reader nodes;
    uint32_t count = 0;
    assert_int_equal(hosted_wait(f, dz_host_cluster_nodes(f->host, dz_future_done, f->future), &nodes), 0);
    assert_true(dz_reader_array(&nodes, &count));
    return count;
}

/* Starts two hosts with incompatible settings. They must stay disconnected, and each must log the reason once despite
 * redialling. */
static void keep_apart(struct hosted *f, const char *mine, const char *others)
{
    struct hosted *other;
    void *second;
    char more[1024];
    hosted_setup(&second);
    other = second;
    assert_int_equal(hosted_join(f, "a", mine, NULL), 0);
    snprintf(more, sizeof more,
             "reconnect_base_delay_ms = 10, reconnect_max_delay_ms = 20, seeds = { \"%.300s\" }, %s",
             dz_host_node(f->host), others);
    assert_int_equal(hosted_join(other, "b", more, NULL), 0);
    hosted_until(f, is_told);
    hosted_until(other, is_told);
    for (int i = 0; i < 20; i++)
        hosted_skip(other, 1000);
    assert_int_equal(times_told(f), 1);
    assert_int_equal(times_told(other), 1);
    assert_int_equal(node_count(f), 1);
    assert_int_equal(node_count(other), 1);
    expect_text(hosted_log(f), "warn");
    hosted_free(other);
}

static void hosts_with_different_secrets_log_once_and_do_not_connect(void **state)
{
    keep_apart(*state, "secret = \"one\"", "secret = \"another\"");
}

static void host_without_the_secret_does_not_connect(void **state)
{
    keep_apart(*state, "secret = \"one\"", "insecure = false");
}

static void hosts_with_different_cas_do_not_connect(void **state)
{
    struct certificates one, other;
    char mine[300], others[300];
    certificates_make(&one);
    certificates_make(&other);
    snprintf(mine, sizeof mine, "tls = { cert = \"%s\", key = \"%s\", ca = \"%s\" }", one.cert, one.key,
             one.ca);
    snprintf(others, sizeof others, "tls = { cert = \"%s\", key = \"%s\", ca = \"%s\" }", other.cert,
             other.key, other.ca);
    keep_apart(*state, mine, others);
    certificates_remove(&one);
    certificates_remove(&other);
}

/* A seed that accepts the connection but never responds keeps the first exchange pending. */
static int silent_seed(char *seeds, size_t size)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof address;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, len), 0);
    assert_int_equal(listen(fd, 4), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &len), 0);
    snprintf(seeds, size, "seeds = { \"silent@127.0.0.1:%u\" }", ntohs(address.sin_port));
    return fd;
}

static void on_left(void *ctx, int err, const dz_reader *value)
{
    assert_int_equal(err, 0);
    seen_value(ctx, value);
}

static bool is_starting(struct hosted *f)
{
    return host_cluster_is_on(&f->host->core.cluster);
}

static void interrupted_start_fails_and_every_stop_request_completes(void **state)
{
    struct hosted *f = *state;
    struct seen left = SEEN_INIT;
    char seeds[64], config[256];
    int fd = silent_seed(seeds, sizeof seeds);
    snprintf(config, sizeof config, "{ node_name = \"a\", host = \"127.0.0.1\", port = 0, %s }", seeds);
    assert_int_equal(dz_host_cluster_start(f->host, hosted_value(f, config), dz_future_done, f->future), 0);
    hosted_until(f, is_starting);
    for (int i = 0; i < 3; i++)
        assert_int_equal(dz_host_cluster_stop(f->host, on_left, &left), 0);
    assert_int_equal(dz_future_wait(f->future, NULL), ERR_SHUTDOWN);
    seen_await(&left, 3);
    assert_false(host_cluster_is_on(&f->host->core.cluster));
    close(fd);
}

static void silent_seed_delays_the_start_by_a_bounded_time(void **state)
{
    struct hosted *f = *state;
    char seeds[64], config[256];
    int fd = silent_seed(seeds, sizeof seeds);
    snprintf(config, sizeof config, "{ node_name = \"a\", host = \"127.0.0.1\", port = 0, %s }", seeds);
    assert_int_equal(dz_host_cluster_start(f->host, hosted_value(f, config), dz_future_done, f->future), 0);
    hosted_until(f, is_starting);
    hosted_skip(f, 2100);
    assert_int_equal(dz_future_wait(f->future, NULL), 0);
    close(fd);
}

static void leaving_without_having_joined_completes_immediately(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(leave(f), 0);
    assert_int_equal(f->host->core.cluster.state, CLUSTER_OFF);
}

static void two_hosts_connect_and_the_goodbye_is_received(void **state)
{
    struct hosted *f = *state, *other;
    void *second;
    char seeds[512];
    dz_reader value, nodes;
    uint32_t count = 0;
    hosted_setup(&second);
    other = second;
    assert_int_equal(hosted_join(f, "a", NO_SUSPICION, &value), 0);
    snprintf(seeds, sizeof seeds, NO_SUSPICION ", seeds = { \"%.300s\" }", dz_host_node(f->host));
    assert_int_equal(hosted_join(other, "b", seeds, NULL), 0);
    assert_int_equal(
        hosted_wait(other, dz_host_cluster_nodes(other->host, dz_future_done, other->future), &nodes), 0);
    assert_true(dz_reader_array(&nodes, &count) && count == 2);
    hosted_free(other);
    do {
        assert_int_equal(hosted_wait(f, dz_host_cluster_nodes(f->host, dz_future_done, f->future), &nodes),
                         0);
        assert_true(dz_reader_array(&nodes, &count));
    } while (count > 1);
    expect_text(hosted_log(f), "node left the cluster");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED(start_returns_the_node_id_with_the_assigned_port),
        HOSTED(host_can_leave_and_rejoin),
        HOSTED(second_start_is_refused_with_the_current_node_id),
        HOSTED(address_in_use_is_reported_and_another_address_then_works),
        HOSTED(invalid_config_names_the_field),
        HOSTED(non_loopback_address_requires_a_long_secret),
        HOSTED(unusable_certificates_are_reported_with_their_file),
        HOSTED(hosts_with_different_secrets_log_once_and_do_not_connect),
        HOSTED(host_without_the_secret_does_not_connect),
        HOSTED(hosts_with_different_cas_do_not_connect),
        HOSTED(interrupted_start_fails_and_every_stop_request_completes),
        HOSTED(silent_seed_delays_the_start_by_a_bounded_time),
        HOSTED(leaving_without_having_joined_completes_immediately),
        HOSTED(two_hosts_connect_and_the_goodbye_is_received),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
