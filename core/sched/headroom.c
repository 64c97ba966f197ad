#include "sched/headroom.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysinfo.h>
#include <unistd.h>
#include <uv.h>

#include "base/sizes.h"
#include "sched/cgroups.h"

#define FILE_BYTES 8192
#define MS         UINT64_C(1000000)
#define REFUSED_NS (10000 * MS) /* see headroom_has_refused */

/* The keys in /proc/self/status whose values, in KiB, add up to this process's memory. */
static const char *const own_keys[] = {"\nRssAnon:", "\nRssShmem:", "\nVmSwap:", NULL};

/* The keys in memory.stat whose values, in bytes, add up to a group's memory. Each row is an alternative set
 * of keys. The rows are tried in order, and the first row whose first key is in the file is used. The values
 * of `active_anon` and `inactive_anon` include shared memory. Unlike the value of `anon`, those two values
 * omit the pages that a program has freed lazily. */
static const char *const group_keys[][8] = {
    {"\ntotal_active_anon ", "\ntotal_inactive_anon ", "\ntotal_unevictable ",
     "\ntotal_swap "}, /* cgroup v1 */
    {"\nactive_anon ", "\ninactive_anon ", "\nunevictable ", "\nsock ", "\nslab_unreclaimable ",
     "\nkernel_stack ", "\npagetables "},
    {"\nanon ", "\nshmem ", "\nsock ", "\nslab_unreclaimable "},
};

/* --- finding the files --- */

/* "max" means no limit. */
static uint64_t parse_limit(const char *text)
{
    char *end;
    uint64_t bytes = strtoull(text, &end, 10);
    return end == text ? UINT64_MAX : bytes;
}

static uint64_t limit_in(const char *dir, const char *name)
{
    char line[64];
    return cgroups_read_line(dir, name, line, sizeof line) ? parse_limit(line) : UINT64_MAX;
}

static int open_in(const char *dir, const char *name)
{
    char path[CGROUPS_PATH_BYTES + 64];
    snprintf(path, sizeof path, "%s/%s", dir, name);
    return open(path, O_RDONLY | O_CLOEXEC);
}

static void close_if_open(int fd)
{
    if (fd >= 0)
        close(fd);
}

static void close_group(const struct headroom *h)
{
    close_if_open(h->limit_fd);
    close_if_open(h->stat_fd);
    close_if_open(h->swapped_fd);
}

/* Selects the group in `dir` as the group to measure, if its memory limit is the lowest of the groups visited
 * so far. `ctx` points to the struct headroom. If no group has a limit, the program's own group is chosen,
 * because that group may get a limit later. */
static void consider_group(void *ctx, const char *dir)
{
    struct headroom *h = ctx;
    bool is_v1 = limit_in(dir, "memory.limit_in_bytes") != UINT64_MAX;
    const char *name = is_v1 ? "memory.limit_in_bytes" : "memory.max";
    uint64_t limit = limit_in(dir, name);

    /* In cgroup v1, the `memsw` file limits the sum of memory and swap, so the memory limit is subtracted to
     * get the swap limit. */
    uint64_t swap = limit_in(dir, is_v1 ? "memory.memsw.limit_in_bytes" : "memory.swap.max");
    h->swap_bytes = smaller(h->swap_bytes, is_v1 && limit < h->machine_bytes ? minus(swap, limit) : swap);

    if (h->limit_fd >= 0 && limit >= h->limit)
        return;

    close_group(h);
    h->limit = limit;
    h->limit_fd = open_in(dir, name);
    h->stat_fd = open_in(dir, "memory.stat");
    h->swapped_fd = h->swap_bytes ? open_in(dir, "memory.swap.current") : -1;
}

void headroom_open_sized(struct headroom *h, const char *list, const char *root, uint64_t machine_bytes,
                         uint64_t swap_bytes)
{
    h->is_open = true;
    h->machine_bytes = machine_bytes;
    h->swap_bytes = swap_bytes;
    h->limit_fd = h->stat_fd = h->swapped_fd = -1;
    h->status_fd = open_in("/proc/self", "status");

    cgroups_visit(list, root, "memory", consider_group, h);
    (void)headroom_read(h);
}

void headroom_open(struct headroom *h)
{
    struct sysinfo machine;
    if (sysinfo(&machine) == 0)
        headroom_open_sized(h, CGROUPS_LIST, CGROUPS_ROOT, (uint64_t)machine.totalram * machine.mem_unit,
                            (uint64_t)machine.totalswap * machine.mem_unit);
}

void headroom_close(struct headroom *h)
{
    if (!h->is_open)
        return;

    close_group(h);
    close_if_open(h->status_fd);
    h->is_open = false;
}

/* --- reading --- */

uint64_t headroom_scale(struct headroom_reading node)
{
    return node.limit -
           larger(node.limit / RESERVE_PART, smaller(RESERVE_LEAST_BYTES, node.limit / SHORT_PART));
}

bool headroom_is_short(struct headroom_reading node)
{
    return node.used > headroom_scale(node) - headroom_scale(node) / SHORT_PART;
}

/* Returns the file's text with a newline prepended, because every search key, such as those in own_keys,
 * begins with a newline. */
