#include "supervisor/machine/wave.h"

#include <string.h>
#include "base/alloc.h"
#include "base/hash.h"
#include "supervisor/machine/children.h"

struct kind {
    uint32_t count; /* of the children that take turns */
    bool has_started;
    uint32_t wave_number, in_wave; /* its latest wave, and its places there */
};

static uint64_t kind_key(const struct child_spec *spec)
{
    const struct sup_spec *nested = spec->supervisor;
    uint64_t key = spec->what ? hash_fnv64(spec->what, strlen(spec->what)) : spec->function.number;
    if (nested != NULL && nested->child_template != NULL)
        key = kind_key(nested->child_template);
    for (size_t i = 0; nested != NULL && i < nested->child_count; i++)
        key = hash_mix(key + 1) ^ kind_key(&nested->children[i]);
    return hash_mix(key) | 1;
}

static struct kind *kind_of(const struct sup *s, const struct sup_child *c)
{
    return map_get(&s->update.kinds, kind_key(c->spec));
}

static bool awaits_turn(const struct sup_child *c)
{
    enum child_change change = c->update.change;
    return change == CHANGE_RESTART_IN_TURN || change == CHANGE_NESTED_CODE || change == CHANGE_NESTED_SPEC;
}

void wave_clear(struct sup *s)
{
    struct sup_update *u = &s->update;
    while (!list_empty(&u->wave))
        wave_set_turn(s, wave_member(u->wave.next), TURN_NONE);
    map_fini_with(&u->kinds, mem_free);
    map_init(&u->kinds);
    u->turn_count = 0;
}

void wave_plan(struct sup *s)
{
    wave_clear(s);
    for (const struct sup_child *c = children_first(s); c != NULL; c = children_next(s, c)) {
        if (!awaits_turn(c) || !sup_has_independent_children(s))
            continue;
        if (kind_of(s, c) == NULL)
            map_put_must(&s->update.kinds, kind_key(c->spec), zalloc_must(1, sizeof(struct kind)));
        kind_of(s, c)->count++;
        s->update.turn_count++;
    }
}

bool wave_is_follower(const struct sup *s, const struct sup_child *c)
{
    const struct kind *kind = awaits_turn(c) ? kind_of(s, c) : NULL;
    return kind != NULL && kind->has_started;
}

void wave_note_started(struct sup *s, const struct sup_child *c)
{
    struct kind *kind = kind_of(s, c);
    if (kind != NULL)
        kind->has_started = true;
}

/* Even the smallest kind has one place. */
static bool has_room(uint32_t taken, uint32_t count)
{
    return taken == 0 || (taken < count / 4 && taken < WAVE_MAX);
}

bool wave_reserve(struct sup *s, const struct sup_child *c)
{
    struct sup_update *u = &s->update;
    if (list_empty(&u->wave)) {
        u->wave_number++;
        u->wave_size = 0;
    }
    struct kind *kind = kind_of(s, c);
    if (kind->wave_number != u->wave_number) {
        kind->wave_number = u->wave_number;
        kind->in_wave = 0;
    }

    if (!has_room(u->wave_size, u->turn_count) || !has_room(kind->in_wave, kind->count))
        return false;
    u->wave_size++;
    kind->in_wave++;
    return true;
}

void wave_set_turn(struct sup *s, struct sup_child *c, enum child_turn turn)
{
    if (turn == TURN_NONE)
        list_remove(&c->wave);
    else if (c->turn == TURN_NONE)
        list_push_back(&s->update.wave, &c->wave);
    c->turn = turn;
}

struct sup_child *wave_find(const struct sup *s, enum child_turn turn, uint64_t token)
{
    list_each(&s->update.wave, it)
    {
        struct sup_child *c = wave_member(it);
        if (c->turn == turn && c->turn_token == token)
            return c;
    }
    return NULL;
}
