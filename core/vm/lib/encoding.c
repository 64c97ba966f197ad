/* encoding.c - numbers and bytes as text. These functions need no host, so the store's agent has them too. */
#include "base/decimal.h"
#include "vm/state/lib.h"

/* format_number(number) -> text */
static int format_number(lua_State *L)
{
    char text[DECIMAL_SIZE];
    lua_pushlstring(L, text, decimal_format(text, luaL_checknumber(L, 1)));
    return 1;
}

const luaL_Reg lib_encoding[] = {{"format_number", format_number}, {NULL, NULL}};
