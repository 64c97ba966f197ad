/* fuzz_world.h - two connected hosts, one of which receives messages that a correct peer would never send.
 * The input is a sequence of byte strings. Each string is preceded by a byte that selects how it is
 * delivered: within the session (even) or outside the session (odd). */
#ifndef TESTS_FUZZ_WORLD_H
#define TESTS_FUZZ_WORLD_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include "fuzz.h"
#include "world.h"

static inline void fuzz_message(struct thread *t, struct actor *a, struct msg *m)
{
    if (m->kind == MSG_CALL || m->kind == MSG_REQUEST)
        proc_send_reply(t, a->proc.pid, m->from, m->ref, m->data, m->len);
    if (m->kind == MSG_STOP)
        process_begin_exit(t, &a->proc, t->rt->reasons[REASON_SHUTDOWN], 0);
    msg_free(m);
}

static inline void fuzz_resume(struct thread *t, struct actor *a)
{
    process_unwait(t, &a->proc);
}

static const struct actor_role fuzz_role = {.message = fuzz_message, .resume = fuzz_resume};

static inline void fuzz_hear(struct world *w, unsigned way, const uint8_t *data, size_t len)
{
    struct mem_host *h = &w->net.hosts[0];
    uint64_t peer = mem_net_peer(&w->net, 0, 1);
    if (!peer)
        return;
    if (way % 2)
        h->events->urgent(h->ctx, peer, data, len);
    else
        h->events->message(h->ctx, peer, 1, data, len, NULL);
    stepped_turn(&w->hosts[0].runtime);
}

static inline void fuzz_open(struct world *w)
{
    world_init(w, 2);
    for (int i = 0; i < 2; i++)
        w->hosts[i].runtime.born = &fuzz_role;
    world_mesh(w);
    for (int i = 0; i < 2; i++)
        (void)actor_new(&w->hosts[i].runtime.threads[1], &fuzz_role, 'f', &w->hosts[i].runtime);
    world_settle(w);
}

/* Checks that, whatever the input was, the hosts keep running, reconnect and shut down cleanly. */
static inline void fuzz_close(struct world *w)
{
    struct candidate nodes[8];
    for (int i = 0; i < 2; i++)
        w->hosts[i].runtime.len = 0;
    world_run(w, 30);
    size_t count = view_candidates(&w->hosts[0].cluster->view, nodes, 8);
    FUZZ_CHECK(count >= 1 && nodes[0].local);
    world_fini(w);
}

static inline void fuzz_world(const uint8_t *data, size_t len, bool beside_only)
{
    struct fuzz_input in = {data, len};
    struct world *w = malloc(sizeof *w);
    fuzz_open(w);
    for (int i = 0; i < 64 && in.left > 0; i++) {
        size_t piece_len;
        unsigned way = fuzz_u8(&in) | beside_only;
        const uint8_t *piece = fuzz_piece(&in, &piece_len);
        uint8_t *copy = malloc(piece_len ? piece_len : 1);
        if (piece_len)
            memcpy(copy, piece, piece_len);
        fuzz_hear(w, way, copy, piece_len);
        free(copy);
        w->hosts[0].runtime.len = 0;
    }
    fuzz_close(w);
    free(w);
}

#endif
