#include "base/renamed.h"

#include <stdio.h>
#include <string.h>
#include "base/ascii.h"
#include "base/assert.h"

static const struct renamed entries[] = {
    {"ensure", "shared_supervisors"},
};

#define COUNT (sizeof entries / sizeof entries[0])

_Static_assert(COUNT <= 32, "a set of entries is a uint32_t");

const struct renamed *renamed_find(const char *name, size_t len)
{
    for (size_t i = 0; i < COUNT; i++)
        if (ascii_equals(name, len, entries[i].old_name))
            return &entries[i];
    return NULL;
}

const struct renamed *renamed_find_new(const char *name)
{
    for (size_t i = 0; i < COUNT; i++)
        if (strcmp(entries[i].new_name, name) == 0)
            return &entries[i];
    return NULL;
}

uint32_t renamed_bit(const struct renamed *entry)
{
    return 1u << (entry - entries);
}

const char *renamed_pop_warning(uint32_t *set, char text[static RENAMED_TEXT_MAX])
{
    ASSERT(*set != 0);
    const struct renamed *entry = &entries[__builtin_ctz(*set)];
    *set &= ~renamed_bit(entry);
    snprintf(text, RENAMED_TEXT_MAX,
             "%s has been renamed to %s; the old name will stop working in a later release", entry->old_name,
             entry->new_name);
    return text;
}
