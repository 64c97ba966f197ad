#include "api/module.h"

#include "api/values.h"
#include "base/alloc.h"
#include "base/err.h"
#include "vm/state/restrictions.h"

/* A registered module. Either `open` creates the module, or the module is the single `function`. */
struct c_module {
    int (*open)(struct lua_State *L);
    dz_function function;
    void *ctx;
    dz_host *host;
};

static int add(dz_host *host, const char *name, struct c_module module)
{
    if (!host || !api_is_name(name) || (!module.open && !module.function))
        return ERR_ARGUMENT;
    int err = vm_check_module_name(name);
    if (err)
        return err;

    struct c_module *m = mem_zalloc(1, sizeof *m);
    if (!m)
        return ERR_NOMEM;
    *m = module;
    return api_register(host, &host->modules, name, m, sizeof *m);
}

int dz_host_register_module(dz_host *host, const char *name, int (*open)(struct lua_State *L))
{
    return add(host, name, (struct c_module){.open = open, .host = host});
}

int dz_host_register_function(dz_host *host, const char *name, dz_function function, void *ctx)
{
    return add(host, name, (struct c_module){.function = function, .ctx = ctx, .host = host});
}

bool module_find(void *ctx, const char *name, size_t len, struct vm_module *out)
{
    struct dz_host *host = api_host(ctx);
    pthread_mutex_lock(&host->lock);
    struct c_module *m = smap_get(&host->modules, name, len);
    pthread_mutex_unlock(&host->lock);

    if (m)
        *out = (struct vm_module){.open = m->open, .function = m};
    return m != NULL;
}

/* The result is built in a separate buffer and copied to `value` afterwards, because the function may read
 * its arguments from `value` until it returns. */
int module_call(void *ctx, void *function, struct buf *value)
{
    const struct c_module *m = function;
    struct dz_conversion *conversions = NULL;
    dz_reader args = reader_over(value->data, value->len, m->host, &conversions);
    struct dz_builder result;
    (void)ctx;

    builder_init(&result);
    int err = m->function(m->ctx, &args, &result);
    conversion_free_all(&conversions);

    bool built = !builder_is_empty(&result);
    int wrong = built ? dz_builder_error(&result) : OK;
    buf_clear(value);
    if (built && !wrong)
        wrong = buf_append(value, result.buf.data, result.buf.len);

    builder_fini(&result);
    return err ? err : wrong;
}
