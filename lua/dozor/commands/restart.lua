--- restart.lua - `dozor restart`, `stop`, `start` and `kill` of one child, supervisor or process. These
--- commands are recorded as events, and do not count towards the restart intensity.

local core = require "dozor.core"
local find = require "dozor.inspect.find"
local handover = require "dozor.planned.handover"
local messages = require "dozor.inspect.messages"
local paths = require "dozor.runtime.path"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local request = require "dozor.runtime.request"
local serve = require "dozor.control.serve"
local shared_view = require "dozor.inspect.shared_view"
local spawn = require "dozor.runtime.spawn"
local state = require "dozor.commands.state"
local supervisor = require "dozor.supervisor"
local text = require "dozor.control.text"

local M = {}

local PATIENCE_MS = 1000
local POLL_MS = 5

--- Returns the result of work(). Prints a progress note if work() takes long, for example because a node is
--- not responding or `terminate` is still running.
local function patiently(client, path, work, hint)
  local done = false
  hint = hint or ("dozor why " .. text.quoted(path))
  spawn.hidden(function()
    process.sleep(PATIENCE_MS)
    if not done then client.out("%s  still in progress; for details: %s\n", path, hint) end
  end)
  local ok, result = pcall(work)
  done = true
  if not ok then error(result, 0) end
  return result
end
M.patiently = patiently

--- Prints a line such as "meters/c-17  running on box-2 after 0.1 s".
local function print_running(client, path, pid, began)
  local node = text.short(process.node_of(pid))
  client.out("%s  running on %s after %s\n", path, node, text.duration(core.now() - began))
end

--- Reports the durable messages of a unit or a shared supervisor that has just been stopped.
local function print_messages(client, target)
  local backlog = (target.unit or target.local_supervisors) and messages.brief_backlog(target.path)
  if backlog then messages.print_left(client.out, target.path, backlog.count, backlog.is_partial) end
end

--- Explains a `no_available_node` error in one line.
local function why_no_node(err)
  if err.pinned then return "it can run only on its current node; " .. err.nodes end
  return text.line(text.reason(err.cause or err))
end
M.why_no_node = why_no_node

--- Asks the supervisor whether a node would take the child. Returns the reason if none would.
---@param sup dozor.Pid
---@param id string
---@return string?
local function restart_obstacle(sup, id)
  local ok, err = pcall(request.call, sup, request.RESTART_CHILD, { id = id, dry_run = true })
  if not ok and err.code == "no_available_node" then return why_no_node(err) end
end

--- Reports that a unit was not restarted. If no node agreed to accept the unit, it is still running.
local function report_unit_failure(client, target, err)
  if target.pid and process.info(target.pid) then
    return client.err("dozor: %s was left running: %s\n", target.path, why_no_node(err))
  end
  client.err("dozor: %s failed to start: %s\n", target.path, text.line(text.cause(err)))
  client.err("  for details: dozor why %s\n", text.quoted(target.path))
end

--- Reports a failed restart. After a failed move, tries to start the child on its previous node.
local function report_failure(client, target, node, err)
  if target.unit then return report_unit_failure(client, target, err) end
  local _, child = pcall(supervisor.child, target.sup, target.child.id)
  local status = err.code == "no_available_node" and child and child.status
  if status == "running" then
    return client.err("dozor: %s was left running: %s\n", target.path, why_no_node(err))
  end
  client.err("dozor: %s failed to start: %s\n", target.path, text.reason(err))
  if err.cause then client.err("  %s\n", text.line(text.reason(err.cause))) end
  if status == "pending" or status == "restarting" then
    client.err(
      "  the child will start when a node can accept it; see dozor why %s\n",
      text.quoted(target.path)
    )
  elseif
    node
    and target.pid
    and pcall(supervisor.restart_child, target.sup, target.child.id, target.child.node)
  then
    client.err("  the child is running on %s again\n", text.short(target.child.node))
  else
    client.err("  the child is now stopped; to try again: dozor start %s\n", text.quoted(target.path))
  end
end

--- Names the children that restarted supervisors have forgotten, or run again.
---@param losses? dozor.planned.Losses
function M.print_losses(client, losses)
  for _, line in ipairs(losses and handover.describe_losses(losses) or {}) do
    client.out("  note: %s: %s\n", line.text, line.children)
  end
