--- spawn.lua - starts processes from a table of options. Only this file knows the order of core.spawn's
--- optional arguments. It does not validate the options; `dozor.spawn` validates those that come from users.

local core = require "dozor.core"
local runtime_settings = require "dozor.runtime.settings"
local sources = require "dozor.runtime.release.sources"

local M = {}

local C = core.constants()
local LINK, MONITOR, HIDDEN, OWN_WORKER = C.SPAWN_LINK, C.SPAWN_MONITOR, C.SPAWN_HIDDEN, C.SPAWN_OWN_WORKER
local RANKS = { service = C.SPAWN_SERVICE, essential = C.SPAWN_ESSENTIAL }
local core_spawn, type = core.spawn, type
local NO_OPTIONS = {}

--- The key of the spawn option with which a pool's proxy starts a member. The key is a table, so that
--- `dozor.spawn` can accept the option without giving it a public name.
M.MEMBER = {}

---@alias dozor.runtime.Rank "service"|"essential" see `enum rank` in core/proc/table.h

---@class dozor.runtime.SpawnOptions : dozor.SpawnOptions
---@field rank? dozor.runtime.Rank the rank of a hidden process; the default is RANK_HELPER
---@field computes? boolean with `own_worker`: the process's own worker is a compute thread
---@field worker? integer the number of the local worker that should run the process, as in `dozor.info`

--- Starts a process and waits until its `init` has returned. Raises what `dozor.spawn` raises, except
--- `timeout`.
---@param what string|table|function
---@param args any[]?
---@param opts dozor.runtime.SpawnOptions
---@param timeout_ms number|"infinity"
---@param is_hidden? boolean
---@return dozor.Pid? pid nil after the timeout
---@return dozor.Monitor|dozor.Pid|nil ref the monitor; after a timeout, the pid of the cancelled process, if
---   known
function M.start(what, args, opts, timeout_ms, is_hidden)
  if not is_hidden and (opts.name or opts.global) then sources.note_name(opts.name or opts.global) end

  local flags = 0
  if is_hidden then flags = HIDDEN + (RANKS[opts.rank] or 0) end
  if opts.link then flags = flags + LINK end
  if opts.monitor then flags = flags + MONITOR end
  if opts.own_worker then flags = flags + OWN_WORKER end
  if opts.computes then flags = flags + C.SPAWN_COMPUTE end
  if opts[M.MEMBER] then flags = flags + C.SPAWN_MEMBER end

  local messages, bytes = opts.mailbox_limit, nil
  if type(messages) == "table" then
    messages, bytes = messages.messages, messages.bytes
  end

  local is_remote = opts.node and opts.node ~= core.node()
  local place = is_remote and opts.node or opts.worker or opts.spread
  local pid, ref = core_spawn(what, args, opts.name, opts.global, flags, timeout_ms, messages, bytes, place)
  if pid then return pid, ref end
  return core.spawn_result(flags)
end

--- Starts an internal process, which `dozor.processes` does not list and which does not keep the host
--- running. Waits until its `init` has returned. Raises the same errors as `dozor.spawn`, except `timeout`.
---
--- A function or a behaviour table runs on this worker; without `args` and `opts` its start has no timeout.
---@param what string|table|function a behaviour's name, "@name" for an entry point, a table or a function
---@param args? any[]
---@param opts? dozor.runtime.SpawnOptions `timeout_ms` is 5000 by default
---@return dozor.Pid? pid nil after the timeout
function M.hidden(what, args, opts)
  if type(what) ~= "string" and not args and not opts then
    core.spawn_hidden(what)
    return core.result()
  end

  opts = opts or NO_OPTIONS
  return (M.start(what, args, opts, opts.timeout_ms or 5000, true))
end

--- The function `helpers` starts processes in batches of this size, and waits after each batch. Waiting
--- limits the number of processes that exist but have not run yet.
local HELPERS_AT_ONCE = 64

--- Starts `count` internal processes on this worker, each of which runs `fn`. Waits only until the first
--- process and the last process of each batch have started, and raises an error if one of those fails to
--- start. If any other process fails to start, the failure is not reported. Such a process may also start
--- after this function has returned, if the process has to wait for the code of `dozor.every_worker`.
---@param fn function
---@param count integer
function M.helpers(fn, count)
  -- The code of `dozor.every_worker` blocks every start on its worker, except a start that this code awaits.
  local batch_size = runtime_settings.is_applying() and 1 or HELPERS_AT_ONCE
  for i = 1, count do
    if i == 1 or i == count or i % batch_size == 0 then
      M.hidden(fn)
    else
      core.launch_hidden(fn)
    end
  end
end

--- Like `hidden`, but if `opts.name` is taken, returns the process that has the name.
---@param opts dozor.runtime.SpawnOptions
function M.unless_running(what, args, opts)
  local ok, result = pcall(M.hidden, what, args, opts) ---@type boolean, any
  if ok then return result end
  if result.code == "name_taken" then return result.owner end
  error(result, 0)
end

return M
