#include "vm/hooks/profile.h"

#include <lj_debug.h>
#include <lj_frame.h>
#include <signal.h>
#include <stdio.h>
#include <time.h>

#include "proc/links.h"
#include "sched/carrier.h"
#include "sched/sched.h"
#include "term/read.h"
#include "term/term.h"
#include "vm/state/error.h"
#include "vm/state/lib.h"
#include "vm/hooks/report.h"
#include "vm/state/state.h"
#include "vm/state/traceback.h"

#define PERIOD_NS     10000000 /* of CPU time */
#define MAX_STEP_NS   5000000u /* see `deadline_of` */
#define MAX_LEVELS    64
#define MESSAGE_BYTES 200

/* --- the timer --- */

static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

/* Returns the process that gets the samples, or PID_NONE if it has exited. */
static struct pid receiver_of(struct vm_shared *shared)
{
    /* seq_cst: pairs with the store in `profile`, which comes before the start of the timers. */
    uint64_t key = atomic_load_explicit(&shared->profiler.receiver, memory_order_seq_cst);
    struct pid pid = {.slot = (uint32_t)(key >> 32), .gen = (uint32_t)key};
    const struct slot *slot = table_find(&shared->rt->table, pid);
    return slot ? (struct pid){table_node(slot), pid.slot, pid.gen} : PID_NONE;
}

static bool set_timer(const struct carrier *c, long period_ns)
{
    struct itimerspec every = {.it_interval.tv_nsec = period_ns, .it_value.tv_nsec = period_ns};
    /* seq_cst: pairs with profile_open. If a thread creates its timer just as profiling begins, either the
     * function `profile` sees that timer, or profile_open sees the process that receives the samples. In both
     * cases the timer is started. */
    bool has_timer = atomic_load_explicit(&c->has_profile_timer, memory_order_seq_cst);
    return has_timer && timer_settime(c->profile_timer, 0, &every, NULL) == 0;
}

static void start_if_wanted(const struct carrier *c)
{
    if (!pid_is_none(receiver_of(c->vm_shared)))
        set_timer(c, PERIOD_NS);
}

void profile_open(struct carrier *c, struct vm_shared *shared)
{
    struct sigevent event = {
        .sigev_notify = SIGEV_THREAD_ID, .sigev_signo = c->signal, .sigev_value.sival_ptr = c};
    event._sigev_un._tid = c->thread_id; /* older versions of glibc have no name for this field */
    c->vm_shared = shared;

    bool has_timer = timer_create(CLOCK_THREAD_CPUTIME_ID, &event, &c->profile_timer) == 0;
    atomic_store_explicit(&c->has_profile_timer, has_timer, memory_order_seq_cst); /* see set_timer */
    start_if_wanted(c);
}

/* --- a sample --- */

/* Returns the line of the instruction that has just used the time. The hook is called before the next one. */
static int previous_line(lua_State *L, int current_line)
{
    GCproto *code = funcproto(curr_func(L));
    BCPos next = proto_bcpos(code, cframe_pc(cframe_raw(L->cframe))) - 1;
    if (next < 2 || next >= code->sizebc)
        return current_line;

    BCOp op = bc_op(proto_bc(code)[next - 1]);
    bool is_jump_target = op == BC_JMP || op == BC_UCLO || op == BC_CALLT || op == BC_CALLMT || bc_isret(op);
    return is_jump_target ? current_line : lj_debug_line(code, next - 1);
}

/* Writes the frames of Lua functions as "FILE:LINE", innermost first. dozor's own frames are included only
 * up to the first frame of the user's. Returns whether there is such a frame. */
static bool build_stack(struct build *b, lua_State *L)
{
    char frames[MAX_LEVELS][LUA_IDSIZE + 12];
    lua_Debug ar;
    uint32_t count = 0;
    bool has_users = false;
    for (int level = 0; level < MAX_LEVELS && lua_getstack(L, level, &ar); level++) {
        if (!lua_getinfo(L, "Sl", &ar) || *ar.what == 'C' || (has_users && traceback_is_ours(&ar)))
            continue;

        has_users = !traceback_is_ours(&ar);
        int line = level == 0 ? previous_line(L, ar.currentline) : ar.currentline;
        snprintf(frames[count++], sizeof frames[0], "%s:%d", ar.short_src, line);
    }

    build_array(b, count);
    for (uint32_t i = 0; i < count; i++)
        build_cstring(b, frames[i]);
    return has_users;
}

