#include "cli/fatal.h"

#include <fcntl.h>
#include <link.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <unwind.h>

#include "base/signal_stack.h"
#include "cli/cli.h"
#include "sched/carrier.h"
#include "sched/round.h"

#define SCAN_WORDS   512u
#define FRAMES_MAX   64u
#define BUILD_ID_MAX 32u /* bytes */

static const char *const fatal_signals[NSIG] = {[SIGSEGV] = "SIGSEGV",
                                                [SIGBUS] = "SIGBUS",
                                                [SIGILL] = "SIGILL",
                                                [SIGFPE] = "SIGFPE",
                                                [SIGABRT] = "SIGABRT"};

/* The first crash. Only on_alarm and the thread that has set `thread_id` write the other members. */
static struct {
    _Atomic long thread_id; /* relaxed everywhere: it elects a thread, and publishes no data */
    volatile sig_atomic_t signal;
    const siginfo_t *info;
    uintptr_t pc, sp;
    bool is_unwound; /* the backtrace has reached the end of the stack, or FRAMES_MAX */
    volatile sig_atomic_t alarms;
    sigjmp_buf after_part; /* where the report continues after another fault */
} crash;

static struct timespec started_at;

/* Writes one line, with a question mark for each unprintable byte, because a client may choose a child's id.
 * For strings and integers, vsnprintf neither allocates nor locks. */
__attribute__((format(printf, 1, 2))) static void print(const char *format, ...)
{
    char line[1024] = "";
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);

    size_t len = 0;
    for (; line[len]; len++)
        if (line[len] < ' ' || line[len] > '~')
            line[len] = '?';

    line[len] = '\n';
    ssize_t written = write(STDERR_FILENO, line, len + 1);
    (void)written;
}

/* --- the backtrace --- */

/* An address, and the executable or shared library that contains it. */
struct location {
    uintptr_t address;
    uintptr_t offset;
    const char *module;
    char build_id[2 * BUILD_ID_MAX + 1];
};

static void read_build_id(uintptr_t notes, size_t len, char *out)
{
    for (uintptr_t at = notes; at + sizeof(Elf64_Nhdr) <= notes + len;) {
        const Elf64_Nhdr *note = (const Elf64_Nhdr *)at;
        const uint8_t *name = (const uint8_t *)(note + 1);
        const uint8_t *value = name + ((note->n_namesz + 3) & ~3u);
        if (note->n_type == NT_GNU_BUILD_ID && memcmp(name, "GNU", 4) == 0)
            for (size_t i = 0; i < note->n_descsz && i < BUILD_ID_MAX; i++)
                snprintf(out + 2 * i, 3, "%02x", value[i]);
        at = (uintptr_t)value + ((note->n_descsz + 3) & ~3u);
    }
}

/* Completes the location and returns 1 if the module's code contains its address. */
static int locate(struct dl_phdr_info *module, size_t size, void *arg)
{
    struct location *l = arg;
    const Elf64_Phdr *end = module->dlpi_phdr + module->dlpi_phnum;
    (void)size;

    l->offset = l->address - module->dlpi_addr;
    for (const Elf64_Phdr *segment = module->dlpi_phdr; segment < end; segment++)
        if (segment->p_type == PT_LOAD && (segment->p_flags & PF_X) &&
            l->offset - segment->p_vaddr < segment->p_memsz)
            l->module = module->dlpi_name[0] ? module->dlpi_name : "dozor";
    if (!l->module)
        return 0;

    for (const Elf64_Phdr *segment = module->dlpi_phdr; segment < end; segment++)
        if (segment->p_type == PT_NOTE)
            read_build_id(module->dlpi_addr + segment->p_vaddr, segment->p_memsz, l->build_id);
    return 1;
}

/* Returns false if the address is in no module, so that no unwind table leads to its caller. */
static bool print_frame(uintptr_t address)
{
    struct location l = {.address = address};
    if (dl_iterate_phdr(locate, &l))
        print("    %s+0x%lx", l.module, l.offset);
    else
        print("    0x%lx (compiled Lua code, or an invalid address)", address);
    return l.module != NULL;
}

