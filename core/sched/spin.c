#include "sched/spin.h"

void spin_init(struct spin *s, uint64_t limit_ns)
{
    s->limit_ns = limit_ns;
    s->score = SPIN_SCORE_MAX / 4;
    s->sleeps = 0;
    s->tries = 0;
}

uint64_t spin_limit_ns(struct spin *s)
{
    if (s->limit_ns == 0)
        return 0;

    /* A thread that has stopped spinning tries again now and then, in case its waits have become short. */
    if (s->tries == 0 && s->score == 0 && ++s->sleeps >= SPIN_TRY_EVERY) {
        s->sleeps = 0;
        s->tries = SPIN_TRY_WAITS;
    }

    if (s->tries > 0)
        return s->limit_ns * SPIN_TRY_FACTOR;
    return s->score > 0 ? s->limit_ns : 0;
}

void spin_waited(struct spin *s, uint64_t waited_ns)
{
    if (waited_ns <= s->limit_ns) {
        if (s->score < SPIN_SCORE_MAX)
            s->score++;
    } else {
        s->score /= 2; /* four long waits in a row end the spinning */
    }

    if (s->tries > 0)
        s->tries = waited_ns <= s->limit_ns * SPIN_TRY_FACTOR ? s->tries - 1 : 0;
}
