#!/usr/bin/env bash
# fatal.sh DOZOR - the report of a fatal signal, after real crashes through the FFI.
dozor="$(realpath "$1")"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$work" || exit 1
ulimit -c 0
ulimit -Ss 8192

write faults.c <<'C'
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

void bad_write(void) { *(volatile int *)0x18 = 1; }
void bad_call(void) { ((void (*)(void))0x18)(); }
void bad_mapping(void) { *(char *)mmap(NULL, 1, PROT_WRITE, MAP_SHARED, memfd_create("empty", 0), 0) = 1; }
#ifdef __aarch64__
void bad_instruction(void) { __asm__(".inst 0"); }
void bad_division(void) { raise(SIGFPE); }
#else
void bad_instruction(void) { __builtin_trap(); }
void bad_division(void) { volatile int zero = 0; zero = 7 / zero; }
#endif
void overflow(void) { volatile char frame[1000] = {0}; overflow(); }

/* glibc detects the damaged size of the next block while it holds the lock of its arena. */
void bad_heap(void)
{
    size_t *block = malloc(8192);
    block[(block[-1] & ~7ul) / 8 - 1] = 1;
    free(block);
}

void block_stderr(void)
{
    int ends[2];
    pipe2(ends, O_NONBLOCK);
    while (write(ends[1], ".", 1) == 1) {}
    fcntl(ends[1], F_SETFL, 0);
    dup2(ends[1], 2);
}
void blocked_stderr(void) { block_stderr(); bad_write(); }

static pthread_barrier_t barrier;
static void *crash_together(void *arg) { pthread_barrier_wait(&barrier); bad_write(); return arg; }
void many_threads(void)
{
    pthread_t thread;
    pthread_barrier_init(&barrier, NULL, 8);
    for (int i = 1; i < 8; i++)
        pthread_create(&thread, NULL, crash_together, NULL);
    crash_together(NULL);
}

/* Overflows the stack of any thread, from a handler that runs on that stack. */
static void on_signal(int number) { overflow(); }
void overflow_thread(int id) { signal(SIGBUS, on_signal); tgkill(getpid(), id, SIGBUS); }
C
cc -w -shared -fPIC -pthread faults.c -o faults.so || fail "cannot compile"

write behaviors/faulty.lua <<'LUA'
local dozor, ffi = require "dozor", require "ffi"
local faults = ffi.load "./faults.so"
local function hot_loop(last)
  local cell, pointers = ffi.new "int[1]", ffi.new "int *[10001]"
  for i = 0, 10000 do pointers[i] = cell end
  pointers[10000] = last or cell
  for i = 0, 10000 do pointers[i][0] = i end
  return cell
end
return {
  init = function() return {} end,
  handle_call = function(name)
    local file = assert(io.open("pid", "w"))
    file:write(tostring(dozor.self()))
    file:close()
    hot_loop(name == "compiled" and ffi.cast("int *", 0x18))
    ffi.cdef(("void %s(void);"):format(name))
    faults[name]()
  end,
}
LUA
write crash.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start { name = "shop", children = { { id = "café", behavior = "faulty", name = "faulty" } } }
dozor.call("faulty", (...), 25000)
LUA

crash() { # crash SIGNAL FAULT
  run $((128 + $(kill -l "$1"))) "$dozor" run --max-turn-ms 25000 crash.lua "$2"
}

expect_frame() { # expect_frame FILE FUNCTION: addr2line finds the function in the backtrace
  local symbols="$1"
  [ "$1" != "$dozor" ] || symbols="${PROGRAM_SYMBOLS:-$1}" # the release archive has them in a separate file
  sed -n "s|^    .*$(basename "$1")+||p" err.log | addr2line -f -i -e "$symbols" >functions.log
  expect functions "$2"
}

report_of_a_stripped_program_names_the_version_the_process_and_the_callers() {
  copy_program stripped
  strip stripped/bin/dozor
  dozor=stripped/bin/dozor crash SEGV bad_write
  expect err "dozor: fatal signal SIGSEGV at address 0x18"
  expect err "version: $("$dozor" --version)"
  expect err "thread: dozor worker"
  expect err "process: $(cat pid)"
  expect err "path: shop/caf??"
  expect err "behavior: faulty"
  expect err "build id: $(readelf -n "$dozor" | sed -n 's/.*Build ID: //p')"
  expect_frame faults.so bad_write
  expect_frame "$dozor" thread_main
  ! says err "possible callers" || fail "the backtrace is incomplete"
}

