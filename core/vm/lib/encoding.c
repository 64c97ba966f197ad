/* encoding.c - numbers and bytes as text. These functions need no host, so the store's agent has them too. */
#include <lj_buf.h>
#include <lj_gc.h>
#include <openssl/evp.h>
#include <string.h>

#include "base/decimal.h"
#include "base/utf8.h"
#include "vm/state/lib.h"

/* Compiles a second copy of a function for processors with AVX2. The macro is empty under TSan, because the
 * dynamic loader would run the code that chooses between the copies, and TSan is not yet initialised at that
 * point. */
#if defined(__x86_64__) && !__has_feature(thread_sanitizer)
#define ALSO_FOR_AVX2 [[gnu::target_clones("avx2", "default")]]
#else
#define ALSO_FOR_AVX2
#endif

/* format_number(number) -> text */
static int format_number(lua_State *L)
{
    char text[DECIMAL_SIZE];
    lua_pushlstring(L, text, decimal_format(text, luaL_checknumber(L, 1)));
    return 1;
}

/* Returns `size` bytes of LuaJIT's buffer for building strings. It raises beyond 2 GiB, so lengths fit in an
 * int. A string is shorter than that, so twice its length fits in an MSize. */
static uint8_t *scratch(lua_State *L, size_t size)
{
    return (uint8_t *)lj_buf_tmp(L, (MSize)size);
}

/* Unlike lua_pushlstring, runs the collector last, because a collection shrinks the buffer. */
static int push_scratch(lua_State *L, const uint8_t *bytes, size_t len)
{
    GCstr *string = lj_str_new(L, (const char *)bytes, len);
    setstrV(L, L->top++, string);
    lj_gc_check(L);
    return 1;
}

/* base64_encode(data [, is_url]) -> text. The form for URLs has "-" and "_", and no padding. */
static int base64_encode(lua_State *L)
{
    size_t len;
    const uint8_t *data = (const uint8_t *)luaL_checklstring(L, 1, &len);
    uint8_t *text = scratch(L, (len + 2) / 3 * 4 + 1);
    size_t count = (size_t)EVP_EncodeBlock(text, data, (int)len);

    if (lua_toboolean(L, 2)) {
        count = (len * 4 + 2) / 3;
        for (size_t i = 0; i < count; i++)
            text[i] = text[i] == '+' ? '-' : text[i] == '/' ? '_' : text[i];
    }
    return push_scratch(L, text, count);
}

/* Converts base64url to base64, with up to three "=" after it. "+", "/" and "=" become an invalid character. */
static void from_url(uint8_t *restrict out, const uint8_t *text, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        uint8_t c = text[i] == '+' || text[i] == '/' || text[i] == '=' ? '?' : text[i];
        out[i] = c == '-' ? '+' : c == '_' ? '/' : c;
    }
    memset(out + len, '=', -len % 4);
}

/* base64_decode(text [, is_url]) -> data, or nothing unless the text is exactly its encoding. OpenSSL alone
 * would skip white space at both ends, read "=" anywhere as zeros, and ignore the last bits. */
static int base64_decode(lua_State *L)
{
    size_t len;
    const uint8_t *text = (const uint8_t *)luaL_checklstring(L, 1, &len);
    bool is_url = lua_toboolean(L, 2);
    size_t count = (len + 3) / 4 * 3;
    uint8_t *data = scratch(L, is_url ? count + len + 3 : count), last_group[5];
    if (len == 0)
        return push_scratch(L, data, 0);

    if (is_url) {
        from_url(data + count, text, len);
        text = data + count;
        len += -len % 4;
    }
    if (len % 4 || memchr(text, '=', len - 4) || EVP_DecodeBlock(data, text, (int)len) != (int)count)
        return 0;

    int padding = (text[len - 1] == '=') + (text[len - 2] == '=');
    EVP_EncodeBlock(last_group, data + count - 3, 3 - padding);
    return memcmp(last_group, text + len - 4, 4) ? 0 : push_scratch(L, data, count - (size_t)padding);
}

/* This function and the next use no table, so that the compiler can vectorise their callers' loops. */
static inline uint8_t hex_digit(uint8_t value)
{
    return (uint8_t)(value + (value < 10 ? '0' : 'a' - 10));
}

/* Returns 0xff for a character that is not a hexadecimal digit. */
static inline uint8_t hex_value(uint8_t c)
{
    uint8_t digit = (uint8_t)(c - '0'), letter = (uint8_t)((c | 0x20) - 'a');
    uint8_t of_letter = letter < 6 ? (uint8_t)(letter + 10) : 0xff;
    return digit < 10 ? digit : of_letter;
}

/* hex_encode(data) -> text in lower case */
ALSO_FOR_AVX2 static int hex_encode(lua_State *L)
{
    const uint8_t *data = (const uint8_t *)luaL_checkstring(L, 1);
    size_t len = lua_objlen(L, 1);

    uint8_t *text = scratch(L, 2 * len);
    for (size_t i = 0; i < len; i++) {
        uint8_t byte = data[i];
        text[2 * i] = hex_digit(byte >> 4);
        text[2 * i + 1] = hex_digit(byte & 15);
    }
    return push_scratch(L, text, 2 * len);
}

/* hex_decode(text) -> data or nothing */
ALSO_FOR_AVX2 static int hex_decode(lua_State *L)
{
    const uint8_t *text = (const uint8_t *)luaL_checkstring(L, 1);
    size_t digits = lua_objlen(L, 1), len = digits / 2;

    uint8_t *data = scratch(L, len), all_bits = 0;
    for (size_t i = 0; i < len; i++) {
        uint8_t high = hex_value(text[2 * i]), low = hex_value(text[2 * i + 1]);
        all_bits |= high | low;
        data[i] = (uint8_t)(high << 4 | low);
    }
    return all_bits > 15 || digits % 2 ? 0 : push_scratch(L, data, len);
}

/* to_utf8(bytes) -> text, in which NUL and each byte that is not part of a valid character are percent-encoded.
 * The stores keep the results, so these must never change. */
static int to_utf8(lua_State *L)
{
    static const char digits[] = "0123456789ABCDEF";
    size_t len;
    const uint8_t *bytes = (const uint8_t *)luaL_checklstring(L, 1, &len);
    if (!memchr(bytes, 0, len) && utf8_is_valid(bytes, len)) {
        lua_settop(L, 1);
        return 1;
    }

    luaL_Buffer text;
    luaL_buffinit(L, &text);
    for (size_t at = 0; at < len;) {
        uint8_t byte = bytes[at];
        size_t size = byte ? utf8_len(bytes + at, len - at) : 0;
        if (size > 0)
            luaL_addlstring(&text, (const char *)bytes + at, size);
        else
            luaL_addlstring(&text, (const char[]){'%', digits[byte >> 4], digits[byte & 15]}, 3);
        at += size > 0 ? size : 1;
    }

    luaL_pushresult(&text);
    return 1;
}

const luaL_Reg lib_encoding[] = {{"format_number", format_number},
                                 {"base64_encode", base64_encode},
                                 {"base64_decode", base64_decode},
                                 {"hex_encode", hex_encode},
                                 {"hex_decode", hex_decode},
                                 {"to_utf8", to_utf8},
                                 {NULL, NULL}};
