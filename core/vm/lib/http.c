/* http.c - lets `test.request` use the HTTP server's own parser and writer, without a connection. Also lets a
 * handler accept or refuse the origin of a WebSocket, and hand a file to the handler's connection. */
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/err.h"
#include "proc/tracer.h"
#include "sched/sched.h"
#include "serve/connection.h"
#include "serve/http.h"
#include "serve/origin.h"
#include "serve/response.h"
#include "serve/websocket.h"
#include "vm/codec/decode.h"
#include "vm/codec/encode.h"
#include "vm/codec/ident.h"
#include "vm/state/error.h"
#include "vm/state/lib.h"
#include "vm/process/lib_trace.h"
#include "vm/state/state.h"

/* Parses the request in argument 1, and leaves its message in the scratch buffer. Argument 2 is `skips_json`.
 * The caller frees *upgrade and parsed->parent. */
static struct buf *parse(lua_State *L, struct parsed *parsed, struct websocket **upgrade)
{
    size_t len;
    const uint8_t *bytes = (const uint8_t *)luaL_checklstring(L, 1, &len);
    struct serve_options options = {.max_message_bytes = len};
    struct http *unfinished = NULL;
    struct build b;

    build_init(&b, encode_scratch(vm_state(L)));
    unsigned handler = lua_toboolean(L, 2) ? HTTP_DECODES_JSON : 0;
    bool is_whole = http_read(&unfinished, &options, handler, bytes, len, &b, parsed, upgrade);
    http_free(unfinished);

    int err = is_whole ? build_done(&b) : ERR_ARGUMENT;
    if (err) {
        websocket_free(*upgrade);
        trace_unref(parsed->parent);
        vm_raise(L, err, "cannot parse the request: %s", is_whole ? err_text(err) : "it is incomplete");
    }
    return b.buf;
}

/* http_parse(request, skips_json) -> the handler's message and false, or the server's own reply and true.
 * The running code enters the request's trace. */
static int http_parse(lua_State *L)
{
    struct parsed parsed = {0};
    struct websocket *upgrade = NULL;
    const struct buf *message = parse(L, &parsed, &upgrade);
    struct vm *vm = vm_state(L);
    websocket_free(upgrade);

    if (vm->running)
        trace_replace(vm->running, tracer_begin_request(vm->thread, parsed.parent, false));
    trace_unref(parsed.parent);

    decode_value(L, message->data, message->len, 0);
    lua_pushboolean(L, parsed.is_reply);
    return 2;
}

/* http_respond(request, skips_json, packed reply, has_failed) -> the response's bytes, and whether the
 * connection goes on with a stream or a WebSocket */
static int http_respond(lua_State *L)
{
    size_t len;
    const char *reply = luaL_checklstring(L, 3, &len);
    struct parsed parsed = {0};
    struct response_to to = {.now_s = env_wall_ms(vm_rt(L)->env) / 1000u};
    struct body body = {.framing = BODY_NONE};
    struct written written = {0};

    (void)parse(L, &parsed, &to.upgrade);
    trace_unref(parsed.parent);
    to.flags = parsed.flags | PARSED_OLD; /* so that a streamed body is not chunked */
    if (to.upgrade)
        to.upgrade->is_foreign = false; /* allow_origin cannot reach this one */

    struct buf *out = encode_scratch(vm_state(L));
    struct msg *m = msg_new_copy(MSG_REPLY, (const uint8_t *)reply, len);
    if (m) {
        m->flags |= lua_toboolean(L, 4) ? MSG_FAILED : 0;
        (void)response_write(m, &to, &body, out, &written); /* if it fails, it writes a 500 */
        msg_free(m);
    }
    websocket_free(to.upgrade);
    if (out->len == 0)
        return vm_raise(L, ERR_NOMEM, "out of memory");

    lua_pushlstring(L, (const char *)out->data, out->len);
    lua_pushboolean(L, body.framing != BODY_NONE || written.status == 101);
    return 2;
}

/* Opens the regular file at `path`. `name` points to a suffix of `path`, and no component of that suffix may
 * be a symbolic link. Returns the descriptor, or -1 if the file cannot be opened under these conditions.
 * Overwrites the slashes in `name`.
 *
 * openat2 could open the file under these conditions in one call, but an older seccomp filter may kill the
 * node for using that system call. */