end

--- Restarts the child, or moves it to `node`, and prints the outcome. Returns false if that has failed.
---@param purpose? "kill"|"move" default "restart"
local function restart_child(client, target, purpose, node)
  local began = core.now()
  local losses = target.child.pid and handover.walk { supervisor = target.sup, ids = { target.child.id } }
  local ok, result = pcall(shared_view.restart_child, target, purpose or "restart", node)
  if not ok then
    report_failure(client, target, node, result)
    return false
  end
  if not result then
    client.out("%s  has finished, so it was not started again\n", target.path)
    return true
  end

  print_running(client, target.path, result, began)
  M.print_losses(client, losses)
  if not node or process.node_of(result) == node then return true end
  client.err("dozor: %s did not start on %s, whose log may have the cause\n", target.path, text.short(node))
  return false
end
M.restart_child = restart_child

--- Restarts the children of a shared supervisor. They are listed first, because a restart may move them.
local function restart_units(client, target)
  local name, children = paths.last(target.path), {}
  for _, sup in ipairs(target.local_supervisors) do
    find.each_child(sup, function(child)
      local path, unit = paths.join(target.path, child.id), { name = name, id = child.id }
      table.insert(children, { path = path, sup = sup, unit = unit, child = child, pid = child.pid })
    end)
  end
  for _, child in ipairs(children) do
    if not restart_child(client, child) then return 1 end
  end
  return 0
end

--- Restarts the children of a root supervisor in order, except those that were stopped manually. Gives up at
--- the first child that fails to start.
local function restart_children(client, target)
  local has_failed = find.each_child(target.inner, function(child)
    local known = child.status == "stopped" and supervisor.child(target.inner, child.id)
    if known and known.is_stopped_manually then return false end
    local path = paths.join(target.path, child.id)
    return not restart_child(client, { path = path, sup = target.inner, child = child })
  end)
  return has_failed and 1 or 0
end

--- Implements `restart --fresh`. The child is stopped first, because a record in use cannot be moved.
local function restart_fresh(client, target)
  local child = target.child
  if not child then serve.refuse("--fresh: %s is not a child, so it has no saved state", target.path) end
  local obstacle = target.pid and restart_obstacle(target.sup, child.id)
  if obstacle then serve.refuse("%s was left running: %s", target.path, obstacle) end
  local set_aside = state.prepare_set_aside(client, target)
  client.audit("restart --fresh", target.path)
  shared_view.stop_child(target)
  local ok, aside = pcall(set_aside)
  if ok then
    local hint = "dozor state show " .. text.quoted(aside)
    client.out("%s  starting fresh; to see its previous state: %s\n", target.path, hint)
  else
    client.err("dozor: cannot reset the saved state of %s: %s\n", target.path, text.reason(aside))
  end
  print_messages(client, target)
  if not restart_child(client, target) then return 1 end
  return ok and 0 or 1
end

--- Starts a supervisor that gave up or was stopped: a root on the node where it last ran, and a nested one
--- under its parent. Returns false if no node remembers such a supervisor.
local function start_ended(client, word)
  local last
  for _, reply in ipairs((nodes.query("ended", word))) do
    if reply.value and (not last or reply.value.at > last.value.at) then last = reply end
  end
  if not last then return false end
  if not last.value.again then
    serve.refuse(
      "%s cannot be started by this command because its spec contains functions or is too large. "
        .. "Rerun the script that started it",
      word
    )
  end
  client.audit("start", word)
  local began = core.now()
  print_running(client, word, nodes.query_one("start_ended", word, last.node), began)
  return true
end

local function start_hint(target) return "; to start it again: dozor start " .. text.quoted(target.path) end

local function print_at_rest(client, target)
  client.out("%s  is %s; the next message will start it\n", target.path, target.child.status)
  return 0
end

