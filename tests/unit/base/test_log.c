#include "base/log.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "check.h"

struct fixture {
    int pipe[2];
    struct env env;
    struct log_fd to;
    struct log log;
    char line[8192];
};

static uint64_t fixed_wall_ms(void *ctx)
{
    (void)ctx;
    return 1700051696789u; /* 2023-11-15T12:34:56.789Z */
}

static void open_log(struct fixture *f, enum log_level level, int json)
{
    memset(f, 0, sizeof *f);
    assert_int_equal(pipe(f->pipe), 0);
    f->env.wall_ms = fixed_wall_ms;
    f->to = (struct log_fd){.fd = f->pipe[1], .json = json, .env = &f->env};
    log_init_fd(&f->log, &f->to, level);
}

/* Returns the pending log output as a string. A single read suffices, because each line is a single write. */
static const char *written(struct fixture *f)
{
    ssize_t n = read(f->pipe[0], f->line, sizeof f->line - 1);
    assert_true(n > 0);
    f->line[n] = '\0';
    return f->line;
}

/* Closes the pipe's write end, and checks that no unread output remains. */
static void close_log(struct fixture *f)
{
    char rest;
    close(f->pipe[1]);
    assert_int_equal(read(f->pipe[0], &rest, 1), 0);
    close(f->pipe[0]);
}

static void a_line_names_its_node_and_keeps_numbers(void **state)
{
    (void)state;
    static const char *const expected[] = {
        "12:34:56.789 info  x ms=12 limit=infinity id=7 _node=b node=a@h:1\n",
        "{\"time\":\"2023-11-15T12:34:56.789Z\",\"level\":\"info\",\"text\":\"x\",\"ms\":12,"
        "\"limit\":\"infinity\",\"id\":\"7\",\"_node\":\"b\",\"node\":\"a@h:1\"}\n",
    };
    for (int json = 0; json < 2; json++) {
        struct fixture f;
        open_log(&f, LOG_INFO, json);
        log_fd_set_node(&f.to, "a@h:1");
        log_info(&f.log, "x", LOG_NUMBER("ms", "12"), LOG_NUMBER("limit", "infinity"), "id", "7", "node", "b",
                 NULL);
        assert_string_equal(written(&f), expected[json]);
        close_log(&f);
    }
}

static void a_line_has_time_level_text_and_fields(void **state)
{
    (void)state;
    struct fixture f;
    open_log(&f, LOG_DEBUG, 0);
    log_info(&f.log, "link closed", "peer", "a@127.0.0.1:1", "reason", "eof", NULL);
    assert_string_equal(written(&f), "12:34:56.789 info  link closed peer=a@127.0.0.1:1 reason=eof\n");
    log_error(&f.log, "bad", NULL);
    assert_string_equal(written(&f), "12:34:56.789 error bad\n");
    close_log(&f);
}

static void ambiguous_values_are_quoted(void **state)
{
    (void)state;
    struct fixture f;
    open_log(&f, LOG_DEBUG, 0);
    log_warn(&f.log, "t", "a", "two words", "b", "say \"x\"", "c", "", "d", "k=v", "e", "back\\slash", NULL);
    assert_string_equal(written(&f),
                        "12:34:56.789 warn  t a=\"two words\" b=\"say \\\"x\\\"\" c=\"\" d=\"k=v\" "
                        "e=\"back\\\\slash\"\n");
    close_log(&f);
}

static void a_key_cannot_imitate_other_fields(void **)
{
    struct fixture f;
    open_log(&f, LOG_INFO, 0);
    log_info(&f.log, "x", "a=1 role", "root", "", "empty", NULL);
    assert_string_equal(written(&f), "12:34:56.789 info  x \"a=1 role\"=root \"\"=empty\n");
    close_log(&f);
}

static void control_bytes_cannot_forge_a_second_line(void **state)
{
    (void)state;
    struct fixture f;
    open_log(&f, LOG_DEBUG, 0);
    log_debug(&f.log, "one\n12:00:00.000 info  forged", "a", "x\r\n\t\x1b[31m\x7f", NULL);
    assert_string_equal(written(&f), "12:34:56.789 debug one\\n12:00:00.000 info  forged "
                                     "a=\"x\\r\\n\\t\\x1b[31m\\x7f\"\n");
    close_log(&f);
}

