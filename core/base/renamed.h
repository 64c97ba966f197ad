/* renamed.h - the renamed fields of a cluster config. An old name keeps working, with a warning.
 * Threads: any; pure.
 * Fails:   never. */
#ifndef BASE_RENAMED_H
#define BASE_RENAMED_H

#include <stddef.h>
#include <stdint.h>

#define RENAMED_TEXT_MAX 160

struct renamed {
    const char *old_name;
    const char *new_name;
};

/* Returns the entry with this old name, or NULL. The old name is valid only where the new one is. */
const struct renamed *renamed_find(const char *name, size_t len);
/* Returns the entry with this new name, or NULL. */
const struct renamed *renamed_find_new(const char *name);
/* A set of entries is a uint32_t, in which this is the entry's bit. */
uint32_t renamed_bit(const struct renamed *entry);
/* Removes one entry from the set, which must not be empty, and returns its warning in `text`. */
const char *renamed_pop_warning(uint32_t *set, char text[static RENAMED_TEXT_MAX]);

#endif
