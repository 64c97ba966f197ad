--- workflow_records.lua - finds the supervisors of workflows, and reads their records for operators. It never
--- writes, and wakes no workflow.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local errors = require "dozor.runtime.errors"
local store = require "dozor.store.client"
local durable_options = require "dozor.store.durable_options"
local saved_state = require "dozor.store.saved_state"
local shared_specs = require "dozor.routing.shared_specs"
local machine = require "dozor.workflow.machine"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local query_fields = require "dozor.routing.query_fields"
local records = require "dozor.inspect.records"
local shared_view = require "dozor.inspect.shared_view"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local PEEK_MS = 800
local CAUSE_BYTES = 200

M.STATUSES = query_fields.STATUSES
M.UNFINISHED = { "workflow.status", "in", { "running", "waiting", "paused" } }
M.FAILED = { "workflow.status", "=", "failed" }

--- An unfinished workflow is stuck from its second failure in a row, when its alarm counts as failing.
M.STUCK = { "workflow.failures", ">=", 2 }

---@class dozor.inspect.WorkflowRecord
---@field path string
---@field behavior string
---@field version number
---@field workflow dozor.workflow.Saved

--- Returns the field `workflow` of a workflow's state, or nil for any other state.
---@param state any
---@return dozor.workflow.Saved?
function M.workflow_of(state)
  local workflow = type(state) == "table" and state.workflow
  return type(workflow) == "table" and workflow.dozor_run and workflow or nil
end

--- Reads the field `workflow` of the record at a path. Returns nil unless that is a workflow's.
---@param path string
---@return dozor.workflow.Saved?
function M.read(path) return M.workflow_of((records.read(path) or {}).state) end

---@param workflow { status: string?, failures: integer? }
---@return boolean
function M.is_stuck(workflow)
  return machine.is_unfinished(workflow) and (workflow.failures or 0) >= M.STUCK[3]
end

--- Removes a workflow's work in progress from a state that an operator will see; `dozor why` explains it.
---@param state any
---@return any state
function M.without_run(state)
  local workflow = type(state) == "table" and state.workflow
  if type(workflow) == "table" then workflow.dozor_run = nil end
  return state
end

--- Returns the conditions that select the workflows with a status, or the stuck ones.
---@param group string a status, or "stuck"
---@return dozor.Condition[]
function M.conditions_of(group)
  if group == "stuck" then return { M.STUCK, M.UNFINISHED } end
  return { { "workflow.status", "=", group } }
end

local function run_query(operation, query)
  local where = {}
  for i, condition in ipairs(query.where) do
    local field, operator, value = unpack(condition)
    where[i] = { field = durable_options.parse_field("field", field), operator = operator }
    where[i].values = operator == "in" and value or { value }
  end

  query.where = where
  query.timeout_ms = math.max(math.ceil(query.timeout_ms), 1)
  return store.query(operation, query)
end

--- Returns a page of a supervisor's workflows, and the path after which the next page begins, if there is
--- one. Returns nil after the timeout.
---@param supervisor string its path
---@param where dozor.Condition[]
---@param options { limit: integer, timeout_ms: number, after: string? }
---@return dozor.inspect.WorkflowRecord[]?
---@return string? after
function M.page(supervisor, where, options)
  local query = util.merge({ supervisor = supervisor, where = where }, options)
  query.after = options.after and { key = options.after }
  local page, list = run_query("query", query), {}
  if not page then return nil end

  for _, row in ipairs(page.rows) do
    local saved = saved_state.decode(row.value)
    local workflow = M.workflow_of(saved.fields)
    if workflow then
      table.insert(
        list,
        { path = row.key, behavior = saved.behavior, version = saved.version, workflow = workflow }
      )
    end
  end
  return list, page.has_more and page.rows[#page.rows].key or nil
end

--- Returns nil after the timeout.
---@param supervisor string its path
---@param where dozor.Condition[]
---@param timeout_ms number
---@return integer?
function M.count(supervisor, where, timeout_ms)
  local result = run_query("count", { supervisor = supervisor, where = where, timeout_ms = timeout_ms })
  return result and result.count
end

--- Whether a shared supervisor runs workflows. Reads a record if this worker lacks a behaviour's code.
local function has_workflows(name)
  local spec, is_certain = shared_specs.get(name), true
  if not spec or spec.kind ~= "units" then return false end

  local children = { spec.template }
  for _, child in pairs(spec.children) do
    table.insert(children, child)
  end

  for _, child in ipairs(children) do
    local behavior = shared_specs.behavior_of(child)
    if behavior and behavior[behaviors.WORKFLOW] then return true end
    if not behavior and child.is_durable ~= false then is_certain = false end
  end
  if is_certain then return false end

  local page = M.page(paths.escape(name), {}, { limit = 1, timeout_ms = PEEK_MS })
  return page ~= nil and page[1] ~= nil
end

--- Returns the paths of the supervisors that this node has started, and whose entities include workflows.
---@return string[]
function M.supervisors()
  local list = {}
  for _, name in ipairs(util.sorted_keys(shared_view.registrations())) do
    if has_workflows(name) then table.insert(list, paths.escape(name)) end
  end
  return list
end

--- Returns the same for the whole cluster: for each path, a node that has started the supervisor.
---@return table<string, string> nodes
---@return { node: string, why: string }[] silent
function M.supervisors_everywhere()
  local replies, silent = nodes.query "workflow_supervisors"
  local found = {}
  for _, reply in ipairs(replies) do
    for _, path in ipairs(reply.value) do
      found[path] = found[path] or reply.node
    end
  end
  return found, silent
end

--- Returns why the process has exited whose failed call is `err` or one of its causes, or nil.
local function exit_reason_in(err)
  while type(err) == "table" and not (err.code == "call_failed" and err.reason ~= nil) do
    err = err.cause
  end
  return type(err) == "table" and errors.reason_text(err.reason) or nil
end

--- Formats an error as one line without credentials. Its text may come from a client or another system.
---@param err any
---@param most integer bytes
---@return string
function M.error_text(err, most)
  local words, reason = text.cause(err), exit_reason_in(err)
  if reason and not words:find(reason, 1, true) then words = words .. ": " .. reason end
  return text.line(core.redact(words), most)
end

--- Describes why a workflow has failed or is stuck, in words that are the same for all with that problem.
---@param workflow dozor.workflow.Saved
---@return string
function M.cause_of(workflow)
  local err, step = workflow.error, workflow.step
  local fields = type(err) == "table" and err or {}
  if fields.code == "history_mismatch" and fields.step then
    return ("history_mismatch at '%s'"):format(text.line(fields.step, 100))
  end

  local is_bug = workflow.dozor_run and workflow.dozor_run.bug -- a row of `dozor.query` has no run
  if is_bug or fields.code == "aborted" or not step then return M.error_text(err, CAUSE_BYTES) end

  if fields.code == "step_failed" and fields.cause ~= nil then
    err = fields.cause
    step = fields.step or step
  end
  return ("step %s: %s"):format(text.line(step, 100), M.error_text(err, CAUSE_BYTES))
end

return M