static _Unwind_Reason_Code print_caller(struct _Unwind_Context *context, void *arg)
{
    unsigned *frames = arg;
    uintptr_t pc = _Unwind_GetIP(context);
    if (*frames == 0) { /* skips the handler's frames, and the interrupted one */
        *frames = pc == crash.pc;
        return _URC_NO_REASON;
    }

    /* pc is a return address, so pc - 1 is inside the call instruction. */
    if (pc && !print_frame(pc - 1))
        return _URC_END_OF_STACK;
    crash.is_unwound = !pc || ++*frames == FRAMES_MAX;
    return crash.is_unwound ? _URC_END_OF_STACK : _URC_NO_REASON;
}

/* Prints the first frame without the unwinder. The unwinder may allocate memory once LuaJIT has registered
 * compiled code with it, and can then block after a crash inside malloc. */
static void print_backtrace(void)
{
    unsigned frames = 0;
    struct location program = {.address = (uintptr_t)fatal_install};
    dl_iterate_phdr(locate, &program);
    print("  build id: %s", program.build_id);

    print("  backtrace:");
    if (print_frame(crash.pc))
        _Unwind_Backtrace(print_caller, &frames);
}

/* Prints the addresses of code near the top of the stack. They include the callers, and stale values. */
static void print_possible_callers(void)
{
    const uintptr_t *stack = (const uintptr_t *)crash.sp;
    print("  possible callers, found on the stack:");
    for (size_t i = 0; i < SCAN_WORDS; i++) {
        struct location l = {.address = stack[i] - 1};
        if (dl_iterate_phdr(locate, &l))
            print_frame(l.address);
    }
}

/* --- the report --- */

static void print_signal(void)
{
    char thread[16] = "";
    const char *name = fatal_signals[crash.signal];
    if (crash.info->si_code > 0)
        print("dozor: fatal signal %s at address 0x%lx", name, (uintptr_t)crash.info->si_addr);
    else if (crash.info->si_pid == getpid())
        print("dozor: fatal signal %s", name);
    else
        print("dozor: fatal signal %s, sent by OS process %d", name, crash.info->si_pid);

    print("  version: %s", cli_version);
    prctl(PR_GET_NAME, thread);
    print("  thread: %s", thread);
}

static void print_process(void)
{
    const struct carrier *carrier = signal_stack_carrier();
    struct worker *w = carrier ? carrier_running(carrier) : NULL;
    struct pid pid = w ? worker_running(w) : PID_NONE;
    if (pid_is_none(pid))
        return;

    char text[PID_TEXT_MAX];
    pid_format(&w->thread.rt->nodes, pid, text);
    print("  process: %s", text);

    const struct slot *slot = table_find(&w->thread.rt->table, pid);
    struct proc *p = slot ? slot->proc : NULL;
    if (!p)
        return;
    if (p->path)
        print("  path: %s", p->path);

    const char *behavior = NULL;
    size_t memory = 0;
    p->kind->describe(&w->thread, p, &behavior, &memory);
    if (behavior)
        print("  behavior: %s", behavior);
}

static bool has_changed_since_start(const char *path)
{
    struct stat st;
    if (stat(path, &st))
        return false;
    return st.st_ctim.tv_sec == started_at.tv_sec ? st.st_ctim.tv_nsec > started_at.tv_nsec
                                                  : st.st_ctim.tv_sec > started_at.tv_sec;
}

/* Names the loaded libraries that were changed in place. A file that was replaced safely is listed as
 * "PATH (deleted)", so stat does not find it. */
static void print_changed_libraries(void)
{
    char line[1024];
    size_t len = 0;
    int fd = open("/proc/self/maps", O_RDONLY | O_CLOEXEC);
    while (read(fd, &line[len], 1) == 1) {
        if (line[len] != '\n') {
            len += len < sizeof line - 1;
            continue;
        }
        line[len] = 0;
        len = 0;

        const char *path = strchr(line, '/');
        if (path && strstr(line, " r-xp ") && has_changed_since_start(path))
            print("  changed since the start: %s (overwriting a loaded library, as cp does, causes a crash)",
                  path);
    }
}

