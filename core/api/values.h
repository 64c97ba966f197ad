/* values.h - the internals of the readers and builders of dozor.h.
 * Owns:    each builder owns its bytes.
 * Threads: one at a time.
 * Fails:   a builder retains its first error. A NULL builder is treated as having run out of memory. */
#ifndef API_VALUES_H
#define API_VALUES_H

#include "api/api.h"
#include "api/conversion.h"
#include "base/buf.h"
#include "term/build.h"

struct dz_builder {
    struct buf buf;
    struct build build;
    struct dz_conversion *conversions; /* made by the readers of the builder's contents */
};

/* Returns a reader of `len` bytes. When the reader is no longer valid, pass `conversions` to
 * conversion_free_all. */
static inline dz_reader reader_over(const uint8_t *data, size_t len, const dz_host *host,
                                    struct dz_conversion **conversions)
{
    return (dz_reader){.at = data, .end = data ? data + len : NULL, .host = host, .conversions = conversions};
}

void builder_init(struct dz_builder *b);
void builder_fini(struct dz_builder *b);
/* True if nothing has been written, and no write has failed. */
bool builder_is_empty(const struct dz_builder *b);

dz_process process_of(const dz_host *host, struct pid pid);
/* Converts a process handle to a pid. Returns ERR_NOPROC if the handle is null, and ERR_ARGUMENT if the
 * handle belongs to another host. In both cases, *pid is set to the null pid. */
int process_resolve(const dz_host *host, dz_process process, struct pid *pid);
static inline struct pid pid_from_process(dz_process p)
{
    return (struct pid){p.opaque[0], p.opaque[1], p.opaque[2]};
}

#endif
