/* test_origin.c - which values of Origin, Host, X-Forwarded-Host and Forwarded show another site's page. */
#include "../base/check.h"

#include "serve/origin.h"

#include <string.h>

static struct str text(const char *s)
{
    return (struct str){s, s ? strlen(s) : 0};
}

static bool is_foreign(const char *origin, const char *host, const char *forwarded_host)
{
    return origin_is_foreign(&(struct origin_headers){text(origin), text(host), text(forwarded_host), {}});
}

static bool is_foreign_behind(const char *origin, const char *forwarded)
{
    return origin_is_foreign(&(struct origin_headers){.origin = text(origin), .forwarded = text(forwarded)});
}

static void only_the_whole_host_name_counts(void **state)
{
    (void)state;
    assert_false(is_foreign("http://shop.example", "shop.example", NULL));
    assert_false(is_foreign("HTTPS://SHOP.example:5173", "shop.Example:8080", NULL));
    assert_false(is_foreign("http://[2001:db8::7]:81", "[2001:db8::7]", NULL));

    assert_true(is_foreign("https://other.example", "shop.example", NULL));
    assert_true(is_foreign("https://shop.example.other.example", "shop.example", NULL));
    assert_true(is_foreign("https://www.shop.example", "shop.example", NULL));
    assert_true(is_foreign("http://10.0.0.1", "10.0.0.12", NULL));
    assert_true(is_foreign("http://[2001:db8::7]", "[2001:db8::8]", NULL));
    assert_true(is_foreign("https://shop.example", NULL, NULL));
    assert_true(is_foreign("https://", NULL, NULL));
}

static void the_loopback_names_are_one_name(void **state)
{
    (void)state;
    assert_false(is_foreign("http://localhost:5173", "127.0.0.1:8080", NULL));
    assert_false(is_foreign("http://[::1]:5173", "LOCALHOST", NULL));

    assert_true(is_foreign("http://localhost", "shop.example", NULL));
    assert_true(is_foreign("http://localhost.other.example", "localhost", NULL));
}

static void a_proxy_may_name_the_host(void **state)
{
    (void)state;
    assert_false(is_foreign("https://shop.example", "127.0.0.1:8080", "shop.example:443"));
    assert_false(is_foreign("https://shop.example", "127.0.0.1:8080", "shop.example, inner.example"));
    assert_false(is_foreign("https://shop.example", "127.0.0.1:8080", "outer.example,shop.example"));

    assert_true(is_foreign("https://other.example", "127.0.0.1:8080", "shop.example, inner.example"));
}

static void forwarded_counts_only_by_its_parameter_host(void **state)
{
    (void)state;
    assert_false(is_foreign_behind("https://shop.example", "for=192.0.2.1;Host=shop.example;proto=https"));
    assert_false(is_foreign_behind("https://shop.example", "host=inner.example, host=\"shop.example:443\""));

    assert_true(
        is_foreign_behind("https://shop.example", "for=shop.example;by=shop.example;xhost=shop.example"));
    assert_true(is_foreign_behind("https://shop.example", "shop.example;host=\""));
}

static void a_final_dot_does_not_count(void **state)
{
    (void)state;
    assert_false(is_foreign("https://shop.example.:8443", "shop.example", NULL));
    assert_false(is_foreign("https://shop.example", "shop.example.", NULL));
    assert_true(is_foreign("https://shop.example..", "shop.example", NULL));
}

static void null_is_foreign_and_an_app_is_not(void **state)
{
    (void)state;
    assert_true(is_foreign("null", "null", NULL));

    assert_false(is_foreign(NULL, "shop.example", NULL));
    assert_false(is_foreign("capacitor://localhost", "shop.example", NULL));
    assert_false(is_foreign("file://", "shop.example", NULL));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_the_whole_host_name_counts),
        cmocka_unit_test(the_loopback_names_are_one_name),
        cmocka_unit_test(a_proxy_may_name_the_host),
        cmocka_unit_test(forwarded_counts_only_by_its_parameter_host),
        cmocka_unit_test(a_final_dot_does_not_count),
        cmocka_unit_test(null_is_foreign_and_an_app_is_not),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
