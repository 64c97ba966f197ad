--- why_test.lua - `dozor why CHILD --test`: turns a child's failure into a test file and its JSON data. The
--- Lua code is made of constants and the name of the data file, so no text of a client can get into it.

local core = require "dozor.core"
local saved_state = require "dozor.store.saved_state"
local shared_specs = require "dozor.routing.shared_specs"
local find = require "dozor.inspect.find"
local json = require "dozor.json"
local message_body = require "dozor.store.common.message_body"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local redaction = require "dozor.runtime.redaction"
local request = require "dozor.runtime.request"
local rewind = require "dozor.workflow.rewind"
local saved_data = require "dozor.testing.saved"
local serve = require "dozor.control.serve"
local store = require "dozor.store.client"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

local READ_MS = 30000

local TEST = [[
-- Made by `dozor why --test`. The JSON file contains production data: review it before you commit it.
local dozor = require "dozor"
local test = require "dozor.test"

test("%s", function()
  local crash = test.read_json "%s"
  for _, spec in ipairs(crash.supervisors) do
    dozor.supervisor.start_shared(spec)
  end

  -- If the code calls something else before it fails, provide that here. Other entities start empty.
  -- test.restore(dozor.address("SUPERVISOR", "ID"), { state = {} })
  -- test.http(function(request) return { status = 200, json = {} } end)
  -- test.stub("MODULE", { NAME = function() end })

  local address = dozor.address(crash.supervisor, crash.id)
  test.restore(address, crash.saved)
  dozor.supervisor.ensure_child(crash.supervisor, crash.id, crash.args)
%send)
]]

local WAIT = "  dozor.sleep(60000) -- a crash fails the test\n"

--- The name and the last statements of the test, for each kind of failure.
local KINDS = {
  start = { "the child starts from its saved state", "" },
  call = {
    "the child handles the call that crashed it",
    "  pcall(dozor.call, address, crash.message, 60000) -- a crash fails the test; a refusal does not\n",
  },
  cast = { "the child handles the cast that crashed it", "  dozor.cast(address, crash.message)\n" .. WAIT },
  send = { "the child handles the send that crashed it", "  dozor.send(address, crash.message)\n" .. WAIT },
  enqueue = { "the child handles its durable message", "  dozor.enqueue(address, crash.message)\n" .. WAIT },
  alarm = { "the child handles its alarm", "  dozor.sleep(60000) -- the alarm is due at once\n" },
  workflow = {
    "the workflow gets past its failure",
    '  local workflow = dozor.ref(crash.supervisor, crash.id, "infinity"):await().workflow\n'
      .. "  test.equal(workflow.error, nil)\n",
  },
}

---@class dozor.commands.Failure
---@field kind string a key of KINDS
---@field cause string
---@field at number Unix ms
---@field value string|false the record's value that the test restores
---@field behavior? string
---@field message? any
---@field alarm? string the name of the alarm that the test fires

---@class dozor.commands.Case
---@field path string
---@field work dozor.inspect.StoredWork
---@field alarms table<string, dozor.durable.Alarm>
---@field crash? dozor.inspect.CrashedTurn the latest on any node
---@field specs table<string, dozor.inspect.ChildSpec>
---@field warnings string[]

local function warn(case, ...) table.insert(case.warnings, text.format(...)) end

local function fail(...) error(text.format(...), 0) end

-- --------------------------------------------------------------------------------------------- collecting --

local function read_store(path, node)
  local work = nodes.query_one("stored_work", path, node, READ_MS)
  return work or { value = false, alarms = false, args = false }
end

---@return dozor.commands.Case
local function collect(client, path, node)
  local case = { path = path, specs = {}, warnings = {} }
  local replies, silent = nodes.query("remembered_work", path)
  nodes.print_silent(client.err, silent)
  for _, reply in ipairs(replies) do
    local crash = reply.value.crash
    case.specs = util.merge(reply.value.specs, case.specs)
    if crash and crash.timestamp > (case.crash and case.crash.timestamp or 0) then
      case.crash = crash
      case.crash.node = reply.node
    end
  end
  node = node or case.crash and case.crash.node
  case.work = read_store(path, not store.shared() and node or core.node())
  case.alarms = case.work.alarms and core.unpack(case.work.alarms) or {}
  return case
end

-- ----------------------------------------------------------------------------------- choosing the failure --

local function present(case, kind, cause)
  return { kind = kind, cause = cause or "?", at = math.floor(core.wall_ms()), value = case.work.value }
end

local function failing_workflow(case)
  local workflow = case.work.value
    and workflow_records.workflow_of(saved_state.decode(case.work.value).fields)
  if not (workflow and (workflow.status == "failed" or workflow.failures)) then return nil end
  if not case.work.rows then fail("the history of %s lacks rows, so it cannot be replayed", case.path) end
  local failure = present(case, "workflow", workflow_records.cause_of(workflow))
  failure.at = math.floor(workflow.ended_at or failure.at)
  return failure
