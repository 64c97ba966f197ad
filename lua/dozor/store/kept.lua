--- kept.lua - children of supervisor.ensure_child: what is saved of them, so that they are there again after
--- a restart of the host. A record is found under the supervisor's path and the child's id. It has { order,
--- with, stopped }: `with` is what the child was started from, `stopped` is true while a person has stopped
--- it.
--- The process of this module watches the supervisors of its node: one that has started gets its children
--- back, and a child that has ended for good is taken off the list.

local core = require "dozor.core"
local events = require "dozor.events"
local log = require "dozor.log"
local process = require "dozor.process"
local records = require "dozor.store.client"
local request = require "dozor.runtime.request"

local M = {}

--- The codes of a question to a supervisor that has ended meanwhile.
M.GONE = { supervisor_not_found = true, noproc = true, call_failed = true }

-- ------------------------------------------------------------------------------------------------ records --

local ESCAPED = { ["/"] = "%2F", ["%"] = "%25" }

--- The path of a child: its supervisor's, and the id as the core writes it there.
---@param path string
---@param id string
---@return string
function M.path(path, id) return path .. "/" .. id:gsub("[/%%]", ESCAPED) end

--- The id of the child whose path this is; also from the last part alone.
---@param path string
---@return string
function M.id_in(path) return (path:match "[^/]*$":gsub("%%2F", "/"):gsub("%%25", "%%")) end

--- Has the root of this path a name? Only then is the path the same after a restart of the host.
---@param path string
---@return boolean
function M.is_named(path) return not path:find "^sup_%d+@" end

--- The fields of a child's record. Nothing for a damaged one, which is logged: it must not hinder other
--- children.
local function fields_of(key, value)
  local ok, record = pcall(core.unpack, value)
  if ok and type(record) == "table" and type(record[1]) == "number" and type(record[2]) == "table" then
    return unpack(record, 1, 3)
  end
  log.error("the record of a kept child is damaged; ensure_child writes a new one", { record = key })
end

--- Does an operation in the store that has a supervisor's records: that of its node, unless all nodes share
--- one store.
local function ask(node, name, key, owner, value)
  if node == core.node() or records.shared() then return records.ask(name, key, owner, value) end
  local answers, silent =
    require("dozor.operate.nodes").ask("record", { name, key, owner or false, value or false }, node)
  if answers[1] then return answers[1].value end
  error(
    core.make_error(
      "noconnection",
      ("the store of %s: the node %s"):format(node, silent[1] and silent[1].why or "is gone"),
      { node = node }
    ),
    0
  )
end

--- The same, but it does not wait for this node's store while that does not work: see records.try.
local function try(node, ...)
  if node == core.node() or records.shared() then return records.try(...) end
  return ask(node, ...)
end

local function question(sup, code, value)
  core.request(sup, code, value, "infinity")
  return core.result()
end

local last = 0

--- Later children have larger numbers, also when a clock is set back while the host runs.
local function next_order()
  last = math.max(last + 1, core.wall_ms() * 1000)
  return last
end

local MOST_SEEN = 10000
local seen, seen_count = {}, 0 -- processes whose child is known to have a record

local function see(pid)
  if seen_count == MOST_SEEN then
    seen, seen_count = {}, 0
  end
  seen[pid], seen_count = true, seen_count + 1
end

--- From now on the child is started with the host.
---@param node string the supervisor's, as all of these
---@param path string
---@param id string
---@param with any what it was started from
---@param pid dozor.Pid
---@param is_new boolean false: somebody else has started it, and may not have come to this yet
---@return table? trouble the store does not work
function M.keep(node, path, id, with, pid, is_new)
  if seen[pid] and not is_new then return end
  local _, trouble = try(
    node,
    is_new and "put" or "add",
    "child/" .. M.path(path, id),
    nil,
    core.pack({ next_order(), with, false }, "child")
  )
  if not trouble then see(pid) end
  return trouble
end

--- Reads the record of a child that its supervisor may not have got back yet.
---@return any? with
---@return boolean? stopped
---@return table? trouble the store does not work, so that is not known
function M.look_up(node, path, id)
  local key = "child/" .. M.path(path, id)
  local value, trouble = try(node, "get", key)
  if value then return select(2, fields_of(key, value)) end
  if not trouble then return end
  local ok, has_all = pcall(process.call, { name = "$kept", node = node }, path)
  if not (ok and has_all) then return nil, nil, trouble end
end

--- Is this a kept child that its supervisor has yet to get back?
---@return boolean
---@return table? trouble the store does not work, so that is not known
function M.is_coming(node, path, id)
  local ok, has_all = pcall(process.call, { name = "$kept", node = node }, path)
  if not ok or has_all then return false end
  local with, _, trouble = M.look_up(node, path, id)
  return with ~= nil, trouble
end

local held = {} -- keys of the children that a person has stopped

--- Changes nothing when the record says so already.
local function mark(key, value, stopped, how)
  local order, with, was_stopped = unpack(core.unpack(value))
  held[key] = stopped or nil
  if stopped ~= was_stopped then
    return (how or records.ask)("put", key, nil, core.pack { order, with, stopped })
  end
end

--- Records that the child was stopped, or started again. If another node's store has the record, the process
--- of this module there does it. A stop does not wait for a store that does not work: that process records it
--- later.
---@return table? trouble
function M.mark(sup, id, stopped)
  local ok, stats = pcall(question, sup, request.STATS)
  if not ok then return end
  local key, how = "child/" .. M.path(stats.path, id), stopped and records.try or records.ask
  local value, trouble = how("get", key)
  if value then trouble = select(2, mark(key, value, stopped, how)) end
  return trouble
