#include "sim/sim_disk.h"

#include "base/assert.h"
#include "base/err.h"

bool sim_disk_write(struct sim_disk *d, struct sim_rand *rand, bool broken, size_t at, const void *data,
                    size_t len)
{
    ASSERT(at <= d->bytes.len);
    /* A broken disk always reports a failure, but a quarter of its writes still take effect. */
    if (broken && sim_rand_percent(rand, 75))
        return false;

    d->bytes.len = at;
    d->flushed = d->flushed < at ? d->flushed : at;
    int err = buf_append(&d->bytes, data, len);
    ASSERT(err == OK);
    return !broken;
}

void sim_disk_flush(struct sim_disk *d)
{
    d->flushed = d->bytes.len;
}

/* Writes reach the disk in order, so a power cut keeps a prefix of the unflushed data. */
void sim_disk_cut_power(struct sim_disk *d, struct sim_rand *rand)
{
    size_t kept = d->flushed + sim_rand_below(rand, d->bytes.len - d->flushed + 1);
    d->lost += d->bytes.len - kept;
    d->bytes.len = d->flushed = kept;
}