end

local function failing_message(case)
  local message = case.work.message
  if not message then return nil end
  local failure = present(case, "enqueue", message.cause)
  local is_valid, body = pcall(message_body.decode, message.body, message.is_json)
  if not is_valid then fail("the body of the failing message is damaged; see dozor queue show") end
  failure.message = body
  return failure
end

local function failing_alarm(case)
  for _, name in ipairs(util.sorted_keys(case.alarms)) do
    local cause = case.alarms[name].cause
    if cause then return util.merge(present(case, "alarm", cause), { alarm = name }) end
  end
end

local function state_digest(value) return value and core.digest(saved_state.decode(value).fields) end

local function message_of(crash)
  if not crash.kind then
    fail("the crash was not in the handler of a message: %s", text.line(crash.reason, 200))
  end
  if not crash.message then
    fail("the crashing message has %s, and a node keeps only those of up to 1 MiB", text.bytes(crash.bytes))
  end
  local is_plain, message = pcall(core.unpack, crash.message)
  if not is_plain then fail "the crashing message contains a function, which no file can hold" end
  if crash.kind == "request" then return message.message end
  return message
end

local function last_crash(case)
  local crash = case.crash
  if not crash then return nil end
  local failure = present(case, crash.kind == "request" and "call" or crash.kind, crash.reason)
  failure.at = crash.timestamp
  failure.behavior = crash.behavior
  if crash.kind == "start" then return failure end
  failure.message = message_of(crash)
  if crash.kind == "alarm" then
    local alarm = failure.message
    failure.alarm = alarm.name
    failure.message = nil
    case.alarms[alarm.name] = { message = alarm.message ~= nil and core.pack(alarm.message) or nil }
  end
  if crash.value ~= nil then failure.value = crash.value end
  if state_digest(failure.value) ~= state_digest(case.work.value) then
    warn(case, "the record has changed since the crash; the test has the state from before the crash")
  end
  return failure
end

--- Returns the failure of the child's last start, if any. Such a failure may have no crash event.
local function failing_start(case, target)
  local child = target and target.child
  local cause = child and child.status ~= "running" and child.last_failure
  return cause and present(case, "start", text.cause(cause)) or nil
end

-- ---------------------------------------------------------------------------------------- the test's data --

--- Returns a function that copies a value without its credentials, and the counts of what it has changed.
local function new_mask(behavior)
  local history = behavior and behavior.history
  local names = util.set_of(type(history) == "table" and history.redact or {})
  local counts = { redacted = 0, cut = 0, names = {} }
  return function(value, name)
    local copy, is_truncated = redaction.masked(name, value, names, counts.names)
    if is_truncated then counts.cut = counts.cut + 1 end
    if core.digest(copy) ~= core.digest(value) then counts.redacted = counts.redacted + 1 end
    return copy
  end,
    counts
end

local function mask_fields(owner, fields, mask, name)
  for _, field in ipairs(fields) do
    owner[field] = mask(owner[field], name)
  end
end

--- Adds the rewound workflow to the test's data, without digests that redacted arguments would not match.
local function add_workflow(saved, case, mask, counts)
  local workflow = assert(workflow_records.workflow_of(saved.state))
  local run, err = workflow.dozor_run, workflow.error
  if run.is_final then
    warn(case, "the workflow was aborted, or `history.redact` has removed fields of its history")
  end
  local history, replayed = rewind(workflow, core.unpack(case.work.rows, true), saved.wall_ms)
  if replayed then
    local form = "the test replays the failure of '%s', and runs only what follows; if the bug is in a child "
      .. "or an entity, make the test from that"
    warn(case, form, text.line(replayed, 100))
  end
  saved.history = history
  saved.alarms = { workflow = { at = saved.wall_ms } }
  saved.state.workflow = nil
  saved.state = mask(saved.state)
  saved.state.workflow = workflow
  for _, row in ipairs(saved.history) do
    mask_fields(row, { "value", "result" }, mask, row.name)
    mask_fields(row, { "input", "error", "last_error" }, mask)
  end
  if counts.redacted == 0 then return end
  local mismatched = type(err) == "table" and err.code == "history_mismatch" and err.step
  for _, step in ipairs(util.append({ run.step }, saved.history)) do
    if step.hash and step.name ~= mismatched then step.hash = false end
  end
end

--- Returns the test's alarms. All but the failing one are postponed, so that they do not fire.
local function alarms_of(case, failure, mask)
  local alarms = {}
  for name, alarm in pairs(case.alarms) do
    local at = name == failure.alarm and failure.at or math.max(alarm.at, failure.at + 120000)
    alarms[name] = { at = at, cron = alarm.cron, zone = alarm.zone }
    if alarm.message then alarms[name].message = mask(core.unpack(alarm.message)) end
  end
  return alarms
end

