--- loading.lua - tells a pool whether the programs of a new member are still loading.
---
--- A program without a readiness probe counts as started as soon as it runs. If the program receives messages
--- on its input (it has a `protocol`), it counts as loaded only once it has read from its input. The pool
--- cannot ask the member whether the program has loaded, because the member's behaviour may wrap `program`
--- and define its own messages. The pool asks a *reporter* instead. A reporter is a hidden process. A
--- reporter's registered name contains the pid of its *owner*, the process that runs the program.

local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"

local M = {}

---@param owner dozor.Pid
---@return string
local function reporter_name(owner) return "dozor.loading " .. tostring(owner) end

--- Maps the pid of each owner on this worker to the set of functions that the owner's reporter calls. Each
--- function returns whether one program has read from its input. Each set has weak keys, so that the
--- functions of ended programs can be collected. Otherwise a set could grow without limit, because a
--- behaviour that wraps `program` may start any number of programs.
---@type table<dozor.Pid, table<(fun(): boolean), true>>
local checks_of = {}

local REPORTER = {}

function REPORTER.init(owner) return { owner = owner, monitor = process.monitor(owner) } end

function REPORTER.handle_call(_, state)
  for has_read in pairs(checks_of[state.owner]) do
    if not has_read() then return { is_loading = true } end
  end
  return { is_loading = false }
end

function REPORTER.handle_info(_, state)
  checks_of[state.owner] = nil
  process.exit()
end

--- Makes the calling process's reporter report on one more program, and starts that reporter if necessary.
--- The reporter exits with the calling process.
---@param has_read fun(): boolean returns whether the program has read from its input, and must not wait. The
---   reporter holds this function weakly, so the caller must keep a reference to it
function M.start_reporter(has_read)
  local owner = process.self()
  if not checks_of[owner] then
    checks_of[owner] = setmetatable({}, { __mode = "k" })
    spawn.hidden(REPORTER, { owner }, { name = reporter_name(owner) })
  end
  checks_of[owner][has_read] = true
end

--- Returns the reporters of `member`, and of the processes that `member` is linked to or monitors. Suspends
--- the caller while `member` is inspected.
---@param member dozor.Pid
---@return dozor.Pid[]
function M.reporters_of(member)
  local has_replied, info = pcall(process.info, member)
  local owners = has_replied and info and { { member }, info.links, info.monitors } or { { member } }

  local reporters = {}
  for _, pids in ipairs(owners) do
    for _, pid in ipairs(pids) do
      reporters[#reporters + 1] = process.whereis(reporter_name(pid))
    end
  end
  return reporters
end

--- Calls each reporter and waits for its reply. Returns true if one of the reporters' programs is running but
--- has not read from its input yet.
---@param reporters dozor.Pid[]
---@return boolean
function M.is_any_loading(reporters)
  for _, reporter in ipairs(reporters) do
    local is_running, reply = pcall(process.call, reporter, "is_loading", "infinity")
    if is_running and reply.is_loading then return true end
  end
  return false
end

return M
