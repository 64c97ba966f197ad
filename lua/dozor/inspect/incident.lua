--- incident.lua - the queries of `dozor why --test`, which collect what one node knows about a failure. Their
--- results contain credentials.

local core = require "dozor.core"
local client = require "dozor.store.client"
local saved_state = require "dozor.store.saved_state"
local shared_specs = require "dozor.routing.shared_specs"
local journals = require "dozor.workflow.journal"
local messages = require "dozor.inspect.messages"
local paths = require "dozor.runtime.path"
local request = require "dozor.runtime.request"
local shared_view = require "dozor.inspect.shared_view"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

--- The event that core/vm/hooks/report.c stores with a child's crash report.
---@class dozor.inspect.CrashedTurn
---@field timestamp number Unix ms
---@field behavior? string
---@field reason string
---How the message has come; a "request" is a dozor.durable.IdentifiedRequest. Nil if there was no message.
---@field kind? "start"|"call"|"request"|"cast"|"send"|"enqueue"|"alarm"
---@field bytes integer the size of the message
---@field message? string packed; nil if it is too large
---@field value? string|false the record's value before the turn, if that is known

---@class dozor.inspect.StoredWork
---@field value string|false
---@field alarms string|false
---@field args string|false
---@field rows? string the packed rows of a workflow's current run, if none is missing
---@field message? { body: string, is_json: boolean, cause: string? } the first failing durable message

---@class dozor.inspect.ChildSpec
---@field behavior? string
---@field args? string packed
---@field is_listed? boolean `args` are all of the child's arguments; otherwise its id follows them

local function last_crash(path)
  local last
  for _, event in ipairs(request.call(core.events(), request.HISTORY, { types = { "crashed_turn" } })) do
    if event.path == path then last = event end
  end
  return last
end

--- Returns the templates of this node's shared supervisors, by name, except one that does not apply to the
--- child at `path` because its supervisor lists it.
local function list_specs(path)
  local specs, parent, id = {}, unpack(paths.split(path))
  for name in pairs(shared_view.registrations()) do
    local spec = shared_specs.get(name)
    if spec and spec.template and not (name == parent and spec.children[id]) then
      specs[name] = { behavior = spec.template.behavior, args = shared_specs.template_args(name) }
    end
  end
  return specs
end

--- Returns what this node has in its memory.
---@param path string
---@return { crash: dozor.inspect.CrashedTurn?, specs: table<string, dozor.inspect.ChildSpec> }
function M.remembered(path) return { crash = last_crash(path), specs = list_specs(path) } end

local function failing_message(path)
  local first = messages.backlog(path, 2).messages[1]
  if not (first and first.status == "failing") then return nil end
  local body, is_json = messages.body(first)
  return body and { body = body, is_json = is_json, cause = first.cause }
end

local function rows_of(path, value)
  local is_valid, saved = pcall(saved_state.decode, value)
  local workflow = is_valid and workflow_records.workflow_of(saved.fields)
  local run = workflow and workflow.dozor_run
  local rows = run and journals.read_rows(path, run, {})
  return rows and core.pack(rows) or nil
end

--- Returns what this node's store has, or nil if it has nothing.
---@param path string
---@return dozor.inspect.StoredWork?
function M.stored(path)
  if not client.may_exist() then return nil end
  local record, err = client.try("read", path)
  if err then error(err, 0) end
  local message = failing_message(path)
  record = record or { value = false, alarms = false, args = false }
  if not (record.value or record.alarms or message) then return nil end
  local work = { value = record.value, alarms = record.alarms, args = record.args, message = message }
  if shared_specs.is_mark(work.args) then work.args = false end
  work.rows = record.value and rows_of(path, record.value) or nil
  return work
end

return M
