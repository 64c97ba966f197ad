#include "term/secret.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sample.h"

/* Returns the text with a star in place of each credential. The copy lets ASan see a read past the end. */
static const char *starred(const char *text, size_t len)
{
    static char out[256];
    char *copy = memcpy(malloc(len + !len), text, len);
    size_t at = 0, used = 0, from, to;
    for (; secret_find(copy + at, len - at, "iban\0card\0", &from, &to); at += to)
        used += (size_t)snprintf(out + used, sizeof out - used, "%.*s*", (int)from, text + at);
    snprintf(out + used, sizeof out - used, "%.*s", (int)(len - at), text + at);
    free(copy);
    return out;
}

static const char *const cases[][2] = {
    {"{\"user\":\"ann\",\"Password\" :\n \"Q\\\", Q\",\"n\":1}",
     "{\"user\":\"ann\",\"Password\" :\n *,\"n\":1}"},
    {"{\"secrets\":{\"a\":[\"Q}\",\"Q\"]},\"token\":7,\"n\":1}", "{\"secrets\":*,\"token\":*,\"n\":1}"},
    {"{\"pass\\u0077ord\":\"Q\"}", "{\"pass\\u0077ord\":*}"},
    {"{\"inner\":\"{\\\"password\\\":\\\"Q, Q\\\"}\"}", "{\"inner\":\"{\\\"password\\\":*"},
    {"{\"password (old)\":\"Q\"}", "{\"password (old)\":*}"},
    {"{password: 'Q Q', n: 1}", "{password: *, n: 1}"},
    {"user%5Bpass%77ord%5D=Q,Q+Q&n=1&password2=Q", "user%5Bpass%77ord%5D=*&n=1&password2=*"},
    {"payload=%7B%22token%22%3A%22Q%22%7D&n=1", "payload=%7B%22token%22%3A*&n=1"},
    {"code=Q&zipcode=1&key=Q", "code=*&zipcode=1&key=*"},
    {"f { api_key = \"Q\", [\"secret\"] = [[Q]], code = 1 }",
     "f { api_key = *, [\"secret\"] = *, code = 1 }"},
    {"Authorization: Bearer Q\r\nHost: a", "Authorization: *\r\nHost: a"},
    {"postgresql://ann:Q@Q@db:5432/a http://db:80/a@b", "postgresql://ann:*@db:5432/a http://db:80/a@b"},
    {"tokens=3&secretary=ann&PGPASSWORD=Q&accessTokens=Q",
     "tokens=3&secretary=ann&PGPASSWORD=*&accessTokens=*"},
    {"token.lua:12: no token: Q", "token.lua:12: no token: *"},
    {"token@host:4369 {\"token.a\":1} token db.password:1Q",
     "token@host:4369 {\"token.a\":*} token db.password:*"},
    {"behavior=token reason=killed name=token new_password=Q",
     "behavior=token reason=killed name=token new_password=*"},
    {"{ card = { 'Q' }, cards = 1, discard = 2 } {\"iban\":\"Q\"} step card: late",
     "{ card = *, cards = 1, discard = 2 } {\"iban\":*} step card: late"},
    {"smtp://ann:QQ... http://db:80...", "smtp://ann:* http://db:80..."},
    {"{ url = '?token=<redacted>', pwd = 'Q' }", "{ url = '?token=<redacted>', pwd = * }"},
    {"I forgot my password, 100%", "I forgot my password, 100%"},
};

static void credentials_are_found_in_json_forms_urls_and_source(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        assert_string_equal(starred(cases[i][0], strlen(cases[i][0])), cases[i][1]);
}

static void a_named_credential_is_found_in_a_truncated_text(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        for (size_t len = 0; !strstr(cases[i][0], "://") && len < strlen(cases[i][0]); len++)
            assert_null(strchr(starred(cases[i][0], len), 'Q'));
}

static void short_names_are_credentials_only_as_parameters(void **state)
{
    (void)state;
    assert_true(secret_is_field("newPasswordAgain", 16));
    assert_false(secret_is_field("key", 3));
    assert_true(secret_is_parameter("key", 3));
    assert_false(secret_is_parameter("keyboard", 8));
    assert_true(secret_is_header("x-pin", 5));
    assert_false(secret_is_header("Host", 4));
}

static void the_beginning_of_a_longer_word_is_no_credential(void **state)
{
    (void)state;
    const char *harmless[] = {"tokens", "MAX_TOKENS", "secretary", "tokenizer", "passwordless"};
    const char *secret[] = {"csrftoken", "SECRET_KEY", "tokenId", "X-Api-Key", "credentials"};
    for (size_t i = 0; i < sizeof secret / sizeof secret[0]; i++) {
        assert_false(secret_is_field(harmless[i], strlen(harmless[i])));
        assert_true(secret_is_field(secret[i], strlen(secret[i])));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(credentials_are_found_in_json_forms_urls_and_source),
        cmocka_unit_test(a_named_credential_is_found_in_a_truncated_text),
        cmocka_unit_test(short_names_are_credentials_only_as_parameters),
        cmocka_unit_test(the_beginning_of_a_longer_word_is_no_credential),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