end

--- Takes a terminated child off the list that starts with the host. The process of this module does it
--- instead when another node's store has the record, or the store does not work.
function M.drop(sup, id)
  local ok, stats = pcall(question, sup, request.STATS)
  if not ok then return end
  local key = "child/" .. M.path(stats.path, id)
  local value = records.try("get", key)
  local runs, again = pcall(question, sup, request.CHILD, id) -- ensure_child may have started it anew
  if value and not (runs and again and again.kept) then records.try("drop", key, nil, value) end
end

--- Deletes the records of the child and of its subtree.
function M.forget(node, path, id)
  path = M.path(path, id)
  ask(node, "drop", "child/" .. path)
  ask(node, "clear", "child/" .. path .. "/", "child/" .. path .. "0")
  ask(node, "clear", "state/" .. path .. "/", "state/" .. path .. "0") -- "0" follows "/"
end

-- ------------------------------------------------------------------------------------------------ restart --

--- The children kept below the path, in the order in which they were first started.
local function kept_below(path)
  local head, found = "child/" .. path .. "/", {}
  local after = head
  repeat
    local rows = records.ask("list", after, "child/" .. path .. "0")
    for i = 1, #rows, 2 do
      local id = rows[i]:sub(#head + 1)
      local order, with, stopped = fields_of(rows[i], rows[i + 1])
      if order and not id:find("/", 1, true) then
        held[rows[i]] = stopped or nil
        id = M.id_in(id)
        found[#found + 1] =
          { order = order, term = { ensure = id, with = with, restored = true, held = stopped or nil } }
      end
      after = rows[i]
    end
  until #rows == 0
  table.sort(found, function(a, b) return a.order < b.order end)
  return found
end

--- While children are started, others may forget some that are not there yet to be ended.
local function end_forgotten(sup, path, started)
  local kept = {}
  for _, child in ipairs(kept_below(path)) do
    kept[child.term.ensure] = true
  end
  for _, child in ipairs(started) do
    if not kept[child.term.ensure] then pcall(question, sup, request.TERMINATE_CHILD, child.term.ensure) end
  end
end

local restored = {} -- by path, the supervisors that have got all their children back

--- Starts the kept children. A child that cannot start is `stopped`, with its cause; the others start all the
--- same.
local function restore(sup)
  local ok, stats = pcall(question, sup, request.STATS)
  if not ok then return end
  local children = kept_below(stats.path)
  for _, child in ipairs(children) do
    local begun, err = pcall(question, sup, request.START_CHILD, child.term)
    if not begun and M.GONE[err.code] then return end
    if not begun then
      log.error(
        "a kept child does not start",
        { supervisor = stats.path, child = child.term.ensure, cause = tostring(err) }
      )
    end
  end
  if #children > 0 then end_forgotten(sup, stats.path, children) end
  if #children > 0 then
    log.info("kept children start again", { supervisor = stats.path, children = #children })
  end
  if core.alive_local(sup) then restored[stats.path] = sup end
end

-- ------------------------------------------------------------------------------------------------- events --

local function key_of(event) return "child/" .. event.path end

local handlers = {}

function handlers.supervisor_started(event) restore(event.pid) end

--- A child has ended, and nothing followed: a person has stopped it, or it is over. Should it have been
--- started anew meanwhile, its record is another one, and stays. The supervisor is asked by its pid: the next
--- one of its name may not have the child yet.
function handlers.child_stopped(event)
  local function runs() return question(event.kept_by, request.IS_SUPERVISOR) end
  local key = key_of(event)
  local value = runs() and records.ask("get", key)
  if not value then return end
  local child = question(event.kept_by, request.CHILD, event.child_id)
  if not runs() then return end -- it is stopping: its children come back with it
  if child and (child.held or child.pid) then
    mark(key, value, child.held or false)
  elseif not child or child.status == "stopped" and not child.last_failure then
    records.ask("drop", key, nil, value)
  end
end

function handlers.child_started(event)
  local key = key_of(event)
  local value = held[key] and records.ask("get", key)
  if value then mark(key, value, false) end
end

handlers.child_restarted = handlers.child_started

--- Children come back at the same time under different supervisors; their own events wait behind that.
local function handle(event)
  if event.type == "supervisor_stopped" then
    restored[event.path] = nil
    return
  end
  local starts = event.type == "child_started" or event.type == "child_restarted"
  if starts and next(held) == nil or not M.is_named(event.path) then return end
  if event.type == "child_stopped" and not event.kept_by then return end
  core.spawn_hidden(function()
    local ok, err = pcall(handlers[event.type], event)
    if not ok and not M.GONE[err.code] then -- the records stay as they are
      log.error("kept children", { event = event.type, cause = tostring(err) })
    end
  end)
  core.result()
end

--- The store works again: children that could not read their record need not wait for their next try.
function M.handle_cast()
  for _, sup in ipairs(question(core.system(), request.SUPERVISORS)) do
    pcall(question, sup, request.RETRY_PENDING)
  end
end

--- Has the supervisor of this path got all its children back?
function M.handle_call(path) return restored[path] ~= nil and core.alive_local(restored[path]) end

function M.init()
  events.on_event(
    handle,
    {
      types = {
        "supervisor_started",
        "supervisor_stopped",
        "child_stopped",
        "child_started",
        "child_restarted",
      },
    }
  )
  for _, sup in ipairs(question(core.system(), request.SUPERVISORS)) do
    local ok, stats = pcall(question, sup, request.STATS)
    if ok then handle { type = "supervisor_started", pid = sup, path = stats.path } end
  end
  return process.self()
end

return M
