/* test_config.c - valid and invalid settings, and the error messages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "base/err.h"
#include "base/log.h"
#include "host/config.h"
#include "proc/pid.h"
#include "term/build.h"

static struct buf buf;
static struct build b;

static int setup(void **state)
{
    (void)state;
    buf_init(&buf);
    build_init(&b, &buf);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    buf_fini(&buf);
    return 0;
}

static int read_cluster(struct cluster_settings *s, struct field_error *error)
{
    cluster_settings_init(s);
    return cluster_settings_read(s, buf.data, buf.len, "", error);
}

static void cluster_settings_round_trip_through_a_map(void **state)
{
    struct cluster_settings s, again;
    struct field_error error;
    struct buf out;
    (void)state;
    build_map(&b, 5);
    build_kstring(&b, "node_name", "a");
    build_kstring(&b, "host", "127.0.0.1");
    build_kint(&b, "port", 4369);
    build_kint(&b, "down_after_ms", 9000);
    build_key(&b, "seeds");
    build_array(&b, 1);
    build_cstring(&b, "b@127.0.0.1:4370");
    assert_int_equal(read_cluster(&s, &error), OK);
    buf_init(&out);
    assert_int_equal(cluster_settings_write(&s, &out), OK);
    cluster_settings_init(&again);
    assert_int_equal(cluster_settings_read(&again, out.data, out.len, "", &error), OK);
    assert_string_equal(again.node_name, "a");
    assert_int_equal(again.port, 4369);
    assert_int_equal(again.down_after_ms, 9000);
    assert_int_equal(again.seeds.count, 1);
    assert_string_equal(again.seeds.items[0], "b@127.0.0.1:4370");
    buf_fini(&out);
    cluster_settings_fini(&s);
    cluster_settings_fini(&again);
}

static void unknown_key_suggests_the_closest_known_key(void **state)
{
    struct cluster_settings s;
    struct field_error error;
    (void)state;
    build_map(&b, 1);
    build_kint(&b, "down_after", 1);
    assert_int_equal(read_cluster(&s, &error), ERR_CONFIG);
    assert_non_null(strstr(error.message, "did you mean 'down_after_ms'?"));
    cluster_settings_fini(&s);
}

static void malformed_seed_is_reported_with_its_index(void **state)
{
    struct cluster_settings s;
    struct field_error error;
    (void)state;
    build_map(&b, 2);
    build_kstring(&b, "node_name", "a");
    build_key(&b, "seeds");
    build_array(&b, 2);
    build_cstring(&b, "b@127.0.0.1:4370");
    build_cstring(&b, "nonsense");
    assert_int_equal(read_cluster(&s, &error), ERR_NODEID);
    assert_string_equal(error.field, "seeds[2]");
    cluster_settings_fini(&s);
}

static void build_listening(const char *host, const char *listen, const char *secret)
{
    buf_clear(&buf);
    build_init(&b, &buf);
    build_map(&b, 2u + (listen != NULL) + (secret != NULL));
    build_kstring(&b, "node_name", "a");
    build_kstring(&b, "host", host);
    if (listen)
        build_kstring(&b, "listen", listen);
    if (secret)
        build_kstring(&b, "secret", secret);
}

static void only_addresses_of_this_machine_are_loopback(void **state)
{
    static const char *const here[] = {"127.0.0.1", "127.255.0.9", "::1", "[::1]", "localhost"};
    static const char *const elsewhere[] = {"127.example.org",
                                            "127.0.0.1.example.org",
                                            "128.0.0.1",
                                            "0.0.0.0",
                                            "::",
                                            "",
                                            "localhost.example.org",
                                            "127."};
    (void)state;
    for (size_t i = 0; i < sizeof here / sizeof here[0]; i++)
        assert_true(node_host_is_loopback(here[i], strlen(here[i])));
    for (size_t i = 0; i < sizeof elsewhere / sizeof elsewhere[0]; i++)
        assert_false(node_host_is_loopback(elsewhere[i], strlen(elsewhere[i])));
}

static void secret_and_certificates_are_mutually_exclusive(void **state)
{
    struct cluster_settings s;
    struct field_error error;
    (void)state;
    build_map(&b, 3);
    build_kstring(&b, "node_name", "a");
    build_kstring(&b, "secret", "01234567890123456789012345678901");
    build_key(&b, "tls");
    build_map(&b, 3);
    build_kstring(&b, "cert", "c");
    build_kstring(&b, "key", "k");
    build_kstring(&b, "ca", "a");
    assert_int_equal(read_cluster(&s, &error), ERR_CONFIG);
    assert_non_null(strstr(error.message, "secret and tls are mutually exclusive"));
    cluster_settings_fini(&s);
}

static void non_loopback_address_requires_a_32_byte_secret(void **state)
{
    static const struct {
        const char *host, *listen, *secret;
        int err;
    } cases[] = {
        {"127.0.0.1", NULL, NULL, OK},
        {"localhost", NULL, NULL, OK},
        {"127.0.0.1", "0.0.0.0:1", NULL, ERR_CONFIG},
        {"10.0.0.1", NULL, NULL, ERR_CONFIG},
        {"10.0.0.1", NULL, "0123456789012345678901234567890", ERR_CONFIG},
        {"10.0.0.1", NULL, "01234567890123456789012345678901", OK},
        {"10.0.0.1", "127.0.0.1:1", NULL, OK},
        {"127.0.0.1", NULL, "short", OK},
    };
    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct cluster_settings s;
        struct field_error error;
        build_listening(cases[i].host, cases[i].listen, cases[i].secret);
        assert_int_equal(read_cluster(&s, &error), cases[i].err);
        cluster_settings_fini(&s);
    }
}

static void inconsistent_timeouts_are_rejected(void **state)
{
    struct cluster_settings s;
    struct field_error error;
    (void)state;
    build_map(&b, 2);
    build_kstring(&b, "node_name", "a");
    build_kint(&b, "suspect_after_ms", 5000);
    assert_int_equal(read_cluster(&s, &error), ERR_CONFIG);
    assert_non_null(strstr(error.message, "down_after_ms"));
    cluster_settings_fini(&s);
}

static void an_option_is_the_same_from_the_command_line_and_from_a_map(void **state)
{
    struct host_settings s;
    struct field_error error;
    struct fields x;
    struct read r;
    (void)state;
    host_settings_init(&s);
    assert_int_equal(host_settings_set(&s, "max-turn-ms", "250", &error), OK);
    assert_int_equal(s.max_turn_ms, 250);
    assert_int_equal(host_settings_set(&s, "log_level", "warn", &error), OK);
    assert_int_equal(s.log_level, LOG_WARN);
    assert_int_equal(host_settings_set(&s, "workers", "256", &error), ERR_CONFIG);
    assert_string_equal(error.field, "workers");
    assert_int_equal(host_settings_set(&s, "log_format", "xml", &error), ERR_CONFIG);
    assert_int_equal(host_settings_set(&s, "store", "2026", &error), OK);
    assert_int_equal(host_settings_set(&s, "store", "/var/lib/shop", &error), OK);
    assert_string_equal(s.store, "/var/lib/shop");
    assert_int_equal(host_settings_set(&s, "store", "redis://here", &error), ERR_CONFIG);
    assert_string_equal(error.message,
                        "store: expected a directory, a postgresql:// URL or \"memory\" (1 to 1023 bytes)");
    assert_true(s.store_flush);
    assert_int_equal(host_settings_set(&s, "store_flush", "false", &error), OK);
    assert_false(s.store_flush);
    assert_int_equal(host_settings_set(&s, "store_flush", "often", &error), ERR_CONFIG);
    assert_int_equal(host_settings_set(&s, "store_prefix", "shop_2", &error), OK);
    assert_string_equal(s.store_prefix, "shop_2");
    assert_int_equal(host_settings_set(&s, "store_prefix", "shop; --", &error), ERR_CONFIG);
    assert_int_equal(host_settings_set(&s, "store_prefix", "2shop", &error), ERR_CONFIG);
    assert_int_equal(host_settings_set(&s, "colour", "red", &error), ERR_EXIST);
    build_map(&b, 1);
    build_kint(&b, "workers", 3);
    fields_init(&x, &error, ERR_CONFIG, "host");
    read_init(&r, buf.data, buf.len);
    assert_int_equal(host_settings_read(&s, &x, &r), OK);
    assert_int_equal(s.workers, 3);
}

static void only_postgres_has_several_connections_and_they_follow_the_workers(void **state)
{
    struct host_settings s;
    struct field_error error;
    (void)state;
    host_settings_init(&s);
    assert_int_equal(host_settings_store_connections(&s, 64), 1);
    assert_int_equal(host_settings_set(&s, "store", "postgres://db/shop", &error), OK);
    assert_int_equal(host_settings_store_connections(&s, 2), 1);
    assert_int_equal(host_settings_store_connections(&s, 7), 1);
    assert_int_equal(host_settings_store_connections(&s, 16), 4);
    assert_int_equal(host_settings_store_connections(&s, 64), 8);
    assert_int_equal(host_settings_set(&s, "store_connections", "33", &error), ERR_CONFIG);
    assert_int_equal(host_settings_set(&s, "store-connections", "12", &error), OK);
    assert_int_equal(host_settings_store_connections(&s, 2), 12);
    assert_int_equal(host_settings_set(&s, "store", "memory", &error), OK);
    assert_int_equal(host_settings_store_connections(&s, 2), 1);
}

static void cluster_config_requires_unique_node_ids(void **state)
{
    struct up_settings up;
    struct field_error error;
    (void)state;
    build_map(&b, 1);
    build_key(&b, "nodes");
    build_array(&b, 2);
    for (int i = 0; i < 2; i++) {
        build_map(&b, 1);
        build_kstring(&b, "id", "a@127.0.0.1:1");
    }
    assert_int_equal(up_settings_read(&up, buf.data, buf.len, &error), ERR_CONFIG);
    assert_string_equal(error.field, "nodes[2]");
    up_settings_fini(&up);
    buf_clear(&buf);
    build_init(&b, &buf);
    build_map(&b, 0);
    assert_int_equal(up_settings_read(&up, buf.data, buf.len, &error), ERR_CONFIG);
    assert_non_null(strstr(error.message, "nodes is missing"));
    up_settings_fini(&up);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(cluster_settings_round_trip_through_a_map, setup, teardown),
        cmocka_unit_test_setup_teardown(unknown_key_suggests_the_closest_known_key, setup, teardown),
        cmocka_unit_test_setup_teardown(malformed_seed_is_reported_with_its_index, setup, teardown),
        cmocka_unit_test(only_addresses_of_this_machine_are_loopback),
        cmocka_unit_test(only_postgres_has_several_connections_and_they_follow_the_workers),
        cmocka_unit_test_setup_teardown(secret_and_certificates_are_mutually_exclusive, setup, teardown),
        cmocka_unit_test_setup_teardown(non_loopback_address_requires_a_32_byte_secret, setup, teardown),
        cmocka_unit_test_setup_teardown(inconsistent_timeouts_are_rejected, setup, teardown),
        cmocka_unit_test_setup_teardown(an_option_is_the_same_from_the_command_line_and_from_a_map, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(cluster_config_requires_unique_node_ids, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
