--- reload.lua - `dozor reload BEHAVIOR`: loads new code without restarting the node. First every node reads
--- and checks the file, and a workflow's new code is replayed against its unfinished workflows. Then the
--- children that run the behaviour are restarted one at a time. The reload stops at the first crash.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local find = require "dozor.inspect.find"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local restart = require "dozor.commands.restart"
local serve = require "dozor.control.serve"
local store = require "dozor.store.client"
local supervisor = require "dozor.supervisor"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"
local workflows_check = require "dozor.commands.workflows_check"

local M = {}

local FIRST_MS, LAST_MS = 500, 500 -- how long to watch for crashes after the first and the last restart
local PROGRESS_MS = 1000
local GRACEFUL = { normal = true, shutdown = true, idle = true }
local NODE_FAILURES = { noconnection = true, fenced = true, no_available_node = true }

local function restore(name, before)
  for node, source in pairs(before) do
    pcall(nodes.query_one, "restore_behavior", { name = name, source = source }, node)
  end
end

--- Loads the changed file on every node, or on none. Returns the number of nodes that have new code, and the
--- previous source by node.
local function load_everywhere(client, name)
  local changed, before = 0, {}
  for _, query in ipairs { "check_behavior", "load_behavior" } do
    changed = 0
    local replies, silent = nodes.query(query, name)
    local failure = silent[1] and (": %s %s"):format(silent[1].node, silent[1].why)
    for _, reply in ipairs(replies) do
      if reply.value.error then
        failure = failure or ("; on %s: %s"):format(text.short(reply.node), text.line(reply.value.error))
      end
      if reply.value.changed then
        changed = changed + 1
        before[reply.node] = reply.value.before
      end
    end
    if failure then
      restore(name, before)
      serve.refuse("nothing was changed%s", failure)
    end
  end
  local subject = changed == 1 and "1 node has" or changed .. " nodes have"
  if changed > 0 then client.out("%s  loaded and checked; %s new code\n", name, subject) end
  return changed, before
end

--- Returns the children that run the behaviour, and the nodes that did not reply. The children are not listed
--- inside a query, because listing many of them would exceed the query's timeout.
local function children_with(name)
  local children = {}
  local function add_those_of(sup)
    local stats = supervisor.stats(sup)
    local function describe(child)
      local has_code = child.status == "running" or stats.is_local_supervisor and child.status == "starting"
      if child.spec.behavior ~= name or not has_code then return nil end
      return {
        sup = sup,
        name = stats.is_local_supervisor and stats.id,
        id = child.id,
        path = paths.join(stats.path, child.id),
      }
    end
    util.append(children, find.select_children(sup, describe))
  end
  local replies, silent = nodes.query "supervisors"
  for _, sup in ipairs(nodes.concat_replies(replies)) do
    local ok, err = pcall(add_those_of, sup) ---@type boolean, any
    if not ok and not find.GONE[err.code] then error(err, 0) end
  end
  return children, silent
end

--- Returns a check for each version of a workflow's new code, and for each store. A node that cannot read
--- its file has none, because `load_everywhere` refuses it.
---@return dozor.commands.CheckJob[]
local function check_jobs(name)
  local jobs, paths_seen = {}, {}
  for _, reply in ipairs((nodes.query("workflow_reload", name))) do
    if reply.value then
      local key = store.shared() and tostring(reply.value.digest) or reply.node
      jobs[key] = jobs[key] or { node = reply.node, behavior = name, is_reload = true }
      util.merge(paths_seen, util.set_of(reply.value.supervisors))
    end
  end
  for _, child in ipairs(next(jobs) and children_with(name) or {}) do
    paths_seen[child.path:match "^(.*)/"] = true
  end
  for _, job in pairs(jobs) do
    job.supervisors = util.sorted_keys(paths_seen)
  end
  return util.sorted_values(jobs, "node")
end

--- Returns true if the new code would stop a workflow that the running code does not stop. The check comes
--- before any node loads the file, because a workflow that wakes after that gets the new code.
local function strands_workflows(client, name)
  local result = workflows_check.new_result()
  for _, job in ipairs(check_jobs(name)) do
    local ok, err = pcall(workflows_check.run, client, job, result)
    if not ok then
      serve.refuse("nothing was changed; on %s: %s", text.short(job.node), text.line(text.reason(err)))
    end
    if result.failed > 0 then break end
  end
  local checked = text.plural(result.checked, "unfinished workflow")
  if result.failed == 0 then
    if result.checked > 0 then client.out("%s  replayed %s against the new code\n", name, checked) end
    return false
  end
  client.err(
    "dozor: nothing was changed; the new code would stop %s of %s\n",
    text.number(result.failed),
    checked
  )
  workflows_check.print_findings(client.err, result)
  client.err("  to load it anyway: dozor reload %s --force\n", text.quoted(name))
  return true
end

--- Returns the exit reason of a `down` message. If the process exited before it was monitored, only its node
--- knows whether it crashed.
local function exit_reason(down)
  if down.reason ~= "noproc" then return down.reason end
  local ok, crashes = pcall(nodes.query_one, "crashes", { down.pid }, process.node_of(down.pid))
  if not ok then return "noconnection" end
  return crashes[1] and crashes[1].reason or "normal"
