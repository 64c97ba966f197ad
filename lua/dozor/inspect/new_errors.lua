--- new_errors.lua - finds the errors with which a reload's code has crashed, but the code before it has not.
--- No restart limit counts a request that crashes an entity or a handler, so only this comparison tells a bad
--- request from a bad release. It knows the crashes that the nodes' event histories still contain.

local core = require "dozor.core"
local common = require "dozor.inspect.queries.common"
local errors = require "dozor.runtime.errors"
local nodes = require "dozor.control.nodes"
local runtime_settings = require "dozor.runtime.settings"
local util = require "dozor.runtime.util"

local M = {}

local MAX_UNDONE = 100 -- how many undone reloads a node remembers
local QUERY_MS = 10000

---@class dozor.inspect.ErrorScope
---@field behaviors table<string, any> those whose code or spec the reload changes
---@field nodes string[] those that take part in it

--- Notes that the processes which start on this node from now on have a reload's code.
function M.note_take() runtime_settings.set("code_taken_at", core.wall_ms()) end

--- Notes that this node has returned to its old code. The crashes of the undone code then count for nothing,
--- so that it does not pass at the second attempt.
function M.note_undo()
  local period = { from = runtime_settings.get "code_taken_at", to = core.wall_ms() }
  runtime_settings.set(
    "undone_code",
    util.append({ period }, util.first(runtime_settings.get "undone_code" or {}, MAX_UNDONE))
  )
end

local function ran_undone_code(crash)
  for _, period in ipairs(runtime_settings.get "undone_code" or {}) do
    if crash.started_at >= period.from and crash.started_at <= period.to then return true end
  end
end

--- Returns the keys that identify a crash's error. One is its text, without its position and its numbers.
--- A message in `error` or `assert` may quote the request, so the line that raises it is another.
--- dozor's own messages contain ids, so the second key of an error with a code is that code and the line.
local function keys_of(crash)
  local keys = { crash.behavior .. " " .. crash.reason:gsub("^[^:]*:%d+: ", ""):gsub("%f[%w_]%d+", "") }
  local is_explicit = crash.source:find "%f[%w_]error[%s(]" or crash.source:find "%f[%w_]assert%(.*[\"']"
  local has_code = type(crash.code) == "string" and #crash.code > 0 and crash.code ~= "error"

  if is_explicit then
    keys[2] = crash.behavior .. " " .. crash.source
  elseif has_code and crash.source ~= "" then
    keys[2] = crash.behavior .. " " .. crash.code .. " " .. crash.source
  end
  return keys
end

--- The query "crashes_by_code". Returns the keys of the old code's errors, and the new code's crashes.
---@param behaviors table<string, any> the only ones to consider
---@return { old: string[], new: { keys: string[], subject: string, reason: any }[] }
function M.of_node(behaviors)
  local old, new, taken_at = {}, {}, runtime_settings.get "code_taken_at" or math.huge
  for _, crash in ipairs(common.history { "process_crashed" }) do
    local counts = behaviors[crash.behavior] and not errors.is_stale_pid(crash)
    if counts and crash.started_at >= taken_at then
      local subject = crash.child ~= "" and crash.child or crash.behavior
      table.insert(new, { keys = keys_of(crash), subject = subject, reason = crash.reason })
    elseif counts and not ran_undone_code(crash) then
      util.append(old, keys_of(crash))
    end
  end
  return { old = old, new = new }
end

--- Asks the nodes, and raises if one of these behaviours has crashed with a new error, or if a node does not
--- reply.
---@param scope dozor.inspect.ErrorScope
function M.check(scope)
  local replies = nodes.run_all(
    scope.nodes,
    function(node) return { value = nodes.query_one("crashes_by_code", scope.behaviors, node, QUERY_MS) } end
  )

  local is_old = util.set_of(nodes.concat_replies(replies, "old"))
  for _, crash in ipairs(nodes.concat_replies(replies, "new")) do
    if not (is_old[crash.keys[1]] or is_old[crash.keys[2]]) then
      local message = ("%s has crashed with a new error: %s"):format(crash.subject, crash.reason)
      error({ message = message, is_new_error = true }, 0)
    end
  end
end

return M
