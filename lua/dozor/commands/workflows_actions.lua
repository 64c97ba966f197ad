--- workflows_actions.lua - `dozor workflows retry | cancel | pause | resume | abort`. An action selects only
--- the workflows that it would change, so a command that was interrupted can simply be run again.

local core = require "dozor.core"
local address = require "dozor.routing.address"
local conditions = require "dozor.commands.conditions"
local definitions = require "dozor.workflow.definition"
local json = require "dozor.json"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local serve = require "dozor.control.serve"
local state_where = require "dozor.commands.state_where"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

local PAGE, AT_ONCE = 200, 20
local QUERY_MS = 10 * 60 * 1000 -- one page may need a scan of all records
local PROGRESS_MS = 2000
local LISTED = 20
local MAX_LOST_CALLS = 100 -- in a row; the cluster is then unlikely to answer the others
-- An error message is truncated to this many bytes when it is shown. When a workflow refuses an action, the
-- message may contain a step's name and a signal's name, of up to 100 bytes each, followed by advice for the
-- operator. The limit is large enough to show that advice.
local ERROR_BYTES = 400

local UNFINISHED, FAILED, STUCK = workflow_records.UNFINISHED, workflow_records.FAILED, workflow_records.STUCK

--- `where` selects the unfinished workflows that the action changes.
local ACTIONS = {
  retry = { message = "retry", done = "retried", where = { "workflow.failures", ">=", 1 } },
  cancel = { message = "cancel", done = "cancelled" },
  pause = {
    message = "pause",
    done = "paused",
    where = { "workflow.status", "in", { "running", "waiting" } },
  },
  resume = { message = "resume", done = "resumed", where = { "workflow.status", "=", "paused" } },
  abort = { message = { [definitions.INTERNAL] = "abort" }, done = "aborted" },
}

---@class dozor.commands.BulkRun one run of the command
---@field client dozor.control.Client
---@field action string
---@field supervisor string its path
---@field rate number workflows per second
---@field next_at number the earliest time of the next call, on the clock of `core.now`
---@field print_progress fun(template: string, ...: any)
---@field lost_calls integer in a row
---@field result dozor.commands.BulkResult

---@class dozor.commands.BulkResult
---@field ok? boolean set at the end
---@field matched integer
---@field changed integer
---@field examples string[] the first paths that have matched
---@field errors { text: string, count: integer, example: string }[] the last of LISTED counts all others too

---@param name? string
---@return boolean
function M.exists(name) return ACTIONS[name] ~= nil end

-- ---------------------------------------------------------------------------------------------- arguments --

local function rate_of(word)
  local rate = tonumber(word or math.huge)
  if rate and rate > 0 then return rate end
  return serve.refuse("--rate must be a number of workflows per second, greater than 0, not '%s'", word)
end

--- Returns the supervisor's path, and that of the one workflow if the command names one.
local function read_target(client)
  local action, word, id = unpack(client.words)
  if not word then serve.refuse("missing SUPERVISOR; usage: dozor workflows %s SUPERVISOR [ID]", action) end
  local supervisor, escaped_id = word:match "^([^/]*)/?(.*)$"
  if id and escaped_id ~= "" then serve.refuse("give either %s or SUPERVISOR ID, not both", word) end

  local known = workflow_records.supervisors_everywhere()
  if not known[supervisor] then
    local names = table.concat(util.sorted_keys(known), ", ")
    local advice = names ~= "" and "these have: " .. names or "nor has any other"
    serve.refuse("no shared supervisor '%s' has workflows; %s", supervisor, advice)
  end

  if id then return supervisor, paths.join(supervisor, id) end
  return supervisor, escaped_id ~= "" and word or nil
end

--- Returns the filters as the operator has typed them.
local function filter_words(options)
  local words = {}
  for _, name in ipairs { "failed", "stuck", "all" } do
    if options[name] then table.insert(words, "--" .. name) end
  end
  for _, condition in ipairs(options.where or {}) do
    table.insert(words, "--where " .. condition)
  end
  return words
end

local function check_filters(action, options, path)
  local filters = filter_words(options)
  if path and filters[1] then serve.refuse("%s cannot be combined with an ID", filters[1]) end
  if not path and not filters[1] then
    local choices = action == "retry" and "--failed, --stuck" or "--stuck"
    serve.refuse("choose the workflows to %s: give an ID, %s, --where CONDITION or --all", action, choices)
  end

  if options.all and filters[2] then serve.refuse "--all cannot be combined with another filter" end
  if options.failed and action ~= "retry" then
    serve.refuse "--failed is valid only with retry, because a failed workflow has ended"
  end
  if options.from and (action ~= "retry" or options.stuck or not (path or options.failed)) then
    serve.refuse "--from is valid only with retry, and needs an ID or --failed"
  end
  if options.signals and not options.from then serve.refuse "--signals is valid only with --from" end
  if options.signals and options.signals ~= "again" and options.signals ~= "drop" then
    serve.refuse "--signals must be again or drop"
  end
end

--- Returns the conditions of each query, because a query has no "or".
---@return dozor.Condition[][]
local function selections_of(action, client)
  local options, own, selections = client.options, conditions.of_option(client), {}
  if action == "retry" and (options.failed or not options.stuck) then
    table.insert(selections, util.append({ FAILED }, own))
  end

  if options.stuck or not options.failed then
    local where = { UNFINISHED, ACTIONS[action].where }
    if options.stuck then table.insert(where, STUCK) end
    table.insert(selections, util.append(where, own))
  end
  return selections
end

-- ------------------------------------------------------------------------------------------------- acting --