static void utf8_passes_and_other_bytes_are_escaped(void **state)
{
    (void)state;
    struct fixture f;
    open_log(&f, LOG_DEBUG, 0);
    log_info(&f.log, "\xc3\xa9", "a", "\xff\xc3", "b", "\xe2\x82\xac", "c", "\xed\xa0\x80", NULL);
    assert_string_equal(written(&f),
                        "12:34:56.789 info  \xc3\xa9 a=\\xff\\xc3 b=\xe2\x82\xac c=\\xed\\xa0\\x80\n");
    close_log(&f);
}

static void control_characters_beyond_ascii_are_escaped(void **state)
{
    (void)state;
    static const char text[] = "\xc2\x9b\xc2\xa0\xe2\x80\xa8\xe2\x80\xaf";
    struct fixture f;
    open_log(&f, LOG_DEBUG, 0);
    log_info(&f.log, text, NULL);
    assert_string_equal(written(&f), "12:34:56.789 info  \\xc2\\x9b\xc2\xa0\\xe2\\x80\\xa8\xe2\x80\xaf\n");
    close_log(&f);
    open_log(&f, LOG_DEBUG, 1);
    log_info(&f.log, text, NULL);
    assert_non_null(strstr(written(&f), "\"text\":\"\\u009b\xc2\xa0\\u2028\xe2\x80\xaf\""));
    close_log(&f);
}

static void json_lines_are_one_object_each(void **state)
{
    (void)state;
    struct fixture f;
    open_log(&f, LOG_DEBUG, 1);
    log_info(&f.log, "said \"hi\"", "peer", "a\\b", "ctl", "\x01\n", "bad", "x\xff\xc0\x80y", NULL);
    assert_string_equal(written(&f),
                        "{\"time\":\"2023-11-15T12:34:56.789Z\",\"level\":\"info\","
                        "\"text\":\"said \\\"hi\\\"\",\"peer\":\"a\\\\b\",\"ctl\":\"\\u0001\\n\","
                        "\"bad\":\"x\\ufffd\\ufffd\\ufffdy\"}\n");
    close_log(&f);
}

static void a_json_field_never_hides_time_level_or_text(void **state)
{
    (void)state;
    struct fixture f;
    open_log(&f, LOG_DEBUG, 1);
    log_warn(&f.log, "t", "level", "x", "time", "y", "text", "z", NULL);
    assert_non_null(
        strstr(written(&f), "\"text\":\"t\",\"_level\":\"x\",\"_time\":\"y\",\"_text\":\"z\"}\n"));
    close_log(&f);
}

static void json_values_are_embedded_unchanged(void **state)
{
    (void)state;
    struct fixture f;
    const struct log_field fields[] = {{"port", "19001", true}, {"ok", "true", true}, {"id", "12", false}};
    open_log(&f, LOG_DEBUG, 1);
    log_write(&f.log, LOG_INFO, "up", fields, 3);
    assert_non_null(strstr(written(&f), "\"port\":19001,\"ok\":true,\"id\":\"12\"}\n"));
    close_log(&f);
}

static void truncated_json_becomes_a_string(void **state)
{
    (void)state;
    static char huge[20000];
    struct buf out;
    buf_init(&out);
    memset(huge, '1', sizeof huge - 1);
    struct log_fd to = {.json = true, .env = &(struct env){.wall_ms = fixed_wall_ms}};
    assert_int_equal(log_format_line(&out, &to, LOG_INFO, "", &(struct log_field){"n", huge, true}, 1), 0);
    assert_int_equal(buf_append_u8(&out, 0), 0);
    assert_non_null(strstr((const char *)out.data, "11...\"}"));
    buf_fini(&out);
}

static void terminal_output_has_colors_and_long_values_on_separate_lines(void **state)
{
    (void)state;
    struct fixture f;
    open_log(&f, LOG_DEBUG, 0);
    assert_false(f.to.terminal);
    f.to.terminal = true;
    log_error(&f.log, "process crashed", "in", "init", "traceback",
              "stack traceback:\n\tmain.lua:3: in main chunk", "reason", "a\nb\033", NULL);
    assert_string_equal(written(&f), "12:34:56.789 \033[1;31merror\033[0m process crashed in=init\n"
                                     "    stack traceback:\n      main.lua:3: in main chunk\n"
                                     "    reason: a\n    b\\x1b\n");
    close_log(&f);
}

static void clicolor_force_and_no_color_override_terminal_detection(void **state)
{
    (void)state;
    struct fixture f;
    setenv("CLICOLOR_FORCE", "1", 1);
    open_log(&f, LOG_DEBUG, 0);
    assert_true(f.to.terminal);
    close_log(&f);
    setenv("NO_COLOR", "1", 1);
    open_log(&f, LOG_DEBUG, 0);
    assert_false(f.to.terminal);
    close_log(&f);
    unsetenv("NO_COLOR");
    unsetenv("CLICOLOR_FORCE");
}