each_fatal_signal_is_reported() {
  local pair
  for pair in BUS:bad_mapping ILL:bad_instruction FPE:bad_division ABRT:abort SEGV:overflow; do
    crash "${pair%:*}" "${pair#*:}"
    expect err "fatal signal SIG${pair%:*}"
    expect err "process: $(cat pid)"
  done
}

crash_outside_any_module_is_reported() {
  local fault
  for fault in compiled bad_call; do
    crash SEGV "$fault"
    expect err "process: $(cat pid)"
    expect err "(compiled Lua code, or an invalid address)"
    expect_frame "$dozor" sched_step
  done
}

crash_inside_the_allocator_is_reported() {
  crash ABRT bad_heap
  expect err "process: $(cat pid)"
  expect_frame faults.so bad_heap
}

blocked_stderr_does_not_keep_the_program_alive() {
  crash SEGV blocked_stderr
}

simultaneous_crashes_give_one_complete_report() {
  crash SEGV many_threads
  [ "$(grep -c 'fatal signal' err.log)" -eq 1 ] || fail "there is not exactly one report"
  expect_frame faults.so crash_together
}

# Starts the threads of the log and of the HTTP client, and overflows the Nth thread. Exits with 0 if there are fewer.
write threads.lua <<'LUA'
local dozor, ffi = require "dozor", require "ffi"
ffi.cdef "void overflow_thread(int id);"
dozor.log.warn "starting"
pcall(dozor.http.request, { url = "http://127.0.0.1:0/", timeout_ms = 1000 })
local threads, id = dozor.uv.fs_scandir "/proc/self/task", nil
for _ = 1, tonumber((...)) do id = dozor.uv.fs_scandir_next(threads) end
if not id then return dozor.shutdown() end
local faults = ffi.load("./faults.so", true)
faults.overflow_thread(tonumber(id))
dozor.receive(25000)
LUA

stack_overflow_is_reported_on_every_thread() {
  local n code
  for n in {1..20}; do
    no_proxy='*' timeout 30 "$dozor" run --workers 1 threads.lua "$n" 2>&1 | cat >err.log
    code=$?
    [ "$code" -ne 0 ] || break
    [ "$code" -eq 139 ] || fail "thread $n: exit code $code"
    expect_frame faults.so overflow
    grep 'thread:' err.log >>threads.log
  done
  expect threads "dozor system"
  expect threads "dozor http"
}

signal_from_outside_names_its_sender() {
  write waits.lua <<<'local dozor = require "dozor" dozor.log.warn "waiting" dozor.receive(25000)'
  start node "$dozor" run waits.lua
  wait_until 20 says node waiting || fail "the node does not start"
  kill -ABRT "$started"
  wait "$started"
  [ $? -eq 134 ] || fail "the node has not died of SIGABRT"
  expect node "SIGABRT, sent by OS process $BASHPID"
}

overwritten_library_is_named_but_a_replaced_one_is_not() {
  cp faults.so overwritten.so && cp faults.so replaced.so
  write deploys.lua <<'LUA'
local ffi = require "ffi"
ffi.cdef "void bad_write(void);"
local libraries = { ffi.load "./faults.so", ffi.load "./overwritten.so", ffi.load "./replaced.so" }
os.execute "cp faults.so new.so && mv new.so replaced.so && cp faults.so overwritten.so"
libraries[1].bad_write()
LUA
  run 139 "$dozor" run deploys.lua
  expect err "changed since the start: $(realpath overwritten.so) "
  [ "$(grep -c 'changed since' err.log)" -eq 1 ] || fail "an intact library is named"
}

sanitizer_keeps_its_own_report() {
  timeout 30 "$dozor" run crash.lua bad_write 2>err.log
  expect err "Sanitizer: SEGV"
  ! says err "fatal signal" || fail "dozor has also reported the crash"
}

if grep -qE '__[at]san_init' "$dozor"; then
  run_tests sanitizer_keeps_its_own_report
  exit
fi
run_tests \
  report_of_a_stripped_program_names_the_version_the_process_and_the_callers \
  each_fatal_signal_is_reported \
  overwritten_library_is_named_but_a_replaced_one_is_not \
  crash_outside_any_module_is_reported \
  crash_inside_the_allocator_is_reported \
  blocked_stderr_does_not_keep_the_program_alive \
  simultaneous_crashes_give_one_complete_report \
  stack_overflow_is_reported_on_every_thread \
  signal_from_outside_names_its_sender