static const char *read_text(int fd, char text[FILE_BYTES])
{
    ssize_t len = fd < 0 ? 0 : pread(fd, text + 1, FILE_BYTES - 2, 0);
    text[0] = '\n';
    text[len > 0 ? len + 1 : 1] = '\0';
    return text;
}

static uint64_t sum_of(const char *text, const char *const keys[])
{
    uint64_t sum = 0;
    for (; *keys; keys++) {
        const char *line = strstr(text, *keys);
        sum += line ? strtoull(line + strlen(*keys), NULL, 10) : 0;
    }
    return sum;
}

static uint64_t used_by_group(struct headroom *h, char text[FILE_BYTES])
{
    uint64_t swapped = strtoull(read_text(h->swapped_fd, text), NULL, 10);
    read_text(h->stat_fd, text);

    static const char *const socket_keys[] = {"\nsock ", NULL};
    atomic_store_explicit(&h->socket_bytes, sum_of(text, socket_keys), memory_order_relaxed);

    /* A page that has been read back from swap may still have a copy in swap. Such a page must not be counted
     * twice. */
    static const char *const cached_keys[] = {"\nswapcached ", NULL};
    swapped = minus(swapped, sum_of(text, cached_keys));

    for (size_t i = 0; i < sizeof group_keys / sizeof *group_keys; i++)
        if (strstr(text, group_keys[i][0]))
            return sum_of(text, group_keys[i]) + swapped;
    return 0;
}

/* The limit is read each time, because a container can be resized while it runs. The group's statistics may
 * lag behind the statistics of this process, so the node's usage is the larger of the group's usage and this
 * process's usage. */
static void measure(struct headroom *h, uint64_t now_ns)
{
    char text[FILE_BYTES];
    uint64_t memory = smaller(parse_limit(read_text(h->limit_fd, text)), h->machine_bytes);
    uint64_t own = sum_of(read_text(h->status_fd, text), own_keys) << 10;
    uint64_t group = memory < h->machine_bytes ? used_by_group(h, text) : 0;
    struct headroom_reading node = {.limit = memory + h->swap_bytes, .used = larger(own, group)};

    uint64_t crowded = headroom_scale(node) - headroom_scale(node) / CROWDED_PART;
    uint64_t serves_ms = smaller(1 + minus(crowded, node.used) / FILL_BYTES_PER_MS, READING_MAX_MS);
    atomic_store_explicit(&h->limit, node.limit, memory_order_relaxed);
    atomic_store_explicit(&h->used, node.used, memory_order_relaxed);
    atomic_store_explicit(&h->outdated_ns, now_ns + serves_ms * MS, memory_order_relaxed);
}

static struct headroom_reading last_reading(struct headroom *h)
{
    return (struct headroom_reading){.limit = atomic_load_explicit(&h->limit, memory_order_relaxed),
                                     .used = atomic_load_explicit(&h->used, memory_order_relaxed)};
}

struct headroom_reading headroom_read(struct headroom *h)
{
    uint64_t now_ns = uv_hrtime();
    if (now_ns >= atomic_load_explicit(&h->outdated_ns, memory_order_relaxed))
        measure(h, now_ns);
    return last_reading(h);
}

bool headroom_was_short(struct headroom *h)
{
    return headroom_is_short(last_reading(h));
}

void headroom_forget(struct headroom *h)
{
    atomic_store_explicit(&h->outdated_ns, 0, memory_order_relaxed);
}

/* --- servers --- */

static bool is_small(struct headroom *h, uint64_t total)
{
    return !h->is_open || total < atomic_load_explicit(&h->limit, memory_order_relaxed) / BUFFERS_PART;
}

bool headroom_is_tight(struct headroom *h, uint64_t total, uint64_t coming)
{
    if (is_small(h, total + coming))
        return false;

    struct headroom_reading node = headroom_read(h);
    node.used += coming;
    return headroom_is_short(node) && node.used + total > headroom_scale(node);
}

bool headroom_refuses(struct headroom *h, uint64_t bytes, uint64_t total, uint64_t coming)
{
    if (is_small(h, total + coming))
        return false;

    struct headroom_reading node = headroom_read(h);
    /* If other clients have buffers as large as `bytes`, more such buffers are likely to follow. The node
     * then needs room for the LARGE_COPIES copies of the data that exist while another buffer is produced,
     * and room for the finished buffer. This extra room is capped at the total size of the other clients'
     * buffers. */
    uint64_t used = node.used + coming + smaller((LARGE_COPIES + 1) * bytes, minus(total, bytes));
    if (used <= node.limit - node.limit / REFUSING_PART || used + total <= headroom_scale(node))
        return false;

    headroom_count_refusal(h);
    return true;
}

/* --- refusals --- */

void headroom_count_refusal(struct headroom *h)
{
    atomic_fetch_add_explicit(&h->refusals, 1, memory_order_relaxed);
    atomic_store_explicit(&h->refused_ns, uv_hrtime(), memory_order_relaxed);
}

bool headroom_has_refused(struct headroom *h)
{
    uint64_t refused_ns = atomic_load_explicit(&h->refused_ns, memory_order_relaxed);
    return refused_ns && uv_hrtime() < refused_ns + REFUSED_NS;
}