/* Returns the path of the process, or that of a child on this worker to which it is linked, as the attempt of
 * a workflow's step is. May return NULL. */
static const char *child_of(const struct vm *vm, const struct proc *p)
{
    if (p->path || !p->links || list_empty(&p->links->all))
        return p->path;

    const struct proc_link *first = list_entry(p->links->all.next, struct proc_link, all);
    bool is_local = first->kind == LINK_MUTUAL && nodes_is_self(&vm->shared->rt->nodes, first->other.node);
    const struct proc *other = is_local ? vm_process(vm, first->other) : NULL;
    return other ? other->path : NULL;
}

/* Leaves out a call's request id, which would make equal messages differ. */
static void print_message(const struct co *co, char *out, size_t cap)
{
    const struct msg *m = report_message_of(co);
    struct read r;
    out[0] = '\0';

    if (m && m->kind == MSG_CALL && m->activation && read_find(m->data, m->len, "message", &r))
        term_print_redacted(r.at, (size_t)(r.end - r.at), out, cap);
    else if (m)
        term_print_redacted(m->data, m->len, out, cap);
}

/* Writes the fields that all samples have, and then the key `stack`. The caller must write the value for that
 * key, and then call finish_sample to add the field `message`. */
static void begin_sample(struct build *b, const struct vm *vm, const struct proc *p, const char *child,
                         const char *behavior, unsigned periods)
{
    build_map(b, 6);
    build_kint(b, "periods", periods);
    build_kstring(b, "child", child);
    build_kstring(b, "behavior", behavior);
    build_kpid(b, "pid", &vm->shared->rt->nodes, p->pid);
    build_key(b, "stack");
}

static void finish_sample(struct build *b, struct vm *vm, const char *message)
{
    build_kstring(b, "message", message);

    struct pid to = receiver_of(vm->shared);
    struct msg *m =
        build_done(b) || pid_is_none(to) ? NULL : msg_new_copy(MSG_SEND, b->buf->data, b->buf->len);
    build_fini(b);
    if (!m)
        return;

    m->to = to;
    (void)proc_send(vm->thread, &m); /* the sample is dropped if the mailbox is full */
    msg_free(m);
}

static void send_sample(lua_State *L, struct vm *vm, unsigned periods)
{
    struct proc *p = vm->current;
    const struct handlers *h = p->kind_state;
    const struct co *co = vm->running;
    const char *child = child_of(vm, p);
    char message[MESSAGE_BYTES];
    struct build b = BUILD_EMPTY;

    if (co && co->phase == PHASE_CALL)
        report_keep_request(L, vm, p, co->from, co->ref);

    begin_sample(&b, vm, p, child, h ? h->name : NULL, periods);
    bool runs_users_code = build_stack(&b, L);
    /* dozor's own processes pass encoded records, in which no credential can be recognised. */
    print_message(runs_users_code || (child && *child != '$') ? co : NULL, message, sizeof message);
    finish_sample(&b, vm, message);
}

void profile_send_c_sample(struct vm *vm, const struct proc *p, const char *name)
{
    char frame[sizeof "[C] " + NAME_BYTES_MAX];
    struct build b = BUILD_EMPTY;
    snprintf(frame, sizeof frame, "[C] %s", name);

    begin_sample(&b, vm, p, p->path, name,
                 atomic_exchange_explicit(&vm->sampling.c_periods, 0, memory_order_relaxed));
    build_array(&b, 1);
    build_cstring(&b, frame);
    finish_sample(&b, vm, "");
}

/* Compiled code notices a hook only at the top of its loop, which would then get all the blame. The delay
 * since the signal is a random part of one iteration. Interpreting the next iteration for the same time
 * therefore ends at a random point in it. */
