#include "vm/hooks/coverage.h"

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "vm/codec/encode.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

void coverage_init(struct coverage *c)
{
    pthread_mutex_init(&c->lock, NULL);
    smap_init(&c->files);
}

void coverage_fini(struct coverage *c)
{
    const char *path;
    void *lines;
    for (uint32_t it = 0; smap_next(&c->files, &it, &path, &lines);) {
        map_fini(lines);
        mem_free(lines);
    }

    smap_fini(&c->files);
    pthread_mutex_destroy(&c->lock);
}

static struct map *lines_of(struct coverage *c, const char *path, size_t len)
{
    struct map *lines = smap_get(&c->files, path, len);
    if (lines)
        return lines;

    lines = alloc_must(sizeof *lines);
    map_init(lines);
    int err = smap_put(&c->files, path, len, lines);
    ASSERT(err == OK);
    return lines;
}

/* Reads the file's name from the function's prototype, because lua_getinfo would be much slower. */
void coverage_count(struct coverage *c, lua_State *L, int line)
{
    const GCstr *source = proto_chunkname(funcproto(curr_func(L)));
    if (*strdata(source) != '@')
        return;

    pthread_mutex_lock(&c->lock);
    struct map *lines = lines_of(c, strdata(source) + 1, source->len - 1);
    map_put_must(lines, (uint64_t)line, (void *)((uintptr_t)map_get(lines, (uint64_t)line) + 1));
    pthread_mutex_unlock(&c->lock);
}

static void build_counts(struct build *b, const struct coverage *c)
{
    const char *path;
    void *value, *count;
    uint64_t line;

    build_map(b, c->files.count);
    for (uint32_t file = 0; smap_next(&c->files, &file, &path, &value);) {
        const struct map *lines = value;
        build_cstring(b, path);
        build_map(b, lines->count);
        for (uint32_t it = 0; map_next(lines, &it, &line, &count);) {
            build_int(b, (int64_t)line);
            build_number(b, (double)(uintptr_t)count);
        }
    }
}

/* coverage() -> the packed counts by path and line; nothing without `dozor test --coverage` */
static int coverage(lua_State *L)
{
    struct coverage *c = vm_shared_of(L)->coverage;
    struct build b;
    if (!c)
        return 0;

    build_init(&b, encode_scratch(vm_state(L)));
    pthread_mutex_lock(&c->lock);
    build_counts(&b, c);
    pthread_mutex_unlock(&c->lock);
    ASSERT(build_done(&b) == OK);

    lua_pushlstring(L, (const char *)b.buf->data, b.buf->len);
    return 1;
}

const luaL_Reg lib_coverage[] = {{"coverage", coverage}, {NULL, NULL}};