static int open_without_links(const char *path, char *name, struct stat *status)
{
    int folder = AT_FDCWD, fd = -1;
    for (char *slash; folder != -1 && (slash = strchr(name, '/')) != NULL; path = name = slash + 1) {
        *slash = '\0';
        int inner = slash > name ? openat(folder, path, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC) : -1;
        if (folder >= 0)
            close(folder);
        folder = inner;
    }

    /* Opening a FIFO or a device has side effects, so the file's type is checked before the open. The type is
     * checked again afterwards, because the file may have been replaced in between. */
    if (folder != -1 && fstatat(folder, path, status, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(status->st_mode))
        fd = openat(folder, path, O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_NOCTTY | O_CLOEXEC);
    if (folder >= 0)
        close(folder);
    if (fd < 0 || (fstat(fd, status) == 0 && S_ISREG(status->st_mode)))
        return fd;

    close(fd);
    return -1;
}

/* open_plain_file(folder, name) -> the descriptor, the size, and the seconds and nanoseconds of the mtime and
 * of the ctime */
static int open_plain_file(lua_State *L)
{
    char path[PATH_MAX];
    struct stat status;
    size_t folder_len, name_len;
    const char *folder = luaL_checklstring(L, 1, &folder_len), *name = luaL_checklstring(L, 2, &name_len);
    if (folder_len + 1 + name_len >= sizeof path)
        return 0;

    char *own_name = mempcpy(mempcpy(path, folder, folder_len), "/", 1);
    memcpy(own_name, name, name_len + 1);

    /* Leave the core's section (sched/section.h), because a disk may hang, and the watchdog can replace a
     * worker only outside the section. */
    struct section *section = &worker_of_thread(vm_state(L)->thread)->section;
    section_leave(section, false);
    int fd = open_without_links(path, own_name, &status);
    (void)section_enter(section);
    if (fd < 0)
        return 0;

    lua_pushinteger(L, fd);
    lua_pushinteger(L, status.st_size);
    lua_pushinteger(L, status.st_mtim.tv_sec);
    lua_pushinteger(L, status.st_mtim.tv_nsec);
    lua_pushinteger(L, status.st_ctim.tv_sec);
    lua_pushinteger(L, status.st_ctim.tv_nsec);
    return 6;
}

/* is_foreign_origin(origin, host, forwarded_host, forwarded) -> boolean; see origin_is_foreign */
static int is_foreign_origin(lua_State *L)
{
    struct origin_headers headers;
    headers.origin.s = luaL_checklstring(L, 1, &headers.origin.len);
    headers.host.s = luaL_optlstring(L, 2, "", &headers.host.len);
    headers.forwarded_host.s = luaL_optlstring(L, 3, "", &headers.forwarded_host.len);
    headers.forwarded.s = luaL_optlstring(L, 4, "", &headers.forwarded.len);

    lua_pushboolean(L, origin_is_foreign(&headers));
    return 1;
}

/* is_encoded(content_encoding) -> boolean; see http_is_encoded */
static int is_encoded(lua_State *L)
{
    size_t len;
    const char *codings = luaL_optlstring(L, 1, "", &len);
    lua_pushboolean(L, http_is_encoded(codings, len));
    return 1;
}

/* allow_origin(): lets the HTTP request that is being handled open a WebSocket from any origin */
static int allow_origin(lua_State *L)
{
    const struct vm *vm = vm_state(L);
    if (vm->running && vm->running->phase == PHASE_CALL)
        connection_allow_origin(vm->thread, vm->running->from, vm->running->ref);
    return 0;
}

/* attach_file(from, fd, at) -> boolean; see connection_attach_file */
static int attach_file(lua_State *L)
{
    struct ref from;
    int fd = (int)luaL_checkinteger(L, 2);
    uint64_t at = (uint64_t)luaL_checkinteger(L, 3);
    bool is_call = vm_to_ref(L, 1, &from);
    lua_pushboolean(L, is_call && connection_attach_file(vm_state(L)->thread, from.owner, from.num, fd, at));
    return 1;
}

const luaL_Reg lib_http[] = {
    {"http_parse", http_parse},
    {"http_respond", http_respond},
    {"is_foreign_origin", is_foreign_origin},
    {"is_encoded", is_encoded},
    {"allow_origin", allow_origin},
    {"attach_file", attach_file},
    {"open_plain_file", open_plain_file},
    {NULL, NULL},
};
