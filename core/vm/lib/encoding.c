/* encoding.c - numbers and bytes as text. These functions need no host, so the store's agent has them too. */
#include <openssl/err.h>
#include <openssl/evp.h>

#include "base/ascii.h"
#include "base/decimal.h"
#include "base/utf8.h"
#include "vm/state/lib.h"

/* format_number(number) -> text */
static int format_number(lua_State *L)
{
    char text[DECIMAL_SIZE];
    lua_pushlstring(L, text, decimal_format(text, luaL_checknumber(L, 1)));
    return 1;
}

/* base64_encode(data) -> text. LuaJIT limits a userdata to less than 2 GiB, so the lengths fit in an int. */
static int base64_encode(lua_State *L)
{
    size_t len;
    const unsigned char *data = (const unsigned char *)luaL_checklstring(L, 1, &len);
    unsigned char *text = lua_newuserdata(L, (len + 2) / 3 * 4 + 1);
    lua_pushlstring(L, (const char *)text, (size_t)EVP_EncodeBlock(text, data, (int)len));
    return 1;
}

/* base64_decode(text) -> data or nothing */
static int base64_decode(lua_State *L)
{
    size_t len;
    const unsigned char *text = (const unsigned char *)luaL_checklstring(L, 1, &len);

    unsigned char *data = lua_newuserdata(L, len);
    int count = EVP_DecodeBlock(data, text, (int)len);
    if (count < 0)
        return 0;

    if (count > 0) /* OpenSSL decodes the padding as zeros */
        count -= (text[len - 1] == '=') + (text[len - 2] == '=');
    lua_pushlstring(L, (const char *)data, (size_t)count);
    return 1;
}

/* hex_encode(data) -> text in lower case */
static int hex_encode(lua_State *L)
{
    size_t len;
    const unsigned char *data = (const unsigned char *)luaL_checklstring(L, 1, &len);

    char *text = lua_newuserdata(L, 2 * len);
    for (size_t i = 0; i < len; i++)
        ascii_write_hex(text + 2 * i, 2, data[i]);
    lua_pushlstring(L, text, 2 * len);
    return 1;
}

/* hex_decode(text) -> data or nothing */
static int hex_decode(lua_State *L)
{
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);

    unsigned char *data = lua_newuserdata(L, len / 2);
    if (!OPENSSL_hexstr2buf_ex(data, len / 2, &len, text, '\0')) {
        ERR_clear_error(); /* otherwise this thread's next TLS call would report it */
        return 0;
    }

    lua_pushlstring(L, (const char *)data, len);
    return 1;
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