end

--- Waits up to `ms` for a restarted child to crash. Returns its path and the reason, or nil.
local function crashed(watched, ms)
  local deadline = core.now() + ms
  local function is_exit(msg) return type(msg) == "table" and msg.type == "down" and watched[msg.ref] end
  while true do
    local down = process.receive(math.max(deadline - core.now(), 0), is_exit)
    if not down then return nil end
    local reason = exit_reason(down)
    if not GRACEFUL[reason] then return watched[down.ref], reason end
  end
end

--- Whether a child has failed because of a node. `before` has an entry for each node with new code.
local function is_node_lost(reason, before)
  if NODE_FAILURES[type(reason) == "table" and reason.code or reason] then return true end
  local missing = util.merge({}, before)
  for _, id in ipairs(nodes.responding()) do
    missing[id] = nil
  end
  return next(missing) ~= nil
end

local function restart_all(client, name, children, before)
  local watched, count = {}, 0
  local print_progress = serve.progress_printer(client, PROGRESS_MS)
  local function stop_at(path, why, done)
    local is_lost = is_node_lost(why, before)
    local what = is_lost and "failed while a node was unavailable" or "crashed"
    client.err("dozor: %s %s: %s\n", path, what, text.line(text.reason(why)))
    local version = behaviors.get(name).durable and behaviors.get(name).version
    restore(name, before)
    if version and done > 0 and version > (behaviors.get(name).version or 1) then
      local warning = "the old code cannot read state saved by version %s; "
        .. "a child that has saved its state with that version will stay pending after its next exit"
      client.err("  " .. warning:format(version) .. "\n")
    end
    local outcome = "%d of %d children were switched to the new code; "
      .. "each will revert to the old code when it next restarts"
    client.err("  reload stopped: " .. outcome:format(done, #children) .. "\n")
    if is_lost then
      client.err("  see dozor nodes, then run again: dozor reload %s\n", name)
    else
      client.err("  fix the file, then run: dozor reload %s; dozor start %s\n", name, text.quoted(path))
    end
    return 1
  end
  for i, child in ipairs(children) do
    local ok, pid = pcall(supervisor.restart_child, child.name or child.sup, child.id) ---@type boolean, any
    local has_left = not ok and (pid.code == "child_not_found" or find.GONE[pid.code])
    if not ok and not has_left then return stop_at(child.path, pid.cause or pid, i - 1) end
    if ok then
      watched[process.monitor(pid)] = child.path
      count = count + 1
    end
    local path, why = crashed(watched, i == 1 and FIRST_MS or 0)
    if path then return stop_at(path, why, i) end
    print_progress("  %s of %s\n", text.number(i), text.number(#children))
  end
  local path, why = crashed(watched, LAST_MS)
  if path then return stop_at(path, why, #children) end
  client.out("%s restarted with the new code\n", text.plural(count, "child", "children"))
  return 0
end

--- Warns about changed modules, which are not reloaded. Returns true if there are any.
local function warn_of_modules(client, name)
  local found = false
  for _, reply in ipairs((nodes.query("changed_modules", name))) do
    for _, path in ipairs(reply.value) do
      client.err("dozor: the module %s has changed on %s\n", path, text.short(reply.node))
      found = true
    end
  end
  if found then client.err "  modules are not reloaded; restart the node to use their new code\n" end
  return found
end

---@param client dozor.control.Client
function M.reload(client)
  local name = client.words[1]
  if not client.options.force and strands_workflows(client, name) then return 1 end
  local changed, before = load_everywhere(client, name)
  local modules_changed = warn_of_modules(client, name)
  if changed == 0 then
    local what = modules_changed and "%s itself is unchanged"
      or "nothing has changed in %s or in a loaded module"
    client.out(what:format(name) .. "; no children were restarted\n")
    return modules_changed and 1 or 0
  end
  local children, silent = children_with(name)
  for _, child in ipairs(children) do
    local obstacle = restart.obstacle(child.sup, child.id)
    if obstacle then
      restore(name, before)
      serve.refuse("nothing was changed; %s could not be restarted: %s", child.path, obstacle)
    end
  end
  client.audit("reload", name, client.options.force and "--force")
  local loaded = behaviors.get(name)
  if type(loaded) == "function" or behaviors.is_spec(loaded) then
    client.out("%s is a supervisor spec; running supervisors are unchanged\n", name)
    client.out "  to apply the new spec, run dozor restart SUPERVISOR; "
    client.out "for a root supervisor, rerun its script\n"
    nodes.query("settle_behavior", name)
    return 0
  end
  nodes.print_silent(client.err, silent)
  if #children == 0 then
    client.out "no child uses this behaviour; new processes (such as connections) will use the new code\n"
  end
  if #children > 0 and restart_all(client, name, children, before) ~= 0 then return 1 end
  if #silent > 0 then return 1 end
  nodes.query("settle_behavior", name)
  return 0
end

return M
