#include "cli/signals.h"

#include <signal.h>
#include <string.h>

static void on_limit(uv_timer_t *timer)
{
    struct signals *s = timer->data;
    s->end_at_once(s->ctx);
}

static bool is_twin(const struct signals *s)
{
    return s->count == 1 && uv_now(s->limit.loop) - s->first_ms < SIGNALS_TWIN_MS;
}

static void on_signal(uv_signal_t *handle, int number)
{
    struct signals *s = handle->data;
    (void)number;
    bool twin = is_twin(s);
    if (s->count++ == 0) {
        s->first_ms = uv_now(handle->loop);
        s->stop(s->ctx);
    } else if (twin) {
        uv_timer_start(&s->limit, on_limit, s->delay_ms + SIGNALS_LIMIT_MS, 0);
    } else {
        s->end_at_once(s->ctx);
    }
}

static const int numbers[] = {SIGINT, SIGTERM, SIGHUP};
#define NUMBERS (sizeof numbers / sizeof numbers[0])

static bool is_ignored(int number)
{
    struct sigaction action;
    return sigaction(number, NULL, &action) == 0 && action.sa_handler == SIG_IGN;
}

void signals_open(struct signals *s, uv_loop_t *loop)
{
    s->count = 0;
    uv_timer_init(loop, &s->limit);
    s->limit.data = s;

    for (size_t i = 0; i < NUMBERS; i++) {
        uv_signal_init(loop, &s->handles[i]);
        s->handles[i].data = s;
        /* An ignored SIGHUP, as under nohup, stays ignored. */
        if (numbers[i] != SIGHUP || !is_ignored(SIGHUP))
            uv_signal_start(&s->handles[i], on_signal, numbers[i]);
    }
}

static void swallow(int number)
{
    (void)number;
}

void signals_leave(struct signals *s)
{
    struct sigaction once;
    memset(&once, 0, sizeof once);
    once.sa_handler = swallow;
    once.sa_flags = SA_RESTART | (int)SA_RESETHAND;

    uv_timer_stop(&s->limit);
    uv_update_time(s->limit.loop);

    for (size_t i = 0; i < NUMBERS; i++) {
        if (!uv_is_active((uv_handle_t *)&s->handles[i]))
            continue;
        uv_signal_stop(&s->handles[i]);
        if (is_twin(s))
            sigaction(numbers[i], &once, NULL);
    }
}
