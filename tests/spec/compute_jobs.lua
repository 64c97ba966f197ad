--- compute_jobs.lua - the functions that compute_spec.lua runs as jobs.

local dozor = require "dozor"
local core = require "dozor.core"

local M = { not_a_function = 1 }

local count = 0

function M.echo(...) return ... end

function M.count()
  count = count + 1
  return count, core.thread()
end

function M.change(t)
  t.changed = true
  return t
end

function M.raise(err) error(err) end

function M.raise_function() error { code = "odd", message = "has a function", fn = print } end

function M.return_function() return 1, print end

function M.misuse() dozor.check.text("title", 5) end

function M.overflow() return M.overflow() + 1 end

function M.run(source, ...) return assert(loadstring("local dozor = require 'dozor' " .. source))(...) end

function M.sum(n)
  local sum = 0
  for i = 1, n do sum = sum + i % 7 end
  return sum
end

--- Has the name `name` while it runs, and runs until some process has the name `name .. " done"`.
function M.hold(name)
  dozor.register(name)
  while not dozor.whereis(name .. " done") do end
  dozor.unregister(name)
  return core.thread()
end

--- An endless loop that the JIT compiles, and that catches errors.
function M.spin(name)
  dozor.register(name)
  local function loop()
    local x = 0
    while true do x = x + 1 end
  end
  while true do pcall(loop) end
end

--- Blocks for longer than the watchdog's grace period.
function M.block(name)
  dozor.register(name)
  dozor.uv.sleep(2000)
end

--- Uses 1.5 s of CPU time in one C function, which nothing can interrupt.
function M.grind(name)
  local ffi = require "ffi"
  ffi.cdef "int PKCS5_PBKDF2_HMAC_SHA1(const char *, int, const char *, int, int, int, void *);"
  local function hash(rounds) ffi.C.PKCS5_PBKDF2_HMAC_SHA1("", 0, "salt", 4, rounds, 20, ffi.new "char[20]") end
  hash(1)
  local began = os.clock()
  hash(100000)
  local rounds = 100000 * 1.5 / (os.clock() - began)
  dozor.register(name)
  hash(rounds)
end

function M.burn(ms)
  local stop = dozor.now() + ms
  while dozor.now() < stop do end
  return "burnt"
end

function M.hoard()
  local list = {}
  for i = 1, math.huge do list[i] = ("x"):rep(10000) .. i end
end

--- The timer must not outlive the Lua state.
function M.leak()
  dozor.uv.new_timer():start(1, 1, function() end)
  M.cache = {}
  for i = 1, math.huge do M.cache[i] = ("x"):rep(10000) .. i end
end

return M
