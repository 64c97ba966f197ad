/* pid.c - fuzzes the parsers for the string forms of pids, refs and node ids. */
#include <stdlib.h>
#include <string.h>
#include "base/err.h"
#include "fuzz.h"
#include "proc/pid.h"

/* The syntax allows slot 0, but no process has that slot, so such a string is not a valid pid. */
static bool is_nobodys(const char *text, size_t len)
{
    const char *slash = memchr(text, '/', len);
    const char *dot = slash ? memchr(slash, '.', (size_t)(text + len - slash)) : NULL;
    return dot && dot[1] == '0';
}

/* Adds the host of a well-formed pid or ref to `nodes`. `text` points to the node id. */
static void meet(struct nodes *nodes, const char *text)
{
    const char *slash = strchr(text, '/');
    uint32_t host;
    FUZZ_CHECK(nodes_learn(nodes, strtoull(slash + 1, NULL, 10), text, (size_t)(slash - text), &host) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    const char *text = (const char *)data;
    char again[TERM_MAX_ID + PID_TEXT_MAX];
    size_t name_len, host_len;
    uint16_t port;
    const char *why;
    struct nodes nodes;
    struct pid pid;
    struct ref ref;
    if (node_id_parse(text, len, &name_len, &host_len, &port, &why) == 0)
        FUZZ_CHECK(name_len + host_len + 3 <= len);
    else
        FUZZ_CHECK(why);
    FUZZ_CHECK(nodes_init(&nodes, 77) == 0);
    int err = pid_parse(&nodes, text, len, &pid);
    FUZZ_CHECK((err == 0) == (term_is_pid(text, len) && !is_nobodys(text, len)));
    FUZZ_CHECK(err || (!pid_is_none(pid) && nodes.count == 1));
    if (!err) {
        meet(&nodes, text + 1);
        FUZZ_CHECK(pid_parse(&nodes, text, len, &pid) == 0);
        FUZZ_CHECK(pid_format(&nodes, pid, again) == len && memcmp(again, text, len) == 0);
    }
    err = ref_parse(&nodes, text, len, &ref);
    FUZZ_CHECK((err == 0) == (term_is_ref(text, len) && !is_nobodys(text, len)));
    if (!err) {
        meet(&nodes, text + strlen("<ref "));
        FUZZ_CHECK(ref_parse(&nodes, text, len, &ref) == 0);
        FUZZ_CHECK(ref_format(&nodes, ref, again) == len && memcmp(again, text, len) == 0);
    }
    nodes_fini(&nodes);
    return 0;
}
