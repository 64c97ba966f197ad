#include "serve/origin.h"

#include <string.h>
#include "base/ascii.h"

#define LITERAL(text) ((struct str){(text), sizeof(text) - 1})

static bool is_same(struct str a, struct str b)
{
    return a.len == b.len && ascii_casecmp(a.s, b.s, a.len) == 0;
}

/* Returns false, and leaves `text` unchanged, unless it begins with the prefix. */
static bool remove_prefix(struct str *text, struct str prefix)
{
    if (text->len < prefix.len || ascii_casecmp(text->s, prefix.s, prefix.len) != 0)
        return false;

    *text = (struct str){text->s + prefix.len, text->len - prefix.len};
    return true;
}

/* Returns the host name in `authority`, which has the form "name" or "name:port". A final dot is removed from
 * the name. Returns "localhost" for 127.0.0.1 and [::1]. */
static struct str host_name(struct str authority)
{
    size_t digits_at = authority.len;
    while (digits_at > 0 && ascii_is_digit(authority.s[digits_at - 1]))
        digits_at--;

    bool has_port = digits_at > 0 && authority.s[digits_at - 1] == ':';
    struct str name = {authority.s, has_port ? digits_at - 1 : authority.len};
    if (name.len > 0 && name.s[name.len - 1] == '.')
        name.len--;

    bool is_loopback = is_same(name, LITERAL("127.0.0.1")) || is_same(name, LITERAL("[::1]"));
    return is_loopback ? LITERAL("localhost") : name;
}

/* True if `element` consists of `prefix` followed by the host name `name`. The host name may be in quotes. */
static bool names_host(struct str element, struct str prefix, struct str name)
{
    if (!remove_prefix(&element, prefix))
        return false;

    if (element.len >= 2 && element.s[0] == '"' && element.s[element.len - 1] == '"')
        element = (struct str){element.s + 1, element.len - 2};
    return is_same(host_name(element), name);
}

/* True if `names_host` holds for any element of the list. */
static bool lists_host(struct str list, struct str prefix, struct str name)
{
    size_t begin = 0;
    for (size_t at = 0; at <= list.len; at++) {
        if (at < list.len && !strchr(",; \t", list.s[at]))
            continue;

        size_t len = at - begin;
        if (len > 0 && names_host((struct str){list.s + begin, len}, prefix, name))
            return true;
        begin = at + 1;
    }
    return false;
}

bool origin_is_foreign(const struct origin_headers *headers)
{
    struct str rest = headers->origin;
    if (!remove_prefix(&rest, LITERAL("http://")) && !remove_prefix(&rest, LITERAL("https://")))
        return is_same(rest, LITERAL("null"));

    struct str name = host_name(rest);
    return !lists_host(headers->host, LITERAL(""), name) &&
           !lists_host(headers->forwarded_host, LITERAL(""), name) &&
           !lists_host(headers->forwarded, LITERAL("host="), name);
}
