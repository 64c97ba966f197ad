#include "base/signal_stack.h"

#include <signal.h>
#include <stddef.h>
#include <sys/mman.h>

/* Only the first page uses memory until a handler runs. */
#define STACK_BYTES (256u << 10)

/* The lowest bytes of the stack. A handler finds them through sigaltstack, without a global variable. */
struct signal_stack {
    struct signal_stack *self; /* distinguishes this stack from one that other code has installed */
    void *carrier;
};

static void unblock_faults(void)
{
    sigset_t faults;
    sigemptyset(&faults);
    sigaddset(&faults, SIGSEGV);
    sigaddset(&faults, SIGBUS);
    sigaddset(&faults, SIGILL);
    sigaddset(&faults, SIGFPE);
    pthread_sigmask(SIG_UNBLOCK, &faults, NULL);
}

struct signal_stack *signal_stack_new(void *carrier)
{
    stack_t current;
    unblock_faults();
    /* A thread that already has an alternate stack keeps it. */
    if (sigaltstack(NULL, &current) || !(current.ss_flags & SS_DISABLE))
        return NULL;

    struct signal_stack *s =
        mmap(NULL, STACK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (s == MAP_FAILED)
        return NULL;

    *s = (struct signal_stack){.self = s, .carrier = carrier};
    if (sigaltstack(&(stack_t){.ss_sp = s, .ss_size = STACK_BYTES}, NULL))
        signal_stack_delete(&s);
    return s;
}

void signal_stack_delete(struct signal_stack **take)
{
    if (!*take)
        return;

    sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
    munmap(*take, STACK_BYTES);
    *take = NULL;
}

void *signal_stack_carrier(void)
{
    stack_t current;
    if (sigaltstack(NULL, &current) || (current.ss_flags & SS_DISABLE) || current.ss_size != STACK_BYTES)
        return NULL;

    const struct signal_stack *s = current.ss_sp;
    return s->self == s ? s->carrier : NULL;
}
