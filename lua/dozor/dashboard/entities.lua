--- entities.lua - the dashboard's queries about single children, and its searches. None of them wakes a
--- child. Clients have chosen the values, so those are sent as text, and cut.

local core = require "dozor.core"
local conditions = require "dozor.commands.conditions"
local crashes = require "dozor.inspect.crashes"
local dashboard_commands = require "dozor.dashboard.commands"
local find = require "dozor.inspect.find"
local member_crashes = require "dozor.inspect.member_crashes"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local redactor = require "dozor.dashboard.redactor"
local saved_history = require "dozor.commands.history"
local serve = require "dozor.control.serve"
local show = require("dozor.runtime.printer").show
local state_where = require "dozor.commands.state_where"
local store = require "dozor.store.client"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"
local inspect_values = require "dozor.inspect.values"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

local LAST_SEQ = require("dozor.store.common.operations").LAST_SEQ
local PAGE = 25 -- rows of a list or of a history
local STEPS = 200 -- of a workflow's timeline
local EVENTS = 200 -- of each node, in which a search looks for children that are gone
local TEXT_BYTES, ROW_BYTES = 4000, 400 -- of one string or value, and of a state in a list
local RECORDS_MS = 500 -- for the records of the workflows in a list of children
local INFO_MS = 1000 -- the timeout of process.info, which does not reply during a long turn
local LIST_MS = 30000 -- without an index, a page may need a scan of all records

--- Returns a copy in which no string is longer than TEXT_BYTES.
local function with_short_strings(value)
  if type(value) == "string" and #value > TEXT_BYTES then return text.cut(value, TEXT_BYTES) .. "..." end
  if type(value) ~= "table" then return value end

  local copy = setmetatable({}, getmetatable(value) == core.json_list and core.json_list or nil)
  for key, item in pairs(value) do
    copy[key] = with_short_strings(item)
  end
  return copy
end

--- Wraps a query so that it returns the text of an error, which the page shows in place of the result.
local function or_text(query)
  return function(params)
    local ok, result = pcall(query, params)
    return ok and result or { text = text.line(text.reason(result), TEXT_BYTES) }
  end
end

-- ---------------------------------------------------------------------------------------------- one child --

local function add_crash(owner, crash)
  crash.reason = text.line(text.reason(crash.reason), 200)
  owner.last_crash = crashes.latest(owner.last_crash, crash)
end

