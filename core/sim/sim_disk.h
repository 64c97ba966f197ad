/* sim_disk.h - a file on a simulated disk. The file outlives the host that writes it. A power cut loses part
 * of the unflushed data.
 * Owns:    its bytes.
 * Threads: one.
 * Fails:   writes fail while the disk is full or the database is unavailable; aborts when out of memory. */
#ifndef SIM_SIM_DISK_H
#define SIM_SIM_DISK_H

#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "sim/sim_rand.h"

/* A zeroed struct is an empty file. */
struct sim_disk {
    struct buf bytes;
    size_t flushed; /* number of bytes that survive a power cut */
    uint64_t lost;  /* number of bytes lost in power cuts */
};

/* Writes the data at offset `at` (at most the file size) and truncates the file after it. Returns false if
 * `broken` is set, meaning that the writer has lost access to the disk. A failed write sometimes takes effect
 * anyway, as when a connection breaks before the reply arrives. */
bool sim_disk_write(struct sim_disk *d, struct sim_rand *rand, bool broken, size_t at, const void *data,
                    size_t len);
/* Makes all earlier writes survive a power cut. */
void sim_disk_flush(struct sim_disk *d);
void sim_disk_cut_power(struct sim_disk *d, struct sim_rand *rand);

#endif
