/* fatal.h - the report that the program writes to stderr before it dies of a fatal signal.
 * Owns:    the handlers of SIGSEGV, SIGBUS, SIGILL, SIGFPE and SIGABRT, and that of SIGALRM during a report.
 * Threads: install on the main thread, before any other exists; the thread that crashes first reports.
 * Fails:   a part of the report that faults or blocks is cut short; the program dies within 2 s. */
#ifndef CLI_FATAL_H
#define CLI_FATAL_H

/* Does nothing if SIGSEGV already has a handler, such as a sanitizer's. */
void fatal_install(void);

#endif
