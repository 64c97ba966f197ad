/* log.c - Lua functions for the host's log and the output of commands. */
#include <lauxlib.h>
#include <string.h>

#include "base/ascii.h"
#include "base/log.h"
#include "base/utf8.h"
#include "proc/work.h"
#include "term/secret.h"
#include "vm/state/lib.h"
#include "vm/process/lib_trace.h"
#include "vm/state/state.h"

#define MAX_FIELDS 32

/* Returns the Lua string at `index` as a C string. A zero byte would end the C string, so each zero byte is
 * replaced by UTF8_NUL_SYMBOL. */
static const char *check_text(lua_State *L, int index)
{
    size_t len;
    const char *text = luaL_checklstring(L, index, &len);
    if (!memchr(text, 0, len))
        return text;

    luaL_Buffer b;
    luaL_buffinit(L, &b);
    for (size_t i = 0; i < len; i++) {
        if (text[i])
            luaL_addchar(&b, text[i]);
        else
            luaL_addstring(&b, UTF8_NUL_SYMBOL);
    }
    luaL_pushresult(&b);
    lua_replace(L, index);
    return lua_tostring(L, index);
}

/* Reads the fields from arguments 3 to 5: the lists of names, values and is_json flags. The strings are left
 * on the stack so that the pointers to them stay valid. */
static size_t read_fields(lua_State *L, struct log_field *fields)
{
    size_t count = lua_istable(L, 3) && lua_istable(L, 4) ? lua_objlen(L, 3) : 0;
    if (count > MAX_FIELDS)
        count = MAX_FIELDS;

    luaL_checkstack(L, (int)count * 2 + LUA_MINSTACK, "log");
    for (size_t i = 0; i < count; i++) {
        lua_rawgeti(L, 3, (int)i + 1);
        lua_rawgeti(L, 4, (int)i + 1);
        fields[i].name = check_text(L, lua_gettop(L) - 1);
        fields[i].value = check_text(L, lua_gettop(L));

        fields[i].is_json = false;
        if (lua_istable(L, 5)) {
            lua_rawgeti(L, 5, (int)i + 1);
            fields[i].is_json = lua_toboolean(L, -1);
            lua_pop(L, 1);
        }
    }
    return count;
}

/* Adds a field unless a field with that name already exists. Returns the new count. */
static size_t add_field(struct log_field *fields, size_t count, const char *name, const char *value)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(fields[i].name, name) == 0)
            return count;
    fields[count] = (struct log_field){.name = name, .value = value};
    return count + 1;
}

/* If the running process is supervised, adds its path and pid to the fields. A pool's member gets the path
 * of its pool. Returns the new count. */
static size_t add_process(lua_State *L, struct log_field *fields, size_t count, char text[PID_TEXT_MAX])
{
    const struct proc *p = vm_current(L);
    bool is_member = p && p->attempt && *work_part_of(p);
    if (!p || (!p->path && !is_member && pid_is_none(p->parent)))
        return count;

    if (is_member)
        count = add_field(fields, count, "part_of", work_part_of(p));
    if (p->path)
        count = add_field(fields, count, "child", p->path);
    text[pid_format(&vm_rt(L)->nodes, p->pid, text)] = '\0';
    return add_field(fields, count, "process", text);
}

/* log_backlog() -> the bytes that wait for the log's reader, and the bytes that it has taken */
static int backlog(lua_State *L)
{
    uint64_t done;
    lua_pushnumber(L, (lua_Number)log_backlog(vm_rt(L)->log, &done));
    lua_pushnumber(L, (lua_Number)done);
    return 2;
}

/* log(level, text [, names, values [, json]]) -> true if this level is enabled. `names` and `values` are
 * lists of strings. If `text` is nil, nothing is logged. */
static int log_line(lua_State *L)
{
    static const char *const levels[] = {"debug", "info", "warn", "error", NULL}; /* enum log_level */
    const struct log *log = vm_rt(L)->log;
    int level = luaL_checkoption(L, 1, NULL, levels);
    bool wanted = level >= (int)log->level;

    if (wanted && !lua_isnoneornil(L, 2)) {
        struct log_field fields[MAX_FIELDS + 3];
        char pid[PID_TEXT_MAX], trace_id[TRACE_ID_TEXT];
        size_t count = add_process(L, fields, read_fields(L, fields), pid);
        if (trace_format_id(trace_current(vm_state(L)), trace_id))
            count = add_field(fields, count, "trace_id", trace_id);
        log_write(log, (enum log_level)level, check_text(L, 2), fields, count);
    }

    lua_pushboolean(L, wanted);
    return 1;
}

/* redact(text [, names]) -> the text without its credentials; see secret_find */
static int redact(lua_State *L)
{
    size_t len, names_len, from, to;
    const char *text = luaL_checklstring(L, 1, &len), *names = luaL_optlstring(L, 2, "", &names_len);
    luaL_argcheck(L, names_len == 0 || names[names_len - 1] == 0, 2, "must end with a zero byte");

    luaL_Buffer out;
    luaL_buffinit(L, &out);
    for (; secret_find(text, len, names, &from, &to); text += to, len -= to) {
        luaL_addlstring(&out, text, from);
        luaL_addstring(&out, SECRET_MARK);
    }

    luaL_addlstring(&out, text, len);
    luaL_pushresult(&out);
    return 1;
}

/* is_secret(name [, "headers" or "query"]) -> true if such a field holds a credential */
static int is_secret(lua_State *L)
{
    static const char *const places[] = {"field", "headers", "query", NULL};
    static bool (*const tests[])(const char *, size_t) = {secret_is_field, secret_is_header,
                                                          secret_is_parameter};
    size_t len;
    const char *name = luaL_checklstring(L, 1, &len);
    lua_pushboolean(L, tests[luaL_checkoption(L, 2, "field", places)](name, len));
    return 1;
}

static void add_escape(luaL_Buffer *b, const char *prefix, uint32_t value, size_t digits)
{
    char hex[8];
    ascii_write_hex(hex, digits, value);
    luaL_addstring(b, prefix);
    luaL_addlstring(b, hex, digits);
}

/* printable(text, is_json) -> the text, with invalid UTF-8 and all control characters but tab and newline
 * escaped */
static int printable(lua_State *L)
{
    size_t len;
    const uint8_t *s = (const uint8_t *)luaL_checklstring(L, 1, &len);
    bool is_json = lua_toboolean(L, 2);

    /* Most text is plain ASCII, which is returned without a copy. */
    size_t at = 0;
    while (at < len && ((s[at] >= ' ' && s[at] <= '~') || s[at] == '\n'))
        at++;
    if (at == len) {
        lua_settop(L, 1);
        return 1;
    }

    luaL_Buffer b;
    luaL_buffinit(L, &b);
    luaL_addlstring(&b, (const char *)s, at);
    while (at < len) {
        size_t n = s[at] == '\t' || s[at] == '\n' ? 1 : utf8_printable_len(s + at, len - at);
        if (n > 0) {
            for (; n > 0; n--)
                luaL_addchar(&b, s[at++]);
        } else if (is_json && (n = utf8_len(s + at, len - at)) > 0) {
            add_escape(&b, "\\u", utf8_code_point(s + at, n), 4);
            at += n;
        } else {
            add_escape(&b, "\\x", s[at++], 2);
        }
    }

    luaL_pushresult(&b);
    return 1;
}

const luaL_Reg lib_log[] = {{"log", log_line},        {"log_backlog", backlog}, {"redact", redact},
                            {"is_secret", is_secret}, {"printable", printable}, {NULL, NULL}};
