--- find.lua - resolves a command's argument to a child, supervisor or process. The argument is a path
--- (`meters/c-17`), a child's id, a registered name or a pid.

local child_path = require("dozor.runtime.path").join
local cluster = require "dozor.cluster"
local shared_specs = require "dozor.routing.shared_specs"
local id_in = require("dozor.runtime.path").last
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local serve = require "dozor.control.serve"
local shared_view = require "dozor.inspect.shared_view"
local supervisor = require "dozor.supervisor"
local text = require "dozor.control.text"
local timeline = require "dozor.control.timeline"
local util = require "dozor.runtime.util"

local M = {}

---@class dozor.inspect.Target
---@field path string the target's path, or its name if it has no supervisor
---@field sup? dozor.Pid the target's supervisor; for a unit, a share that must only be read
---@field unit? dozor.inspect.Unit
---@field local_supervisors? dozor.Pid[] set if the target is a shared supervisor; `inner` is the first one
---@field nodes? table<string, boolean> for a unit or a shared supervisor, the nodes that replied
---@field child? table the child's record, as M.plain returns it
---@field inner? dozor.Pid the target's pid, if the target is a supervisor
---@field pid? dozor.Pid the target's process, if it is running

---@class dozor.inspect.PlainChild a child's record without its spec, which may contain functions
---@field id string
---@field pid? dozor.Pid
---@field status string
---@field node? string
---@field is_stopped_manually? boolean
---@field restarts integer
---@field started_at? number
---@field last_exit? any
---@field last_failure? any
---@field retry_in_ms? number
---@field pool? dozor.Pid the same as `pid`, if the child is a pool

--- Returns a child's record without the supervisor's internal fields.
function M.plain(child)
  return child
    and {
      id = child.id,
      pid = child.pid,
      status = child.status,
      node = child.node_id,
      is_stopped_manually = child.is_stopped_manually,
      restarts = child.restart_count,
      started_at = child.started_at,
      last_exit = child.last_exit,
      last_failure = child.last_failure,
      retry_in_ms = child.retry_in_ms,
      pool = M.pool_of(child),
    }
end

--- Returns the pid of a child that is a running pool, or nil.
---@param child dozor.ChildRecord
---@return dozor.Pid?
function M.pool_of(child)
  local is_pool = type(child.spec) == "table" and child.spec.behavior == "pool"
  return is_pool and child.pid or nil
end

local function add_found(target, found)
  if found.is_local_supervisor then
    target.local_supervisors = target.local_supervisors or {}
    table.insert(target.local_supervisors, found.sup)
    target.inner = target.inner or found.sup
  elseif found.is_supervisor then
    target.inner = found.sup
    target.pid = found.sup
  elseif found.child or not target.child then
    target.sup = found.sup or target.sup
    target.child = found.child or target.child
    target.pid = (found.child or found).pid or target.pid
  end

  if not found.unit then return end
  local unit = target.unit or found.unit
  for field, value in pairs(found.unit) do
    unit[field] = unit[field] or value
  end
  target.unit = unit
  if unit.has_record ~= nil then unit.store_error = nil end -- one successful read is enough
end

