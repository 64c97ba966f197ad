--- failures.lua - tracks the unit starts that keep failing on this node, for the log and for operators. The
--- affected child has no process, so no supervisor would report it.
---
--- A start may succeed later on another node, so `report` checks each entry against the store.

local core = require "dozor.core"
local store = require "dozor.store.client"
local errors = require "dozor.runtime.errors"
local log = require "dozor.log"
local root_of = require("dozor.runtime.path").root_of
local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

local MAX_ENTRIES = 1000
--- For this long after an entry's last failure, `is_resolved` is true only if the child is running or
--- stopped.
local START_KEPT_MS = 300000
local REFUSAL_KEPT_MS = 10000 -- an overload is over when nothing has been refused for this long
local MAX_LOG_LINES, LOG_WINDOW_MS = 20, 5000

---@class dozor.coordinator.Failure
---@field path string the child's path
---@field count integer the number of consecutive failures
---@field cause? any the cause of the last failure, if it is known
---@field since number when this node saw the first failure, in milliseconds since 1970
---@field last_at number when this node saw the last failure, on the clock of `core.now`
---@field nodes string[] see `nodes_of`
---The record's fencing token at the first `report` after the last failure. If the token changes, the record
---has been claimed again.
---@field token? integer

local entries = {} ---@type table<string, dozor.coordinator.Failure>
local entry_count = 0

local function remove(path)
  if not entries[path] then return end
  entries[path] = nil
  entry_count = entry_count - 1
end

local function move_to_end(nodes, node)
  for i = #nodes, 1, -1 do
    if nodes[i] == node then table.remove(nodes, i) end
  end
  table.insert(nodes, node)
end

--- Updates or creates the entry for a failure, and returns it. No more than MAX_ENTRIES entries are stored.
local function note(path, cause)
  local entry = entries[path] or { path = path, count = 0, since = core.wall_ms(), nodes = {} }
  if not entries[path] and entry_count < MAX_ENTRIES then
    entries[path] = entry
    entry_count = entry_count + 1
  end

  entry.cause = cause or entry.cause
  if type(cause) == "table" and cause.node_id then move_to_end(entry.nodes, cause.node_id) end
  entry.last_at = core.now()
  entry.token = nil
  return entry
end

local log_lines, log_window_began = 0, -math.huge

local function log_start(path, cause)
  if core.now() - log_window_began >= LOG_WINDOW_MS then
    log_lines = 0
    log_window_began = core.now()
  end
  log_lines = log_lines + 1

  local lacks_node = type(cause) == "table"
    and (cause.code == "no_available_node" or cause.code == "overloaded")
  if log_lines <= MAX_LOG_LINES and lacks_node then
    local text = errors.reason_text(cause.cause or cause)
    log.warn("child is waiting for a node to run on", { child = path, cause = text })
  elseif log_lines <= MAX_LOG_LINES then
    log.error("a child failed to start", { child = path, cause = errors.reason_text(cause) })
  elseif log_lines == MAX_LOG_LINES + 1 then
    log.error "more children failed to start; further failures are not logged for 5 s (see dozor status)"
  end
end

--- Records that a unit has failed to start. Only the first of consecutive failures is logged.
---@param path string
---@param cause any
function M.note_start(path, cause)
  local entry = note(path, cause)
  entry.count = entry.count + 1
  if entry.count == 1 then log_start(path, cause) end
end

--- Records that a unit is running, or no longer has to be started.
---@param path string
function M.clear_start(path) remove(path) end

--- Forgets the failures of a supervisor that this node has stopped.
---@param root string its path
function M.clear_supervisor(root)
  for path in pairs(entries) do
    if root_of(path) == root then remove(path) end
  end
end

--- Returns the last failed start of a unit, unless the unit has started since.
---@param path string
---@return dozor.coordinator.Failure?
function M.start_of(path) return entries[path] end

--- Returns the nodes on which the unit's `init` has failed, or nil if there are none. The node of the most
--- recent failure comes last.
---@param path string
---@return string[]?
function M.nodes_of(path)
  local entry = entries[path]
  return entry and entry.nodes[1] and entry.nodes
end

--- Whether the entry can be removed. Returns false while the store is unavailable.
---
--- A failure is over as soon as the child is running or stopped. After START_KEPT_MS, it is also over in two
--- more cases. If the record has been claimed again, that later start has either succeeded, or has its own
--- entry on some node. If the child has no record, a client may have used a wrong id, so the entry expires
--- unless the start will be tried again.
local function is_resolved(entry, is_running, will_retry)
  local seen = store.try("look_up", entry.path)
  if not seen then return false end
  if seen.desired_state == "stopped" then return true end
  if seen.lease and is_running(entry.path) then return true end

  entry.token = entry.token or seen.token
  if core.now() - entry.last_at <= START_KEPT_MS then return false end
  local was_claimed_again, has_record = seen.token ~= entry.token, seen.token ~= 0
  return was_claimed_again or not (has_record or will_retry)
end

--- Whether the last failure was a refusal for lack of room, more than REFUSAL_KEPT_MS ago. An overload is no
--- fault of the child, so the entry can be removed even if the child has not started since.
local function is_past_overload(entry)
  local is_refusal = type(entry.cause) == "table" and entry.cause.code == "overloaded"
    or errors.unplaced_weight(entry.cause)
  return is_refusal and core.now() - entry.last_at > REFUSAL_KEPT_MS
end

--- Returns the starts that keep failing, sorted by path, and removes the entries that are resolved.
--- Waits for the store.
---@param is_running fun(path: string): boolean
---@param retries table<string, any> has the paths of the children whose start will be tried again
---@return dozor.coordinator.Failure[]
function M.report(is_running, retries)
  local keys, failing = util.sorted_keys(entries), {}
  tasks.each(keys, function(key)
    local entry = entries[key]
    if not entry then return end
    if is_past_overload(entry) and not retries[key] or is_resolved(entry, is_running, retries[key]) then
      remove(key)
    end
  end)

  for _, key in ipairs(keys) do
    failing[#failing + 1] = entries[key]
  end
  return failing
end

return M
