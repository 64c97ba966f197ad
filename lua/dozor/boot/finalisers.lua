--- finalisers.lua - handles the finalisers of user code, which the garbage collector may run in any process.
---
--- An error in a finaliser is only logged. It must not end the process that happens to be running, and LuaJIT
--- cannot propagate it out of compiled code. The core is also notified when cdata with a finaliser is
--- created, because such cdata may hold a resource that a restarted process needs.

local core = require "dozor.core"
local ffi = require "ffi"

local REPORT_INTERVAL_MS = 1000 -- the minimum time between two log lines

local next_ms, left_out = 0, 0

local function report(err)
  local now = core.now()
  if now < next_ms then
    left_out = left_out + 1
    return
  end

  local values = { tostring(err), tostring(left_out) }
  core.log("error", "a finaliser raised an error", { "error", "left_out" }, values)
  next_ms, left_out = now + REPORT_INTERVAL_MS, 0
end

---@diagnostic disable-next-line: undefined-field
jit.attach(function(err) pcall(report, err) end, "errfin")

local flag, seen = core.cdata_flag()
local has_finalisers, seen_userdata = ffi.cast("uint8_t *", flag), ffi.cast("uint64_t *", seen)
local gc, metatype = ffi.gc, ffi.metatype

function ffi.gc(cdata, finaliser)
  seen_userdata[0] = 0 -- makes the running process an owner (release.h)
  return gc(cdata, finaliser)
end

function ffi.metatype(ct, metatable)
  if type(metatable) == "table" and metatable.__gc then has_finalisers[0] = 1 end
  return metatype(ct, metatable)
end