--- Merges the nodes' replies into one target per path. A nested supervisor is found twice: as a child and as
--- a supervisor. A remote child is also found twice: by its path, and by its name on its own node.
local function merge(replies)
  local targets, by_path, replied = {}, {}, {}
  for _, reply in ipairs(replies) do
    replied[reply.node] = true
    for _, found in ipairs(reply.value) do
      local target = by_path[found.path]
      if not target then
        target = { path = found.path }
        by_path[found.path] = target
        targets[#targets + 1] = target
      end
      add_found(target, found)
    end
  end

  local children = {}
  for _, target in ipairs(targets) do
    if target.unit or target.local_supervisors then target.nodes = replied end
    if target.unit and not target.child then target.child = shared_view.absent_child(target.unit, replied) end
    if target.child and target.pid then children[tostring(target.pid)] = true end
  end

  local distinct = {}
  for _, target in ipairs(targets) do
    local is_other_process = target.pid and not children[tostring(target.pid)]
    if target.child or target.inner or is_other_process then distinct[#distinct + 1] = target end
  end
  return distinct
end

local PAGE = 1000

--- Calls visit(child) for each child in order. Stops and returns true as soon as `visit` returns true.
---@param sup dozor.Pid
---@param visit fun(child: dozor.ChildRecord): boolean?
---@return boolean
function M.each_child(sup, visit)
  local after = 0
  repeat
    local children = supervisor.children(sup, { after = after, limit = PAGE })
    for _, child in ipairs(children) do
      if visit(child) then return true end
    end
    after = after + #children
  until #children < PAGE
  return false
end

--- Returns what `describe(child)` returns for each child, in order. The pages are read from the last to the
--- first, so a child that leaves meanwhile cannot make another one slip between two pages.
---@param sup dozor.Pid
---@param describe fun(child: dozor.ChildRecord): any
---@return any[]
function M.select_children(sup, describe)
  local pages, is_seen, all = {}, {}, {}
  for number = math.ceil(supervisor.stats(sup).child_count / PAGE), 1, -1 do
    pages[number] = {}
    for _, child in ipairs(supervisor.children(sup, { after = (number - 1) * PAGE, limit = PAGE })) do
      local item = not is_seen[child.id] and describe(child)
      if item then table.insert(pages[number], item) end
      is_seen[child.id] = true
    end
  end

  for _, page in ipairs(pages) do
    util.append(all, page)
  end
  return all
end

local PROMPT_MS = 400

--- True if the process is a supervisor. The check has a short timeout, because a stuck process never replies.
---@param pid dozor.Pid
---@return boolean?
local function is_supervisor(pid) return (nodes.try(supervisor.is_running, pid, PROMPT_MS)) end

--- Runs the query "find", and returns the replies and the silent nodes. A node that has had no time for all
--- its supervisors is asked again, so only a responding node gets the long timeout. Raises if that fails.
local function search(word, id)
  local replies, silent = nodes.query("find", { word = word, id = id })
  for _, reply in ipairs(replies) do
    if reply.value.is_partial then
      local args = { word = word, id = id, limit_ms = math.huge }
      reply.value = nodes.query_one("find", args, reply.node, nodes.FULL_SEARCH_MS)
    end
  end
  return replies, silent
end

--- Resolves a path such as "meters/inner/c-17" one level at a time. If the supervisor or child at some level
--- is not found, returns nil and a list of the nodes that have not replied and might be running it.
local function descend(path)
  local first, rest = path:match "^([^/]+)/(.+)$"
  if not first then return end
  local second, below = rest:match "^([^/]+)/?(.*)$"
  if not second then return end

  -- The first two levels are resolved together, because they may name a unit, which can be on any node.
  local sup, target
  local replies, silent = search(id_in(first), id_in(second))
  for _, found in ipairs(merge(replies)) do
    if found.inner and found.path == first and not found.local_supervisors then sup = found.inner end
    if found.unit and found.path == first .. "/" .. second then target = found end
  end
  if target then
    sup, rest = target.pid, below ~= "" and below or nil
  end

  while sup and rest do
    local id
    id, rest = rest:match "^([^/]+)/?(.*)$"
    if not id then return end
    if rest == "" then rest = nil end
    local ok, child = pcall(core_request.call, sup, core_request.CHILD, id_in(id), nodes.LIMIT_MS)
    if not ok and child.code == "timeout" then return nil, { { node = process.node_of(sup) } } end
    if not ok or not child then return end
    child = M.plain(child)
    target = { path = path, sup = sup, child = child, pid = child.pid }
    if rest then sup = child.pid end
  end

  if not target then return nil, silent end
  if rest and target.unit then return end
  if target.pid and is_supervisor(target.pid) then target.inner = target.pid end
  return target
end

--- Returns the targets that run, or last ran, on `node`. Returns all targets if there are none on that node.
local function prefer(targets, node)
  local there = {}
  for _, target in ipairs(targets) do
    local id = target.child and target.child.node
    if not id then id = process.node_of(target.pid or target.sup or target.inner) end
    if id == node or text.short(id) == node then there[#there + 1] = target end
  end
  return #there > 0 and there or targets
end

--- Returns the target, or nil and the nodes that did not reply. Raises a usage error if `word` is ambiguous.
---@param word string
---@param node? string if several targets match, prefer the one on this node
---@return dozor.inspect.Target?
---@return { node: string }[] silent
function M.maybe(word, node)
  local target, silent_on_path = descend(word)
  if target then return target, {} end

  local replies, silent = search(word)
  if #silent == 0 then silent = silent_on_path or silent end
  local targets = merge(replies)
  if node and #targets > 1 then targets = prefer(targets, node) end
  if #targets <= 1 then return targets[1], silent end

  for _, one in ipairs(targets) do
    if (one.inner or one.unit) and one.path == word then return one, silent end -- a root's path is exact
  end

  local lines = {}
  for i, one in ipairs(targets) do
    lines[i] = "\n  " .. text.name(one.path)
  end
  local choices = table.concat(util.first(lines, 10))
  return serve.refuse("%d processes are named '%s'; choose one:%s", #targets, word, text.lines(choices))
end

--- Returns every target that `word` may refer to, whereas `maybe` chooses one.
---@param word string
---@return dozor.inspect.Target[]
---@return { node: string, why: string }[] silent the nodes that did not reply
function M.all(word)
  local targets = { (descend(word)) }
  local replies, silent = search(word)
  for _, target in ipairs(merge(replies)) do
    if not targets[1] or target.path ~= targets[1].path then table.insert(targets, target) end
  end
  return targets, silent
end

--- Returns a hint to append to a "not found" message, or "". The word may begin with a misspelt supervisor,
--- or contain an id whose slashes need escaping.
---@param word string
---@return string
function M.hint(word)
  local root, id = word:match "^([^/]+)/(.+)$"
  if not id or not id:find "/" then return shared_specs.hint(root or word) end
  return ("; if '%s' is one id, write %s"):format(id, text.quoted(child_path(root, id)))
end

--- Like `hint`, for a word that may also be the path of a nested child. It suggests an escaped id only if
--- there is a child with that id.
local function checked_hint(word)
  local root, id = word:match "^([^/]+)/([^/]*/.*)$"
  if not id then return M.hint(word) end

  local child = (descend(child_path(root, id)) or {}).child
  if not child or child.status == "absent" then return shared_specs.hint(root) end
  return M.hint(word)
end

--- Raises a usage error if `word` was not found because a supervisor above it is not running.
local function refuse_ended(word)
  local above = word:match "^(.+)/[^/]+$"
  local unit = above and M.maybe(above)
  if unit and unit.unit and not unit.pid then
    local form = "%s is not running because %s is not running; see dozor why %s%s"
    serve.refuse(form, word, above, text.quoted(above), checked_hint(word))
  end

  for _, reply in ipairs((nodes.query("departed", { word = word, limit = 0 }))) do
    local ended, withdrawn = reply.value.ended, reply.value.withdrawn
    if ended and not M.maybe(ended.path) then
      local form = "%s is not running: supervisor `%s` %s; try dozor %s %s"
      local verb = ended.gave_up and "gave up" or "has exited"
      serve.refuse(form, word, ended.path, verb, ended.again and "start" or "why", text.quoted(ended.path))
    elseif withdrawn and not M.maybe(withdrawn) then
      local form = "%s is not running: the shared supervisor `%s` has stopped, and no node has kept "
        .. "its spec; to start it again, restart its nodes, or call supervisor.start_shared on each"
      serve.refuse(form, word, withdrawn)
    end
  end
end

--- Returns a child's last events, oldest first. A unit's events are collected from all nodes.
---@param target dozor.inspect.Target
---@param sup_id string the id of the child's supervisor
---@param limit integer
function M.past(target, sup_id, limit)
  local args = { supervisor = sup_id, child = target.child.id, path = target.path, limit = limit }
  local replies = nodes.query("past", args, target.nodes or process.node_of(target.sup))
  local events = nodes.concat_replies(replies)
  if #replies > 1 then table.sort(events, timeline.by_time) end
  return events
end

--- Like `maybe`, but raises a usage error if there is no such target.
---@param word string
---@param node? string
---@return dozor.inspect.Target
function M.one(word, node)
  local target, silent = M.maybe(word, node)
  if target then return target end

  if #silent == 0 then refuse_ended(word) end -- do not wait for a silent node a second time
  for _, member in ipairs(cluster.nodes()) do
    if word == member.id or word == member.name then serve.refuse("%s is a node; see dozor nodes", word) end
  end

  local silent_nodes = {}
  for i, one in ipairs(silent) do
    silent_nodes[i] = one.node
  end
  local form = "there is no child, supervisor or process '%s'%s; see dozor tree%s"
  if #silent == 0 then return serve.refuse(form, word, "", checked_hint(word)) end
  return serve.refuse(form, word, "; no reply from " .. table.concat(silent_nodes, ", "), M.hint(word))
end

---@class dozor.inspect.Lineage facts about a process and its ancestors in the supervision tree
---@field is_temporary? boolean the process or one of its ancestors is a temporary child
---For each node, the nearest child on that node, searching upwards from the process itself.
---@field nodes table<string, dozor.Pid>

--- Returns a function that finds a process's lineage, and remembers it. That function waits, and raises
--- `timeout` if a supervisor does not respond.
---@param timeout_ms number for each request
---@return fun(pid: dozor.Pid): dozor.inspect.Lineage
function M.lineage_finder(timeout_ms)
  local function unless_gone(ok, result)
    if not ok and result.code == "timeout" then error(result, 0) end
    return ok and result or nil
  end

  local known = {}
  local function lineage_of(pid)
    if known[pid] then return known[pid] end

    local info = unless_gone(pcall(core_request.info, pid, timeout_ms))
    local parent = info and info.supervisor
    local above = parent and lineage_of(parent) or { nodes = {} }
    local child = parent
      and unless_gone(pcall(core_request.call, parent, core_request.CHILD, pid, timeout_ms))

    known[pid] = child
        and {
          is_temporary = above.is_temporary or child.spec.restart == "temporary",
          nodes = util.merge(util.merge({}, above.nodes), { [child.node_id] = pid }),
        }
      or above
    return known[pid]
  end

  return lineage_of
end

return M
