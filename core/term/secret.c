#include "term/secret.h"

#include <string.h>

#include "base/ascii.h"

/* clang-format off */
/* A space stands for `_`, `-` or nothing. "tokens" alone is missing, because it is usually a count. */
static const char *const words[] = {
    "password", "passwords", "passwordhash", "passwd", "passphrase", "pwd", "secret", "secrets", "secretkey",
    "token", "access tokens", "api tokens", "auth tokens", "refresh tokens", "session tokens",
    "authorization", "cookie", "cookies", "credential", "credentials",
    "api key", "api keys", "private key", "private keys", "access key", "access keys", NULL,
};
static const char *const parameters[] = {"key", "code", "sig", "signature", "pass", "pin", "otp", NULL};
static const char *const harmless_headers[] = {
    "accept", "accept-encoding", "accept-language", "cache-control", "connection", "content-encoding",
    "content-length", "content-type", "expect", "host", "if-modified-since", "if-none-match", "origin",
    "range", "traceparent", "transfer-encoding", "upgrade", "user-agent", "x-forwarded-for",
    "x-forwarded-host", "x-forwarded-proto", "x-request-id", NULL,
};
/* clang-format on */

static bool is_in(int c, const char *set)
{
    return c != 0 && strchr(set, c);
}

/* Returns the character at *at in lower case, and moves past it. The escapes of URLs and JSON are decoded. */
static int take(const char **at, const char *end)
{
    const char *s = *at;
    size_t escape = 0;
    if (*s == '%')
        escape = 3;
    else if (end - s >= 4 && memcmp(s, "\\u00", 4) == 0)
        escape = 6;

    int c = escape && (size_t)(end - s) >= escape ? ascii_hex_byte(s + escape - 2) : -1;
    *at += c < 0 ? 1 : escape;
    return ascii_lower(c < 0 ? *s : (char)c);
}

/* Returns the position after `word` if the text begins with it, or NULL. */
static const char *after_word(const char *at, const char *end, const char *word)
{
    for (; *word; word++) {
        if (at == end)
            return NULL;
        if (*word == ' ')
            at += is_in(*at, "_-");
        else if (take(&at, end) != *word)
            return NULL;
    }
    return at;
}

static bool is_capital(char c)
{
    return c >= 'A' && c <= 'Z';
}

/* True if a word ends before `at`, as "token" does in "token-id" and "tokenId", but not in "TOKENS". */
static bool is_word_end(const char *at, const char *end)
{
    return at == end || !ascii_is_letter(*at) || (is_capital(*at) && !is_capital(at[-1]));
}

/* True if the text begins with one of `words`. Letters may precede it, as in "PGPASSWORD" and "csrftoken". */
static bool begins_with_word(const char *at, const char *end)
{
    int first = take(&at, end);
    for (const char *const *word = words; *word; word++) {
        const char *after = **word == first ? after_word(at, end, *word + 1) : NULL;
        if (after && is_word_end(after, end))
            return true;
    }
    return false;
}

static bool is_listed(const char *name, size_t len, const char *const *list)
{
    for (; *list; list++)
        if (strlen(*list) == len && ascii_casecmp(*list, name, len) == 0)
            return true;
    return false;
}

bool secret_is_field(const char *name, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (begins_with_word(name + i, name + len))
            return true;
    return false;
}

bool secret_is_parameter(const char *name, size_t len)
{
    return is_listed(name, len, parameters) || secret_is_field(name, len);
}

bool secret_is_header(const char *name, size_t len)
{
    return !is_listed(name, len, harmless_headers);
}

/* --- credentials in a string --- */

static const char *skip_until(const char *at, const char *end, const char *stops)
{
    while (at < end && !is_in(*at, stops))
        at++;
    return at;
}

/* Skips the quoted string or the pair of brackets that begins at `at`. If it is not closed, returns `end`. */
static const char *skip_enclosed(const char *at, const char *end)
{
    size_t depth = 0;
    char quote = 0;
    do {
        char c = *at++;
        if (quote && c == '\\' && at < end)
            at++;
        else if (quote)
            quote = c == quote ? 0 : quote;
        else if (is_in(c, "\"'"))
            quote = c;
        else if (is_in(c, "{["))
            depth++;
        else if (is_in(c, "}]"))
            depth--;
    } while (at < end && (quote || depth > 0));
    return at;
}