static uint64_t deadline_of(const struct sampling *s, uint64_t now)
{
    uint64_t delay = now - s->signalled_ns;
    return now + (delay < MAX_STEP_NS ? delay : MAX_STEP_NS);
}

static void hook(lua_State *L, lua_Debug *ar);

static void end_sample(struct vm *vm)
{
    vm->sampling.process = NULL;
    if (lua_gethook(vm->L) == hook)
        lua_sethook(vm->L, NULL, 0, 0);
}

static void hook(lua_State *L, lua_Debug *ar)
{
    struct vm *vm = vm_state(L);
    struct sampling *s = &vm->sampling;
    (void)ar;
    INSIDE(&worker_of_thread(vm->thread)->section);

    bool is_same_process = s->process && s->process == vm->current;
    if (is_same_process && s->was_compiled) {
        uint64_t now = now_ns();
        if (!s->deadline_ns)
            s->deadline_ns = deadline_of(s, now);
        if (now < s->deadline_ns)
            return;
    }

    if (is_same_process)
        send_sample(L, vm, s->periods);
    end_sample(vm);
}

void profile_on_signal(const struct carrier *c, struct vm *vm, unsigned periods)
{
    if (vm && section_is_closed(&worker_of_thread(vm->thread)->section)) { /* the host may have been freed */
        set_timer(c, 0);
        return;
    }

    /* No hook runs during a finaliser, but compiled code keeps exiting for it, and may then never advance. */
    if (vm && (G(vm->L)->hookmask & HOOK_GC))
        end_sample(vm);

    if (pid_is_none(receiver_of(c->vm_shared))) {
        set_timer(c, 0);
        start_if_wanted(c); /* another profile may just have begun */
        return;
    }
    if (!vm)
        return;

    struct sampling *s = &vm->sampling;
    atomic_fetch_add_explicit(&vm->shared->profiler.periods, periods, memory_order_relaxed);
    if (vm->interrupt.c_process) {
        atomic_fetch_add_explicit(&s->c_periods, periods, memory_order_relaxed);
        return;
    }

    lua_Hook present = lua_gethook(vm->L);
    /* A Lua state has only one hook, and a sample must not replace another one. */
    if (!vm->current || hook_active(G(vm->L)) || (present && present != hook))
        return;

    if (s->process != vm->current) {
        s->process = vm->current;
        s->periods = 0;
        s->was_compiled = tvref(G(vm->L)->jit_base) != NULL;
        s->signalled_ns = now_ns();
        s->deadline_ns = 0;
    }
    s->periods += periods;
    lua_sethook(vm->L, hook, LUA_MASKCOUNT, 1);
}

/* --- for Lua --- */

/* profile() -> the length of a sampling period in ms, and the number of threads that cannot be sampled. The
 * calling process gets the samples until it exits. */
static int profile(lua_State *L)
{
    struct vm_shared *shared = vm_shared_of(L);
    uint32_t missed = 0;

    atomic_store_explicit(&shared->profiler.periods, 0, memory_order_relaxed);
    /* seq_cst: pairs with receiver_of. */
    atomic_store_explicit(&shared->profiler.receiver, table_key(vm_self(L)->pid), memory_order_seq_cst);

    /* seq_cst: the loads below pair with the stores in carrier_new and carrier_begin. If the loop misses a
     * thread that is just starting, that thread sees the new receiver in profile_open, and starts its own
     * timer. */
    const struct carrier *c = atomic_load_explicit(&shared->sched->carriers, memory_order_seq_cst);
    for (; c; c = c->next)
        missed += atomic_load_explicit(&c->is_alive, memory_order_seq_cst) && !set_timer(c, PERIOD_NS);

    lua_pushnumber(L, PERIOD_NS / 1e6);
    lua_pushnumber(L, missed);
    return 2;
}

/* profiled_periods() -> the periods of all workers since `profile`, including those without a sample */
static int profiled_periods(lua_State *L)
{
    lua_pushnumber(L, atomic_load_explicit(&vm_shared_of(L)->profiler.periods, memory_order_relaxed));
    return 1;
}

const luaL_Reg lib_profile[] = {{"profile", profile}, {"profiled_periods", profiled_periods}, {NULL, NULL}};
