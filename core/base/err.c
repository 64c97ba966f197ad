#include "base/err.h"

#include <stddef.h>
#include <string.h>

struct entry {
    int err;
    const char *name;
    const char *text;
};

static const struct entry table[] = {
#define ERR_ENTRY(symbol, number, name, text) {number, name, text},
    ERRORS(ERR_ENTRY)
#undef ERR_ENTRY
};

#define TABLE_COUNT (sizeof table / sizeof table[0])

static const struct entry *find(int err)
{
    for (size_t i = 0; i < TABLE_COUNT; i++)
        if (table[i].err == err)
            return &table[i];
    return NULL;
}

const char *err_name(int err)
{
    if (err == OK)
        return "ok";
    const struct entry *e = find(err);
    return e ? e->name : "unknown";
}

const char *err_text(int err)
{
    if (err == OK)
        return "ok";
    const struct entry *e = find(err);
    return e ? e->text : "unknown error";
}

int err_from_name(const char *name)
{
    if (!name)
        return OK;
    for (size_t i = 0; i < TABLE_COUNT; i++)
        if (strcmp(table[i].name, name) == 0)
            return table[i].err;
    return OK;
}