/* In JSON and Lua a value without quotes ends at a comma. Elsewhere a comma may be part of the password. */
static const char *end_of_value(const char *at, const char *end, bool is_source)
{
    if (at < end && *at == '\\') /* inside a string of other JSON, whose end is not known */
        return end;
    if (at < end && is_in(*at, "\"'{["))
        return skip_until(skip_enclosed(at, end), end, is_source ? ",;}) \r\n" : ",}&\r\n");
    return skip_until(at, end, is_source ? ",;}\r\n" : "&\r\n");
}

/* Moves *at past the name that begins there, and the `=` or `:` after it. Returns the end of the value, or
 * NULL if no value follows, as in "token.lua:12:", "token@host:4369" and "behavior=token reason=killed". */
static const char *read_assignment(const char **at, const char *end)
{
    bool is_quoted = false, is_place = false, is_other_word = false;
    for (int last = 0; *at < end;) {
        const char *next = *at;
        int c = take(&next, end);

        if (begins_with_word(*at, end))
            is_place = is_other_word = false;
        else if (last && (*at)[-1] == ' ' && ascii_is_letter(**at))
            is_other_word = true;
        is_place = is_in(c, ".@") || (is_place && !is_in(c, " \"'"));

        if (c == ':' && is_place && next < end && ascii_is_digit(*next))
            break;
        if (c == '=' && is_other_word && ascii_is_letter((char)last))
            break;

        if (c == '=' || c == ':') {
            *at = next;
            while (*at < end && is_in(**at, " \t\r\n"))
                ++*at;
            if (after_word(*at, end, SECRET_MARK) || after_word(*at, end, "\"" SECRET_MARK "\""))
                break; /* a second pass must not take what follows for a part of the value */
            return end_of_value(*at, end, is_quoted || (c == '=' && last == ' '));
        }

        if (is_in(c, ",;&?{}"))
            break;
        is_quoted |= is_in(**at, "\"'");
        last = c;
        *at = next;
    }
    return NULL;
}

/* True if a URL has been cut after `colon`, and what remains is not a port. */
static bool is_truncated_password(const char *colon, const char *stop)
{
    for (bool is_port = true; stop - colon > 3; colon++) {
        if (memcmp(colon + 1, "...", 3) == 0)
            return !is_port;
        is_port &= ascii_is_digit(colon[1]);
    }
    return false;
}

/* Moves *at, which follows "://", to the password if the URL has one. Returns the password's end, or NULL. */
static const char *read_user(const char **at, const char *end)
{
    const char *stop = skip_until(*at, end, "/ \"'"), *colon = skip_until(*at, stop, ":");
    const char *host = stop;
    while (host > colon && host[-1] != '@')
        host--;
    if (host == colon && !is_truncated_password(colon, stop))
        return NULL;

    *at = colon + 1;
    return host == colon ? stop : host - 1;
}

static bool begins_with_parameter(const char *at, const char *end)
{
    for (const char *const *name = parameters; *name; name++) {
        const char *after = after_word(at, end, *name);
        if (after && after < end && *after == '=')
            return true;
    }
    return false;
}

/* If the text begins with one of `names` as a key, returns the end of that name, and otherwise NULL. A colon
 * counts only after a quote, because "step email: timeout" assigns nothing. */
static const char *after_key(const char *at, const char *end, const char *names)
{
    for (size_t len; (len = strlen(names)) > 0; names += len + 1) {
        if ((size_t)(end - at) <= len || memcmp(at, names, len) != 0)
            continue;

        const char *sign = at + len;
        while (sign + 1 < end && is_in(*sign, "\\\"'] "))
            sign++;
        if (*sign == '=' || (*sign == ':' && is_in(at[len], "\\\"")))
            return at + len;
    }
    return NULL;
}

static bool is_name_char(char c)
{
    return ascii_is_letter(c) || ascii_is_digit(c) || c == '_';
}

bool secret_find(const char *text, size_t len, const char *names, size_t *from, size_t *to)
{
    const char *end = text + len;
    for (const char *at = text; at < end;) {
        const char *value_end = NULL;
        bool is_parameter = (at == text || is_in(at[-1], "?&")) && begins_with_parameter(at, end);
        const char *key_end = at == text || !is_name_char(at[-1]) ? after_key(at, end, names) : NULL;

        if (key_end || is_parameter || begins_with_word(at, end)) {
            at = key_end ? key_end : at;
            value_end = read_assignment(&at, end);
        } else if (end - at >= 3 && memcmp(at, "://", 3) == 0) {
            at += 3;
            value_end = read_user(&at, end);
        } else {
            at++;
        }

        if (value_end) {
            *from = (size_t)(at - text);
            *to = (size_t)(value_end - text);
            return true;
        }
    }
    return false;
}
