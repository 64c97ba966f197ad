#include "sched/dump.h"

#include <dirent.h>
#include <stdio.h>
#include <string.h>

#include "sched/watchdog_driver.h"
#include "sched/round.h"

#define NS_PER_MS 1000000u

static void dump_worker(struct worker *w, uint32_t index, struct buf *out)
{
    char text[PID_TEXT_MAX];
    struct pid pid = worker_running(w);
    const struct rt *rt = w->sched->rt;
    const char *name = worker_computes(w) ? "compute thread" : "worker";

    /* relaxed: the values are only displayed, so they may be slightly stale. */
    bool asleep = atomic_load_explicit(&w->asleep, memory_order_relaxed);
    uint32_t load = atomic_load_explicit(&w->load, memory_order_relaxed);
    uint64_t started = atomic_load_explicit(&w->turn_started_ns, memory_order_relaxed);
    uint64_t now = env_now_ns(rt->env);

    (void)buf_printf(out, "%s %u  %s, %u processes ready", index == THREAD_SYSTEM ? "system" : name, index,
                     asleep ? "asleep" : "awake", load);
    if (!pid_is_none(pid)) {
        text[pid_format(&rt->nodes, pid, text)] = '\0';
        (void)buf_printf(out, ", busy for %llu ms in process %s",
                         (unsigned long long)(now > started ? (now - started) / NS_PER_MS : 0), text);
    }
    (void)buf_printf(out, "\n");
}

static void read_line(const char *task, const char *file, char *out, size_t size)
{
    char path[300];
    snprintf(path, sizeof path, "/proc/self/task/%s/%s", task, file);

    FILE *f = fopen(path, "re");
    if (!f || !fgets(out, (int)size, f))
        out[0] = '\0';
    if (f)
        fclose(f);

    out[strcspn(out, "\n")] = '\0';
}

/* Appends the kernel's view of a thread: its state, and where it waits. */
static void dump_task(const char *task, struct buf *out)
{
    char stat[256], name[64], where[64];
    read_line(task, "stat", stat, sizeof stat);
    read_line(task, "comm", name, sizeof name);
    read_line(task, "wchan", where, sizeof where);

    const char *state = strrchr(stat, ')');
    (void)buf_printf(out, "thread %s  %s, state %c%s%s\n", task, name, state && state[1] ? state[2] : '?',
                     where[0] && strcmp(where, "0") != 0 ? ", in " : "",
                     strcmp(where, "0") != 0 ? where : "");
}

void sched_dump(struct sched *s, struct buf *out)
{
    uint32_t count = atomic_load_explicit(&s->count, memory_order_acquire);
    for (uint32_t i = 0; i < count; i++) {
        struct worker *w = sched_worker(s, i);
        dump_worker(w, i, out);
        if (!worker_computes(w)) /* the traceback would arrive as the report of a long turn */
            watchdog_driver_trace(w);
    }

    DIR *tasks = opendir("/proc/self/task");
    for (struct dirent *e; tasks && (e = readdir(tasks)) != NULL;)
        if (e->d_name[0] != '.')
            dump_task(e->d_name, out);
    if (tasks)
        closedir(tasks);
}