--- Sets `last_crash` in each of `owners`, from the path with the same index; see `crashes.of_paths`. An owner
--- whose `pool` is the pid of a pool also gets the count `member_crashes`.
---@param owners table[]
---@param of_paths string[]
---@param only? table<string, boolean> the nodes to ask
function M.add_last_crashes(owners, of_paths, only)
  for _, reply in ipairs((nodes.query("last_crashes", of_paths, only, true))) do
    for i, crash in pairs(reply.value) do
      add_crash(owners[i], crash)
    end
  end

  local pools, indexes = {}, {}
  for i, owner in ipairs(owners) do
    if owner.pool then
      pools[#pools + 1], indexes[#indexes + 1] = owner.pool, i
    end
  end
  for n, found in pairs(member_crashes.of(pools, only)) do
    local i = indexes[n]
    owners[i].member_crashes = found.count
    add_crash(owners[i], { path = of_paths[i], at = found.at, reason = found.reason })
  end
end

--- Reads the record of each child in `children`. If the child is a workflow that has failed or is stuck, sets
--- `child.workflow` to "failed" or "stuck", whatever the status of the child's process.
---@param supervisor? string the path of their supervisor; without it, each child has its own `path`
---@param children { id: string?, path: string? }[]
function M.add_workflow_troubles(supervisor, children)
  local function read(child)
    return workflow_records.read(supervisor and paths.join(supervisor, child.id) or child.path)
  end
  for i, workflow in pairs(store.is_open() and nodes.try_all(children, read, RECORDS_MS) or {}) do
    if workflow.status == "failed" then children[i].workflow = "failed" end
    if workflow_records.is_stuck(workflow) then children[i].workflow = "stuck" end
  end
end

--- Returns the saved state of a target of `dozor why`, with the node whose store has it, or nil.
local function saved_of(found)
  local node = found.child and found.child.node
  if found.placement then node = process.node_of(found.sup) end
  local reply = node and nodes.query("saved_state", found.path, node, true)[1]
  return reply and reply.value and util.merge(reply.value, { node = node })
end

--- Truncates the lists in a result of `dozor why`, and drops the alarms, which come with the saved state.
local function shorten_lists(found)
  local workflow = found.workflow
  if found.placement then found.placement.alarms = nil end
  if found.queue then found.queue.messages = util.first(found.queue.messages, PAGE) end

  if not workflow then return end
  if #workflow.steps > STEPS then workflow.history = "partial" end
  workflow.steps = util.last(workflow.steps, STEPS)
  workflow.signals = util.last(workflow.signals, STEPS)
  workflow.taken_signals = util.last(workflow.taken_signals, STEPS)
end

---@param params { of: string? }
function M.why(params)
  if not params.of then return end

  local reply = dashboard_commands.read("why", { params.of }, { json = true })
  local found = reply.values[1]
  if not found then return { text = reply.text } end

  shorten_lists(found)
  if found.child then M.add_last_crashes({ found.child }, { found.path }) end
  local info = found.pid and nodes.try(process.info, found.pid, INFO_MS)
  found = with_short_strings(found)
  return { found = found, info = info, saved = saved_of(found), text = reply.text }
end

--- Returns a page of a child's history, newest first. `node` is that of the child's saved state.
---@param params { of: string?, node: string?, after: string? }
local function history(params)
  local args = { path = params.of or "", descending = true, limit = PAGE }
  args.after = params.after and tonumber(params.after)
  if params.after and not util.is_integer(args.after, 0, LAST_SEQ) then
    serve.refuse "after must be the seq of a row"
  end

  local replies, silent = nodes.query("history_page", args, params.node or core.node(), true)
  if not replies[1] then serve.refuse("the node %s", silent[1] and silent[1].why or "has left") end

  local page = replies[1].value
  if not (page.rows[1] or page.after or args.after) then
    page.note = saved_history.NO_HISTORY:format(args.path)
  end

  for i, row in ipairs(page.rows) do
    page.rows[i] = with_short_strings(saved_history.describe(row))
  end
  return page
end
M.history = or_text(history)

--- Returns the body of a durable message.
---@param params { of: string?, id: string? }
function M.message(params)
  local reply = dashboard_commands.read("queue", { "show", params.of or "", params.id }, { json = true })
  if not reply.values[1] then return { text = reply.text } end

  local body, is_truncated = inspect_values.text(reply.values[1].body, TEXT_BYTES)
  return { body = body, is_truncated = is_truncated }
end

-- ----------------------------------------------------------------------------------------------- searches --

--- Describes the supervisor that has given up at or above `path`, if `ended` is one.
local function gave_up_of(ended, path)
  local is_above = ended and (path .. "/"):sub(1, #ended.path + 1) == ended.path .. "/"
  if not (is_above and ended.gave_up) then return nil end

  local cause = type(ended.reason) == "table" and ended.reason.cause or ended.reason
  return { path = ended.path, at = ended.at, reason = text.line(text.cause(cause), 200) }
end

--- Finds the children and supervisors named `word` that no longer exist, but that some node still remembers.
--- Returns them as search results, keyed by path.
local function departed(word)
  local found = {}
  local function add(path, ended)
    found[path] = found[path] or { path = path, status = "gone" }
    found[path].gave_up = found[path].gave_up or gave_up_of(ended, path)
  end

  for _, reply in ipairs((nodes.query("departed", { word = word, limit = EVENTS }, nil, true))) do
    local ended = reply.value.ended
    if ended and (ended.path == word or paths.last(ended.path) == word) then add(ended.path, ended) end

    for _, child in ipairs(reply.value.listed or {}) do -- a node of 1.2 sends no such list
      add(child.path, child.ended)
    end
    for _, event in ipairs(reply.value.events) do
      if event.path == word or event.child_id == word then add(event.path, ended) end
    end
  end
  return found
end

--- Finds the children, supervisors and processes with an id, a path or a name, and then those that are gone.
---@param params { text: string? }
local function search(params)
  local word = params.text or ""
  local found, gone = {}, departed(word)
  local targets, silent = find.all(word)
  for _, target in ipairs(targets) do
    local child = target.child or { status = "running" }
    if child.status ~= "absent" then
      local entry = { path = target.path, status = child.status, restarts = child.restarts }
      entry.is_entity = target.unit ~= nil and target.unit.id ~= false
      entry.pool = child.pool
      table.insert(found, entry)
      gone[target.path] = nil
    end
  end

  util.append(found, util.sorted_values(gone, "path"))
  local page, of_paths, entities = util.first(found, PAGE), {}, {}
  for i, entry in ipairs(page) do
    of_paths[i] = entry.path
    if entry.is_entity then table.insert(entities, entry) end
  end
  M.add_last_crashes(page, of_paths)
  M.add_workflow_troubles(nil, entities)
  return { found = page, silent = silent }
end
M.search = or_text(search)

--- Refuses a condition that could reveal a redacted value through repeated searches. Any string may contain a
--- redacted value, such as the password in a URL. A binary search with < or > would reveal such a string, so
--- strings can be compared only for equality.
local function refuse_secrets(field, operator, value)
  local within
  for name in field:gmatch "[^.]+" do
    if redactor.hides(name, within) then
      serve.refuse("%s is redacted, so the dashboard does not search it", field)
    end
    if name == "headers" or name == "query" then within = name end
  end

  if type(value) == "string" and operator ~= "=" then
    local form = "%s: the value is not a number, and the dashboard compares text only with =; "
      .. "dozor state ls has no such limit"
    serve.refuse(form, field)
  end
end

--- Parses the text of a search box, which may be blank. Returns the conditions in that text, and the same
--- conditions written as values of the command-line option --where.
---@param line? string
local function conditions_of(line)
  if not (line or ""):find "%S" then return {}, {} end

  local where, texts = conditions.of_search(line)
  for _, condition in ipairs(where) do
    refuse_secrets(unpack(condition))
  end
  return where, texts
end

--- Converts `params` to options of `dozor workflows`. With those options, the command selects the same
--- workflows as the function `list` below. Raises a usage error for a condition that `list` refuses.
---@param params { status: string?, where: string?, bound: string? } `bound` is a further condition
---@return table<string, any>
function M.filters_of(params)
  local options = { where = select(2, conditions_of(params.where)) } ---@type table<string, any>
  util.append(options.where, (select(2, conditions_of(params.bound))))

  local status = params.status
  if status == "failed" or status == "stuck" then
    options[status] = true
  elseif status then
    table.insert(options.where, "workflow.status=" .. status)
  elseif not options.where[1] then
    options.all = true
  end
  return options
end

local function describe_row(supervisor, row, has_workflows)
  local entry = { id = row.id, path = paths.join(supervisor, row.id) }
  local workflow = has_workflows and type(row.state) == "table" and row.state.workflow
  if type(workflow) == "table" then
    row.state.workflow = nil
    entry.status = workflow_records.is_stuck(workflow) and "stuck" or workflow.status
    entry.step = workflow.step and text.line(workflow.step, ROW_BYTES)
    entry.error = workflow.error and workflow_records.cause_of(workflow)
    entry.began_at = workflow.began_at
    entry.ended_at = workflow.ended_at
  end

  entry.state = text.line(inspect_values.text(row.state, ROW_BYTES), ROW_BYTES)
  return entry
end

--- Formats conditions with every string in quotes, so that the page can show how a search was parsed.
local function reading_of(where)
  local texts = {}
  for i, condition in ipairs(where) do
    texts[i] = ("%s %s %s"):format(condition[1], condition[2], show(condition[3], ""))
  end
  return texts[1] and table.concat(texts, " and ")
end

--- Returns a page of the saved children of a supervisor that match `where`. With `workflows`, each row also
--- has its workflow's progress. `status` is the status of a workflow, or "stuck".
---@param params { of: string?, where: string?, workflows: string?, status: string?, after: string? }
local function list(params)
  local supervisor, where = params.of or "", conditions_of(params.where)
  local reading = reading_of(where)
  if params.status then util.append(where, workflow_records.conditions_of(params.status)) end

  if not store.may_exist() then return { rows = {}, reading = reading } end
  local options = { where = where, limit = PAGE, after = params.after, timeout_ms = LIST_MS }
  local rows, after = state_where.read_page(paths.unescape(supervisor), options)
  for i, row in ipairs(rows) do
    rows[i] = describe_row(supervisor, row, params.workflows ~= nil)
  end
  return { rows = rows, after = after, reading = reading }
end
M.list = or_text(list)

return M
