/* accounts.c - a plug-in with a durable behaviour and a selector: an account whose balance survives crashes and
 * lost nodes, and that stays in its region. README.md shows how to build and run it. */
#include <dozor.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct account {
    int64_t balance;
};

static int account_init(dz_context *context, dz_reader *args, void **state)
{
    (void)args;
    *state = calloc(1, sizeof(struct account));
    return *state ? 0 : dz_context_fail(context, -1, "out of memory");
}

/* The message is the amount to deposit. The reply is the new balance, and is sent only after it is committed. */
static int account_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    struct account *account = state;
    int64_t amount;
    (void)from;
    if (!dz_reader_int(message, &amount) || amount < 0 || amount > INT64_MAX - account->balance)
        return dz_context_fail(context, -1, "not a valid amount");
    account->balance += amount;
    dz_builder_int(reply, account->balance);
    return 0;
}

static int account_save(dz_context *context, const void *state, dz_builder *value)
{
    const struct account *account = state;
    (void)context;
    dz_builder_map(value, 1);
    dz_builder_string(value, "balance");
    dz_builder_int(value, account->balance);
    return 0;
}

static int account_load(dz_context *context, void *state, dz_reader *value)
{
    struct account *account = state;
    dz_reader balance;
    if (!dz_reader_find(value, "balance", &balance) || !dz_reader_int(&balance, &account->balance))
        return dz_context_fail(context, -1, "the record has no balance");
    return 0;
}

/* Chooses the first node of the account's region: "eu-savings" needs a node whose attribute `region` is "eu". */
static int by_region(void *ctx, const dz_reader *nodes, const char *child_id, char *out, size_t size)
{
    char region[32];
    dz_reader node = *nodes, attributes, field;
    uint32_t count = 0;
    (void)ctx;
    snprintf(region, sizeof region, "%.*s", (int)strcspn(child_id, "-"), child_id);
    for (dz_reader_array(&node, &count); count > 0; count--, dz_reader_skip(&node)) {
        const char *id;
        size_t len;
        bool is_in_region = dz_reader_find(&node, "attributes", &attributes) &&
                            dz_reader_find(&attributes, "region", &field) && dz_reader_is(&field, region);
        if (is_in_region && dz_reader_find(&node, "id", &field) && dz_reader_string(&field, &id, &len)) {
            snprintf(out, size, "%.*s", (int)len, id);
            return 0;
        }
    }
    return DZ_ERROR_NO_AVAILABLE_NODE;
}

int dozor_plugin(dz_host *host)
{
    static const dz_native_behavior account = {
        .size = sizeof account,
        .init = account_init,
        .call = account_call,
        .free_state = free,
        .save = account_save,
        .load = account_load,
    };
    int err = dz_host_register_behavior(host, "account", &account);
    return err ? err : dz_host_register_selector(host, "by_region", by_region, NULL);
}