local function note_error(result, path, err)
  local words, entry = workflow_records.error_text(err, ERROR_BYTES), nil
  for _, other in ipairs(result.errors) do
    if other.text == words then entry = other end
  end

  if not entry and #result.errors == LISTED then
    entry = result.errors[LISTED]
    entry.text = "other errors"
  elseif not entry then
    entry = { text = words, count = 0, example = path }
    table.insert(result.errors, entry)
  end
  entry.count = entry.count + 1
end

---@param run dozor.commands.BulkRun
local function call_batch(run, batch)
  local from, signals = run.client.options.from, run.client.options.signals
  local message = from and { retry = { from = from, signals = signals } } or ACTIONS[run.action].message
  local function call(path) address.call_once("<@" .. path .. ">", message) end

  for i, outcome in ipairs(nodes.at_once(batch, call, "infinity")) do
    local is_lost = not outcome.ok and type(outcome.value) == "table" and outcome.value.code == "timeout"
    run.lost_calls = is_lost and run.lost_calls + 1 or 0
    if outcome.ok then
      run.result.changed = run.result.changed + 1
    else
      note_error(run.result, batch[i], outcome.value)
    end
  end
end

--- Applies the action to a list of workflows, at no more than `run.rate` per second, even after a delay.
---@param run dozor.commands.BulkRun
---@param list string[] paths
local function apply(run, list)
  local result = run.result
  result.matched = result.matched + #list
  util.append(result.examples, util.first(list, LISTED - #result.examples))
  if run.client.options["dry-run"] then return end

  local size = math.min(math.ceil(run.rate / 20), AT_ONCE)
  for from = 1, #list, size do
    if run.lost_calls >= MAX_LOST_CALLS then return end
    local batch = table.move(list, from, math.min(from + size - 1, #list), 1, {})

    if run.next_at > core.now() then process.sleep(math.max(run.next_at - core.now(), 0)) end
    run.next_at = core.now() + #batch * 1000 / run.rate
    call_batch(run, batch)

    if not run.client.options.json then
      run.print_progress("  %s %s so far\n", text.number(result.changed), ACTIONS[run.action].done)
    end
  end
end

--- Applies the action in pages of about a second's work, so that few workflows change after their selection.
---@param run dozor.commands.BulkRun
local function apply_to_selections(run, selections)
  local is_seen = {}
  for i, where in ipairs(selections) do
    local limit = run.client.options["dry-run"] and PAGE or math.min(math.ceil(run.rate), PAGE)
    local options = { where = where, limit = limit, timeout_ms = QUERY_MS }
    repeat
      local rows, cursor = state_where.read_page(paths.unescape(run.supervisor), options)
      local list = {}
      for _, row in ipairs(rows) do
        local is_repeat = is_seen[row.id] or run.action == "cancel" and row.state.workflow.cancellation
        if not is_repeat then table.insert(list, paths.join(run.supervisor, row.id)) end
        -- A workflow may also match the next query, and must not be changed twice.
        if selections[i + 1] then is_seen[row.id] = true end
      end

      apply(run, list)
      options.after = cursor
    until not cursor or run.lost_calls >= MAX_LOST_CALLS
  end
end

---@param run dozor.commands.BulkRun
local function print_result(run)
  local client, result = run.client, run.result
  local matched = text.plural(result.matched, "workflow")
  if result.matched == 0 then return client.out("no workflow to %s matches\n", run.action) end

  if client.options["dry-run"] then
    client.out("would %s %s\n", run.action, matched)
    for _, path in ipairs(result.examples) do
      client.out("  %s\n", path)
    end
    if result.matched > LISTED then client.out("  and %s more\n", text.number(result.matched - LISTED)) end
    return
  end

  if result.ok then return client.out("%s %s\n", ACTIONS[run.action].done, matched) end
  client.out("%s %s of %s\n", ACTIONS[run.action].done, text.number(result.changed), matched)
  for _, entry in ipairs(result.errors) do
    local others = entry.count > 1 and (" and %s more"):format(text.number(entry.count - 1)) or ""
    client.err("dozor: %s%s: %s\n", entry.example, others, entry.text)
  end
  if run.lost_calls >= MAX_LOST_CALLS then
    client.err("dozor: stopped after %d timeouts in a row; see dozor status\n", run.lost_calls)
  end
end

local function must_be_started(path)
  local workflow = workflow_records.read(path)
  if not (workflow and workflow.status) then serve.refuse("there is no workflow %s", path) end
end

---@param client dozor.control.Client
---@return integer exit_code
function M.run(client)
  local action, options = client.words[1], client.options
  local supervisor, path = read_target(client)
  check_filters(action, options, path)
  if path then must_be_started(path) end

  local selections = selections_of(action, client)
  local result = { matched = 0, changed = 0, examples = json.list {}, errors = json.list {} }
  local run = { client = client, action = action, supervisor = supervisor, result = result, lost_calls = 0 }
  run.rate = rate_of(options.rate)
  run.next_at = core.now()
  run.print_progress = serve.progress_printer(client, PROGRESS_MS)

  if not options["dry-run"] then
    local words = util.append(filter_words(options), { options.from and "--from " .. options.from })
    util.append(words, { options.signals and "--signals " .. options.signals })
    client.audit("workflows " .. action, path or supervisor, words[1] and table.concat(words, " "))
  end
  if path then
    apply(run, { path })
  else
    apply_to_selections(run, selections)
  end

  result.ok = result.errors[1] == nil
  if options.json then
    client.json(result)
  else
    print_result(run)
  end
  return result.ok and 0 or 1
end

return M
