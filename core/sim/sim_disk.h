/* sim_disk.h - a file on a simulated disk. It outlives the host that writes it; a power cut takes a part of what
 * was not flushed.
 * Owns:    its bytes.
 * Threads: one.
 * Fails:   writing, while the disk is full or the database gone; aborts when memory runs out. */
#ifndef SIM_SIM_DISK_H
#define SIM_SIM_DISK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "sim/sim_rand.h"

/* Zeroed: empty. */
struct sim_disk {
    struct buf bytes;
    size_t flushed; /* so many of them outlive a power cut */
    uint64_t lost;  /* bytes that power cuts have taken */
};

/* Puts the data at `at` (the end, or before it), and cuts off what follows. Returns false if the writer's access is `broken`; now and then
 * the data is there all the same, as with a connection that breaks before the answer. */
bool sim_disk_write(struct sim_disk *d, struct sim_rand *rand, bool broken, size_t at, const void *data,
                    size_t len);
/* Makes all earlier writes outlive a power cut. */
void sim_disk_flush(struct sim_disk *d);
void sim_disk_cut_power(struct sim_disk *d, struct sim_rand *rand);
void sim_disk_fini(struct sim_disk *d);

#endif