static void lines_below_the_level_are_dropped(void **state)
{
    (void)state;
    struct fixture f;
    open_log(&f, LOG_WARN, 0);
    log_debug(&f.log, "no", NULL);
    log_info(&f.log, "no", NULL);
    log_warn(&f.log, "yes", NULL);
    assert_string_equal(written(&f), "12:34:56.789 warn  yes\n");
    f.log.level = LOG_OFF;
    log_error(&f.log, "no", NULL);
    close_log(&f);
}

static void a_missing_value_ends_the_list(void **state)
{
    (void)state;
    struct fixture f;
    open_log(&f, LOG_DEBUG, 0);
    const char *missing = NULL;
    log_info(&f.log, "t", "a", "1", "b", missing, NULL);
    assert_string_equal(written(&f), "12:34:56.789 info  t a=1 b=\"\"\n");
    close_log(&f);
}

static void huge_value_is_truncated(void **state)
{
    (void)state;
    struct fixture f;
    size_t len = 100000;
    char *huge = malloc(len + 1);
    assert_non_null(huge);
    memset(huge, 'x', len);
    huge[len] = '\0';
    open_log(&f, LOG_DEBUG, 0);
    log_info(&f.log, "t", "a", huge, "b", "2", NULL);
    size_t total = 0;
    char last[6] = "";
    close(f.pipe[1]);
    for (ssize_t n; (n = read(f.pipe[0], f.line, sizeof f.line - 1)) > 0; total += (size_t)n)
        if (n >= 5)
            memcpy(last, f.line + n - 5, 5);
    close(f.pipe[0]);
    free(huge);
    assert_true(total > 16000 && total < 17000);
    assert_string_equal(last, " b=2\n");
}

static void logging_to_a_closed_pipe_is_harmless(void **state)
{
    (void)state;
    struct fixture f;
    open_log(&f, LOG_DEBUG, 0);
    close_log(&f);
    f.to.fd = -1;
    log_info(&f.log, "lost", NULL);
    struct log none = {.sink = NULL};
    log_error(&none, "lost", NULL);
    log_write(&none, LOG_ERROR, "lost", NULL, 0);
}

static void level_names_round_trip(void **state)
{
    (void)state;
    for (int level = LOG_DEBUG; level <= LOG_OFF; level++)
        assert_int_equal(log_level_from_name(log_level_name((enum log_level)level)), level);
    assert_int_equal(log_level_from_name("loud"), -1);
    assert_int_equal(log_level_from_name(""), -1);
    assert_int_equal(log_level_from_name(NULL), -1);
}

static void plain_line_has_no_time_or_level(void **state)
{
    struct buf out;
    const struct log_field fields[] = {{.name = "a", .value = "short"}, {.name = "b", .value = "two\nlines"}};
    (void)state;
    buf_init(&out);
    assert_int_equal(log_format_text(&out, "said", fields, 2), 0);
    assert_int_equal(buf_append_u8(&out, 0), 0);
    assert_string_equal((const char *)out.data, "said a=short\n    b: two\n    lines");
    buf_fini(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_line_has_time_level_text_and_fields),
        cmocka_unit_test(a_line_names_its_node_and_keeps_numbers),
        cmocka_unit_test(ambiguous_values_are_quoted),
        cmocka_unit_test(a_key_cannot_imitate_other_fields),
        cmocka_unit_test(control_bytes_cannot_forge_a_second_line),
        cmocka_unit_test(utf8_passes_and_other_bytes_are_escaped),
        cmocka_unit_test(control_characters_beyond_ascii_are_escaped),
        cmocka_unit_test(json_lines_are_one_object_each),
        cmocka_unit_test(a_json_field_never_hides_time_level_or_text),
        cmocka_unit_test(json_values_are_embedded_unchanged),
        cmocka_unit_test(truncated_json_becomes_a_string),
        cmocka_unit_test(terminal_output_has_colors_and_long_values_on_separate_lines),
        cmocka_unit_test(clicolor_force_and_no_color_override_terminal_detection),
        cmocka_unit_test(lines_below_the_level_are_dropped),
        cmocka_unit_test(a_missing_value_ends_the_list),
        cmocka_unit_test(huge_value_is_truncated),
        cmocka_unit_test(logging_to_a_closed_pipe_is_harmless),
        cmocka_unit_test(level_names_round_trip),
        cmocka_unit_test(plain_line_has_no_time_or_level),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
