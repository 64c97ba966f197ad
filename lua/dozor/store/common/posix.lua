--- posix.lua - the system calls of the agent, which has no event loop.

local ffi = require "ffi"

ffi.cdef [[
struct timespec { long seconds; long nanoseconds; };
struct pollfd { int fd; short events; short revents; };
struct iovec { void *bytes; size_t size; };
struct control { size_t size; int level; int kind; int fd; };
struct msghdr {
  void *name; unsigned name_size; struct iovec *parts; size_t part_count;
  void *control; size_t control_size; int flags;
};
intptr_t recvmsg(int, struct msghdr *, int);
int shutdown(int, int);
int close(int);
int poll(struct pollfd *, unsigned long, int);
intptr_t read(int, void *, size_t);
intptr_t pread(int, void *, size_t, int64_t);
intptr_t write(int, const void *, size_t);
int64_t lseek(int, int64_t, int);
int clock_gettime(int, struct timespec *);
int getppid(void);
unsigned umask(unsigned);
int sigaddset(void *, int);
int sigprocmask(int, const void *, void *);
int signalfd(int, const void *, int);
long syscall(long, ...);
char *strerror(int);
void (*signal(int, void (*)(int)))(int);
]]

local C = ffi.C
local M = { EINTR = 4, EWOULDBLOCK = 11, POLLIN = 1, POLLOUT = 4, POLLHUP = 16 }

local CLOCK_MONOTONIC = 1
local SIGTERM, SIG_BLOCK = 15, 0
local SYS_PIDFD_OPEN = 434 -- the same on all architectures

---@param errno? integer default: the errno of the last system call
---@return string
function M.error_text(errno) return ffi.string(C.strerror(errno or ffi.errno())) end

local clock = ffi.new "struct timespec" ---@type any

---@return number
function M.now_ms()
  C.clock_gettime(CLOCK_MONOTONIC, clock)
  return tonumber(clock.seconds) * 1000 + tonumber(clock.nanoseconds) / 1e6
end

---@param ms number
function M.sleep(ms) C.poll(nil, 0, ms) end

--- Returns a descriptor that becomes readable when the parent process dies. Returns -1, which `poll` ignores,
--- if the kernel has no pidfds or `pid` is not the current parent.
---@param pid integer
---@return integer fd
function M.watch_parent(pid)
  local fd = tonumber(C.syscall(SYS_PIDFD_OPEN, ffi.cast("long", pid), ffi.cast("long", 0))) --[[@as integer]]
  if fd < 0 or C.getppid() == pid then return fd end
  C.close(fd)
  return -1
end

--- Blocks SIGTERM, and returns a descriptor that becomes readable when the signal arrives.
---@return integer fd
function M.catch_sigterm()
  local set = ffi.new "uint64_t[16]"
  C.sigaddset(set, SIGTERM)
  C.sigprocmask(SIG_BLOCK, set, nil)
  return C.signalfd(-1, set, 0)
end

--- Reads a signal from the descriptor of `catch_sigterm`, and returns the pid of its sender.
---@param fd integer
---@return integer
function M.signal_sender(fd)
  local info = ffi.new "uint32_t[32]" -- struct signalfd_siginfo
  C.read(fd, info, ffi.sizeof(info))
  return info[3]
end

return M
