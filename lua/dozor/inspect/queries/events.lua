--- events.lua - the queries about the events that this node retains.

local core = require "dozor.core"
local child_path = require("dozor.runtime.path").join
local common = require "dozor.inspect.queries.common"
local ended_roots = require "dozor.routing.ended_roots"
local last_id = require("dozor.runtime.path").last
local parent_of = require("dozor.runtime.path").parent_of
local shared_specs = require "dozor.routing.shared_specs"
local supervisor_queries = require "dozor.inspect.queries.supervisors"
local timeline = require "dozor.control.timeline"
local util = require "dozor.runtime.util"

local M = {}

local IS_ORDERLY = require("dozor.inspect.crashes").IS_ORDERLY

--- Returns this node's retained events, oldest first.
---@param args { since: number, types?: string[], limit?: integer }
---@return dozor.Event[]
function M.history(args)
  local events = common.history(args.types, args.since)
  table.sort(events, timeline.by_time)
  return util.last(events, args.limit or #events)
end

--- Ranks the children by their restarts in the last hour. Only retained events are counted.
---@param args { limit: integer }
---@return { count: integer, list: { path: string, score: integer, reason: any }[], silent: integer }
function M.restarts(args)
  local events, list = common.history({ "child_restarted" }, core.wall_ms() - 3600000), {}
  for i, group in ipairs(util.group_by(events, function(event) return event.path end)) do
    local last = group[#group]
    list[i] = { path = last.path, score = #group, reason = timeline.planned_cause(last) or last.reason }
  end

  list = util.top(list, "score", args.limit)
  return { count = #list, list = list, silent = 0 }
end

--- Returns the last restart of each of a supervisor's children, newest first. The crash of a child that is
--- not restarted counts too, and has `is_gone`.
---@param args { supervisor: string, path: string, limit: integer } see `past`; the path is the supervisor's
---@return { path: string, id: string, at: number, reason: any, is_gone: true? }[]
function M.last_restarts(args)
  local events, seen, list = common.history { "child_restarted", "child_stopped" }, {}, {}
  for i = #events, 1, -1 do
    local event = events[i]
    local is_gone = event.type == "child_stopped" or nil
    local is_own = event.supervisor_id == args.supervisor or parent_of(event.path) == args.path
    local is_wanted = is_own and not (is_gone and IS_ORDERLY[event.reason])
    if is_wanted and not seen[event.path] and #list < args.limit then
      seen[event.path] = true
      local entry = { path = event.path, id = event.child_id, at = event.timestamp }
      entry.reason = timeline.planned_cause(event) or event.reason
      entry.is_gone = is_gone
      table.insert(list, entry)
    end
  end
  return list
end

local PAST_TYPES = { "child_restarted", "child_migrated", "child_stopped", "child_pending" }

--- Returns the last `limit` events of a child whose supervisor or share runs on this node.
--- A nested supervisor gets a new id at each start, so only the path finds the events from before that.
---@param args { supervisor: string, child: string, path: string, limit: integer }
---@return dozor.Event[]
function M.past(args)
  local sup, child = args.supervisor, args.child
  local function is_about_child(event)
    return event.child_id == child and (event.supervisor_id == sup or event.path == args.path)
  end

  local key = table.concat({ args.limit, child_path(sup, child), args.path }, " ")
  return common.cached(key, PAST_TYPES, is_about_child, function()
    local events = {}
    for _, event in ipairs(common.history(PAST_TYPES)) do
      if is_about_child(event) then events[#events + 1] = event end
    end
    return util.last(events, args.limit)
  end)
end

--- Searches the specs of the supervisors that have given up, or were killed or stopped, and returns the
--- children whose id or path is `word`. The events alone would miss a child that was stopped gracefully with
--- its supervisor, because such a child leaves no event.
---@return { path: string, ended: dozor.inspect.EndedRoot }[]
local function listed_in_missed_roots(word)
  local found = {}
  local function search(ended, parent, spec)
    for _, child in ipairs(spec and spec.children or {}) do
      local path = child_path(parent, child.id)
      if child.id == word or path == word then table.insert(found, { path = path, ended = ended }) end
      search(ended, path, child.supervisor)
    end
  end

  for _, ended in ipairs(supervisor_queries.missed_roots()) do
    local spec = ended_roots.spec_of(ended.path)
    search(ended, ended.path, spec and ended.parent and spec.child.supervisor or spec)
  end
  return found
end

--- Returns what this node remembers about `args.word`, the id or path of a child or supervisor that no longer
--- exists. The result has these fields:
---   - `ended` describes the exit of the supervisor at that path, or else of the nearest supervisor above it
---     that has exited.
---   - `events` has the events of the children that match `args.word`.
---   - `withdrawn` is the first component of the path, if that component names a shared supervisor that has
---     stopped on this node.
---   - `listed` has the matching children from the specs of supervisors that have exited.
---@param args { word: string, limit: integer }
---@return { events: dozor.Event[], ended: dozor.inspect.EndedRoot?, withdrawn: string?, listed: table[] }
function M.departed(args)
  local events, word = {}, args.word
  local root = word:match "^[^/]+" or word
  local ended, withdrawn =
    supervisor_queries.ended_above(word), shared_specs.is_withdrawn(last_id(root)) and root or nil

  for _, past in ipairs(common.history(PAST_TYPES)) do
    local is_below = past.supervisor_id == word or ended and ended.parent and parent_of(past.path) == word
    if past.child_id == word or past.path == word or is_below then events[#events + 1] = past end
  end

  if not ended and #events > 0 then ended = supervisor_queries.ended_above(events[#events].path) end

  local listed = listed_in_missed_roots(word)
  ended = ended or #events == 0 and listed[1] and listed[1].ended or nil
  return { events = util.last(events, args.limit), ended = ended, withdrawn = withdrawn, listed = listed }
end

--- Returns this node's crash events for the given processes.
---@param pids dozor.Pid[]
---@return dozor.Event[]
function M.crashes(pids)
  local wanted, found = util.set_of(pids), {}
  for _, event in ipairs(common.history { "process_crashed" }) do
    if wanted[event.pid] then found[#found + 1] = event end
  end
  return found
end

--- Returns this node's last crash events of the parts of a child, such as the handlers of a server's
--- connections. For a supervisor's path, the result covers all children below it.
---@param args { path: string, limit: integer }
---@return dozor.Event[]
function M.part_crashes(args)
  local prefix, found = args.path .. "/", {}
  for _, event in ipairs(common.history { "process_crashed" }) do
    local is_below = event.part_of:sub(1, #prefix) == prefix
    if is_below or event.part_of == args.path then found[#found + 1] = event end
  end
  return util.last(found, args.limit)
end

return M