---@param client dozor.control.Client
function M.restart(client)
  local find_target = client.options.fresh and find.one or find.maybe
  local target = find_target(client.words[1], client.options.node)
  if not target and start_ended(client, client.words[1]) then return 0 end
  target = target or find.one(client.words[1]) -- raises the "not found" error
  if not target.child and not target.inner then
    serve.refuse("%s has no supervisor to restart it", target.path)
  end
  if client.options.fresh then
    return patiently(client, target.path, function() return restart_fresh(client, target) end)
  end
  if target.child and shared_view.is_at_rest(target.child) then return print_at_rest(client, target) end
  client.audit("restart", target.path)
  return patiently(client, target.path, function()
    if target.local_supervisors then return restart_units(client, target) end
    if target.inner and not target.child then return restart_children(client, target) end
    return restart_child(client, target) and 0 or 1
  end)
end

--- Stops a shared supervisor that has no record to mark as stopped. Every node forgets its spec.
local function stop_everywhere(client, target)
  patiently(client, target.path, function() supervisor.stop(paths.last(target.path)) end)
  client.out("%s  stopped on all nodes\n", target.path)
  client.out "  it will start again when a node calls supervisor.start_shared, for example after a restart\n"
  print_messages(client, target)
  return 0
end

---@param client dozor.control.Client
function M.stop(client)
  local target = find.one(client.words[1], client.options.node)
  client.audit("stop", target.path)
  if target.local_supervisors then return stop_everywhere(client, target) end
  patiently(client, target.path, function()
    if target.child then
      shared_view.stop_child(target)
    elseif target.inner then
      supervisor.stop(target.inner, { code = "shutdown", by_hand = true })
    else
      process.stop(target.pid, "shutdown")
    end
  end)
  local can_start = target.child or target.inner
  client.out("%s  stopped%s\n", target.path, can_start and start_hint(target) or "")
  if target.inner and not target.child then
    client.out "  a script may also start it again, for example after the host restarts\n"
  end
  if target.child and not target.unit then
    client.out "  a child listed in the spec is also started again when its supervisor or the host restarts\n"
  end
  print_messages(client, target)
  return 0
end

---@param client dozor.control.Client
function M.start(client)
  local target = find.maybe(client.words[1], client.options.node)
  if not target and start_ended(client, client.words[1]) then return 0 end
  target = target or find.one(client.words[1]) -- raises the "not found" error
  if not target.child or target.child.status == "running" then
    if target.path ~= client.words[1] and start_ended(client, client.words[1]) then return 0 end
    client.out("%s  is already running\n", target.path)
    return 0
  end
  if shared_view.is_at_rest(target.child) then
    return start_ended(client, target.path) and 0 or print_at_rest(client, target)
  end
  client.audit("start", target.path)
  return patiently(client, target.path, function() return restart_child(client, target) and 0 or 1 end)
end

--- Kills a child while a manual restart is stopping it, so that its supervisor does not count a crash.
local function kill_child(client, target)
  local exit_code
  spawn.hidden(function() exit_code = restart_child(client, target, "kill") and 0 or 1 end)
  while not exit_code do
    local child = supervisor.child(target.sup, target.child.id)
    if child and child.status == "stopping" and child.pid == target.pid then process.kill(child.pid) end
    process.sleep(POLL_MS)
  end
  if exit_code ~= 0 and target.unit and process.info(target.pid) then
    process.kill(target.pid)
    client.out("%s  killed (treated as a crash)\n", target.path)
    return 0
  end
  return exit_code
end

--- Kills a process immediately, without calling `terminate`. A supervised child is then restarted.
---@param client dozor.control.Client
function M.kill(client)
  local target = find.one(client.words[1], client.options.node)
  if target.local_supervisors then
    serve.refuse("%s is a shared supervisor; kill one of its children", target.path)
  end
  if not target.pid then
    serve.refuse("%s does not run: dozor why %s", target.path, text.quoted(target.path))
  end
  client.audit("kill", target.path)
  local obstacle = target.child and restart_obstacle(target.sup, target.child.id)
  if target.child and not obstacle then return kill_child(client, target) end
  process.kill(target.pid)
  if obstacle then
    client.out("%s  killed (treated as a crash); no node can restart it yet: %s\n", target.path, obstacle)
    return 0
  end
  client.out("%s  killed%s\n", target.path, target.inner and start_hint(target) or "")
  return 0
end

return M