/* Runs a part of the report, which may fault or block because memory is damaged. */
static void try_part(void (*part)(void))
{
    if (sigsetjmp(crash.after_part, 1) == 0)
        part();
    else
        print("  (cut short)");
}

/* --- the handlers --- */

/* Ends the program with the signal of the first crash. */
static void die_of_signal(void)
{
    sigset_t set;
    signal(crash.signal, SIG_DFL);
    sigemptyset(&set);
    sigaddset(&set, crash.signal);
    pthread_sigmask(SIG_UNBLOCK, &set, NULL);
    raise(crash.signal);
    _exit(128 + crash.signal);
}

/* Cuts the current part short after one second, and ends the program after another. Runs on any thread. */
static void on_alarm(int number)
{
    (void)number;
    if (crash.alarms++)
        die_of_signal();

    alarm(1);
    syscall(SYS_tgkill, getpid(), atomic_load_explicit(&crash.thread_id, memory_order_relaxed), crash.signal);
}

static void limit_report_time(void)
{
    sigset_t set;
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_alarm, .sa_flags = SA_RESTART}, NULL);
    alarm(1);

    sigemptyset(&set);
    sigaddset(&set, SIGALRM);
    pthread_sigmask(SIG_UNBLOCK, &set, NULL);
}

/* Blocks forever if a report has begun, so that this thread does not end the program first. */
static void wait_for_report(void)
{
    while (atomic_load_explicit(&crash.thread_id, memory_order_relaxed))
        pause();
}

static void read_registers(const ucontext_t *context)
{
#ifdef __aarch64__
    crash.pc = context->uc_mcontext.pc;
    crash.sp = context->uc_mcontext.sp;
#else
    crash.pc = (uintptr_t)context->uc_mcontext.gregs[REG_RIP];
    crash.sp = (uintptr_t)context->uc_mcontext.gregs[REG_RSP];
#endif
}

static void on_fatal_signal(int number, siginfo_t *info, void *context)
{
    long first = 0, self = syscall(SYS_gettid);
    if (!atomic_compare_exchange_strong_explicit(&crash.thread_id, &first, self, memory_order_relaxed,
                                                 memory_order_relaxed)) {
        if (info->si_code == SI_USER) /* a repeated `kill` */
            return;
        /* The report itself has faulted, or on_alarm has interrupted it. */
        if (first == self)
            siglongjmp(crash.after_part, 1);
        wait_for_report();
    }

    crash.signal = number;
    crash.info = info;
    read_registers(context);
    limit_report_time();

    try_part(print_signal);
    try_part(print_process);
    try_part(print_backtrace);
    if (!crash.is_unwound)
        try_part(print_possible_callers);
    try_part(print_changed_libraries);

    die_of_signal();
}

void fatal_install(void)
{
    struct sigaction old,
        action = {.sa_sigaction = on_fatal_signal, .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_NODEFER};
    /* An existing handler, such as a sanitizer's, stays in place. */
    if (sigaction(SIGSEGV, NULL, &old) || (old.sa_handler != SIG_DFL && old.sa_handler != SIG_IGN))
        return;

    (void)signal_stack_new(NULL); /* the main thread keeps it until the program ends */
    clock_gettime(CLOCK_REALTIME, &started_at);
    atexit(wait_for_report);

    /* The fatal signals stay unblocked in the handler, so that it can recover from a fault in the report. */
    sigfillset(&action.sa_mask);
    for (int number = 1; number < NSIG; number++)
        if (fatal_signals[number])
            sigdelset(&action.sa_mask, number);

    for (int number = 1; number < NSIG; number++)
        if (fatal_signals[number])
            sigaction(number, &action, NULL);
}