local function saved_of(case, failure, mask, counts)
  local saved = { wall_ms = failure.at, alarms = alarms_of(case, failure, mask) }
  if not failure.value then return saved end
  local record = saved_state.decode(failure.value)
  saved.version = record.version
  saved.state = record.fields
  saved.nil_fields = json.list {}
  for _, field in ipairs(type(record.fields) == "table" and record.known or {}) do
    if record.fields[field] == nil then table.insert(saved.nil_fields, field) end
  end
  if failure.kind == "workflow" then
    add_workflow(saved, case, mask, counts)
  else
    saved.state = mask(saved.state)
  end
  return saved
end

--- Returns the behaviour and the packed arguments of a child that is not an entity of a template.
local function own_spec(target)
  local is_listed = target and target.sup and target.child
  local child = is_listed and request.call(target.sup, request.CHILD, target.child.id, nodes.LIMIT_MS)
  local spec = child and child.spec
  if type(spec) ~= "table" or type(spec.behavior) ~= "string" then return {} end
  return { behavior = spec.behavior, args = core.pack(spec.args or {}), is_listed = spec.id ~= nil }
end

--- Returns the spec with which the test runs the child as an entity, under its supervisor's name.
local function spec_of(case, failure, target)
  local ids = paths.split(case.path)
  local template = #ids == 2 and case.specs[ids[1]]
  local spec = util.merge({}, template or own_spec(target))
  if not (template or spec.is_listed) then
    warn(case, "the child's own arguments are not known, so the test passes its id; see `crash.args`")
  end
  spec.behavior = failure.behavior
    or spec.behavior
    or failure.value and saved_state.decode(failure.value).behavior
  if not spec.behavior or spec.behavior == "function" or spec.behavior == "table" then
    fail("%s has no behaviour with a name, so a test cannot start it", case.path)
  end
  return spec, ids[#ids - 1], ids[#ids]
end

--- Lists the test's supervisors. Only the child's own keeps its arguments, which may contain credentials.
local function supervisors_of(case, own_name, mask)
  local list, incomplete = {}, {}
  for _, name in ipairs(util.sorted_keys(case.specs)) do
    local spec = case.specs[name]
    local template, args = { behavior = spec.behavior }, spec.args and core.unpack(spec.args)
    if name == own_name then
      template.args = mask(args)
    elseif args and next(args) then
      table.insert(incomplete, name)
    end
    if spec.behavior then table.insert(list, { name = name, child_template = template }) end
  end
  if incomplete[1] then
    local form = "the `args` of other supervisors were left out (%s); add those that the test needs"
    warn(case, form, text.line(table.concat(incomplete, ", "), 300))
  end
  return list
end

local function data_of(case, failure, target)
  local spec, supervisor, id = spec_of(case, failure, target)
  local behavior = shared_specs.behavior_of(spec)
  local mask, counts = new_mask(behavior)
  local data = { supervisor = supervisor, id = id, message = mask(failure.message) }
  data.saved = saved_of(case, failure, mask, counts)
  if spec.is_listed then data.args = json.list {} end
  if case.work.args and not spec.is_listed then data.args = mask(core.unpack(case.work.args)) end
  case.specs[supervisor] = spec
  data.supervisors = supervisors_of(case, supervisor, mask)
  if behavior and not behavior.durable then
    warn(case, "the behaviour saves no state, so the test starts from `init`")
  end
  if counts.redacted > 0 then
    local names = table.concat(util.first(util.sorted_keys(counts.names), 10), ", ")
    local form =
      "credentials were redacted (%s); if the test passes or fails differently, put in harmless ones"
    warn(case, form, names == "" and "inside strings" or text.line(names, 300))
  end
  if counts.cut > 0 then warn(case, "values that are nested more than 32 levels deep were left out") end
  return data
end

---@param client dozor.control.Client
function M.write_test(client)
  local word, file = client.words[1], tostring(client.options.file)
  local name = file:match "crash_%x+%.json$" or serve.refuse "--test needs a newer version of the command"
  local target = find.maybe(word, client.options.node)
  local path = target and target.path or word
  if not path:find "/" or target and target.inner then
    serve.refuse("--test needs a child, as in supervisor/child; %s is not one", word)
  end
  local case = collect(client, path, target and target.child and target.child.node)
  local failure = failing_start(case, target)
    or failing_workflow(case)
    or failing_message(case)
    or failing_alarm(case)
    or last_crash(case)
  if not failure then fail("%s has no failing work, and no running node remembers a crash of it", path) end
  local data = data_of(case, failure, target)
  client.audit("why --test", path)
  client.file(text.printable(saved_data.encode(data), true) .. "\n")
  client.out(TEST:format(KINDS[failure.kind][1], name, KINDS[failure.kind][2]))
  client.err("dozor: the test repeats this failure: %s\n", text.line(core.redact(failure.cause), 300))
  client.err("dozor: %s contains production data; review it, and keep it beside the test\n", file)
  for _, warning in ipairs(case.warnings) do
    client.err("dozor: warning: %s\n", warning)
  end
  return 0
end

return M
