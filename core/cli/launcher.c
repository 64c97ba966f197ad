/* launcher.c - what each node is started with: its command line, and a boot message (boot.h) in a file that has no name. */
#include "cli/launcher.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/err.h"
#include "cli/boot.h"
#include "cli/cli.h"
#include "vm/eval.h"

static int push(struct string_list *list, const char *word)
{
    return string_list_push(list, word, strlen(word));
}

static int push_all(struct string_list *list, const struct string_list *words)
{
    int err = OK;
    for (size_t i = 0; i < words->count && !err; i++)
        err = push(list, words->items[i]);
    return err;
}

/* `option` (may be NULL) and a path, which begins where the config lies. */
static int push_path(const struct launcher *l, struct string_list *list, const char *option, const char *path)
{
    char whole[8192];
    snprintf(whole, sizeof whole, "%s%s%s", *path == '/' ? "" : l->dir, *path == '/' ? "" : "/", path);
    int err = option ? push(list, option) : OK;
    return err ? err : push(list, whole);
}

static int push_dirs(const struct launcher *l, struct string_list *list, const struct string_list *dirs)
{
    int err = OK;
    for (size_t i = 0; i < dirs->count && !err; i++)
        err = push_path(l, list, "--behaviors", dirs->items[i]);
    return err;
}

/* The behaviours beside the config, as those beside a script; they need not be there. */
static bool has_behaviors(const struct launcher *l)
{
    char path[sizeof l->dir + 16];
    struct stat st;
    snprintf(path, sizeof path, "%s/behaviors", l->dir);
    return stat(path, &st) == 0 && S_ISDIR(st.st_mode);
}

/* Each node serves at a port of its own. */
static int push_address(struct string_list *list, const char *option, const char *address, size_t index)
{
    char text[ADDRESS_MAX];
    if (!address || !*address)
        return OK;
    host_address_of(address, index, text);
    int err = push(list, option);
    return err ? err : push(list, text);
}

/* run --boot-fd 3 [host options] [--behaviors DIR]... [-- script arg...] */
static int command_line(const struct launcher *l, const struct up_settings *up, const struct up_node *node,
                        struct string_list *list)
{
    int err = push(list, "run");
    err = err ? err : push(list, "--boot-fd");
    err = err ? err : push(list, "3");
    err = err ? err : push_all(list, &l->common);
    err = err ? err : push_address(list, "--metrics", l->metrics, (size_t)(node - up->nodes));
    err = err ? err : push_address(list, "--dashboard", l->dashboard, (size_t)(node - up->nodes));
    if (!err && has_behaviors(l))
        err = push_path(l, list, "--behaviors", "behaviors");
    err = err ? err : push_dirs(l, list, &up->behaviors);
    err = err ? err : push_dirs(l, list, &node->behaviors);
    if (err || !node->script)
        return err;
    err = push_path(l, list, "--", node->script);
    return err ? err : push_all(list, &node->args);
}

/* Writes a node's boot message to a file without a name. Its path can be opened again for each start of the
 * node. */
static int write_boot(const struct up_settings *up, size_t node, char path[static 32])
{
    struct buf bytes;
    int fd = memfd_create("boot", MFD_CLOEXEC);
    buf_init(&bytes);
    int err = fd < 0 ? ERR_IO : boot_write(&bytes, up, node);
    if (!err && write(fd, bytes.data, bytes.len) != (ssize_t)bytes.len)
        err = ERR_IO;
    buf_fini(&bytes);
    snprintf(path, 32, "/proc/self/fd/%d", fd);
    return err;
}

/* As launcher.lua takes it. */
static int describe(const struct launcher *l, const struct up_settings *up, size_t index,
                    struct string_list *words)
{
    const struct up_node *node = &up->nodes[index];
    struct string_list line = {NULL, 0};
    char boot[32], count[24];
    int err = write_boot(up, index, boot);
    err = err ? err : command_line(l, up, node, &line);
    snprintf(count, sizeof count, "%zu", line.count);
    const char *const head[] = {node->id, node->restart ? "true" : "false", boot, count};
    for (size_t i = 0; i < 4 && !err; i++)
        err = push(words, head[i]);
    err = err ? err : push_all(words, &line);
    string_list_fini(&line);
    return err;
}

int launcher_run(const struct launcher *l, const struct up_settings *up)
{
    struct string_list words = {NULL, 0};
    struct buf message;
    char stop_ms[16];
    int code = EXIT_FAILED;
    if (isatty(STDERR_FILENO)) /* the nodes write to pipes, but a person reads their log */
        setenv("CLICOLOR_FORCE", "1", 0);
    buf_init(&message);
    snprintf(stop_ms, sizeof stop_ms, "%u", (unsigned)l->shutdown_timeout_ms + LAUNCHER_SLACK_MS);
    int err = push(&words, l->program);
    err = err ? err : push(&words, stop_ms);
    for (size_t i = 0; i < up->node_count && !err; i++)
        err = describe(l, up, i, &words);
    if (err)
        cli_fail(0, "%s", err_text(err));
    else if (eval_main("dozor.cli.up", (const char *const *)words.items, words.count, &code, &message))
        cli_fail(0, "%.*s", (int)message.len, (const char *)message.data);
    buf_fini(&message);
    string_list_fini(&words);
    return code;
}
