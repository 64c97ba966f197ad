#include "cli/launcher.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "cli/boot.h"

/* Builds a list of strings that contains the boot message (boot.h) of each node. */
static int build_boots(struct build *b, const struct up_settings *up)
{
    int err = OK;
    build_array(b, (uint32_t)up->node_count);
    for (size_t i = 0; i < up->node_count && !err; i++) {
        struct buf boot;
        buf_init(&boot);
        err = boot_write(&boot, up, i);
        if (!err)
            build_string(b, (const char *)boot.data, boot.len);
        buf_fini(&boot);
    }
    return err;
}

/* Returns how long to wait for a node to stop. The nodes use one of two timeouts, so the longer one counts. */
static uint64_t stop_ms(const struct host_settings *a, const struct host_settings *b)
{
    return (a->shutdown_timeout_ms > b->shutdown_timeout_ms ? a : b)->shutdown_timeout_ms + LAUNCHER_SLACK_MS;
}

int launcher_run(const char *program, const char *path, const struct cli_host *host)
{
    struct up_settings up = {0};
    struct buf config;
    struct build b = BUILD_EMPTY;
    buf_init(&config);
    int code = cli_read_config(path, "", &up, &config);
    if (!code) {
        if (*host->settings.store) /* the command line takes precedence */
            memcpy(up.host.store, host->settings.store, sizeof up.host.store);
        if (isatty(STDERR_FILENO)) /* the nodes write to pipes, but their output ends up on a terminal */
            setenv("CLICOLOR_FORCE", "1", 0);
        build_map(&b, 6);
        build_kstring(&b, "program", program);
        build_kstring(&b, "path", path);
        build_kraw(&b, "config", config.data, config.len);
        build_kint(&b, "stop_ms", (int64_t)stop_ms(&host->settings, &up.host));
        build_key(&b, "options");
        string_list_write(&b, &host->given);
        build_key(&b, "boots");
        int err = build_boots(&b, &up);
        code = err ? cli_fail(EXIT_FAILED, "%s", err_text(err)) : cli_run_lua("dozor.cli.up", &b);
    }
    buf_fini(&config);
    build_fini(&b);
    up_settings_fini(&up);
    return code;
}
