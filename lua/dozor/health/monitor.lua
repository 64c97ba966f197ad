--- monitor.lua - the health of a node for its probes and scrapes, which wait neither for the store nor for
--- another node. The process "@health" gathers those facts in the background. Only the cluster's first node
--- queries all the others, which copy its facts.

local core = require "dozor.core"
local checks = require "dozor.health.checks"
local dismissals = require "dozor.inspect.dismissals"
local messages = require "dozor.inspect.messages"
local node_checks = require "dozor.health.node"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local summary_queries = require "dozor.inspect.queries.summary"
local reports = require "dozor.health.report"
local runtime_settings = require "dozor.runtime.settings"
local spawn = require "dozor.runtime.spawn"
local text = require "dozor.control.text"

local M = {}

local NAME = dismissals.MONITOR
local GATHER_MS = 4000 -- shorter than the life of an idle "@query" process
local STALE_MS = 30000
local UNUSED_MS = 600000 -- a monitor that a scrape has started exits this long after the last one
local REPLY_MS, READY_POLL_MS = 500, 100

---@class dozor.health.Gathered the results of `nodes.query "summary"`
---@field replies { node: string, value: table }[]
---@field silent table[]
---@field age_ms? number

--- Returns the problems that keep this node from serving.
---@return dozor.health.Problem[]
function M.unready_problems()
  local problems, facts = {}, summary_queries.readiness()
  node_checks.check_readiness(checks.adder(problems, core.node()), text.short(core.node()), facts)
  if not problems[1] and not facts.has_been_ready then runtime_settings.set("has_been_ready", true) end

  checks.sort(problems)
  for _, problem in ipairs(problems) do
    assert(checks.BY_CODE[problem.code].is_unready, "a readiness check must make its node unready")
  end
  return problems
end

--- Waits until /readyz would succeed.
function M.await_ready()
  while M.unready_problems()[1] do
    process.sleep(READY_POLL_MS)
  end
end

local function first_node()
  local first = core.node()
  for _, id in ipairs(nodes.responding()) do
    if id < first then first = id end
  end
  return first
end

---@return dozor.health.Gathered
local function gather()
  local first = first_node()
  if first ~= core.node() then
    local ok, copy = pcall(process.call, { name = NAME, node = first }, "facts", REPLY_MS)
    if ok and copy.replies[1] and copy.age_ms < 2 * GATHER_MS then return copy end
  end

  local replies, silent = nodes.query("summary", { reader = messages.reader(), is_polled = true }, nil, true)
  return { replies = replies, silent = silent }
end

--- Forgets the dismissals whose problems have gone or have begun again, and copies the others to the nodes
--- that lack them. If a fact is missing, a problem that is not in the report may still be there.
---@param gathered dozor.health.Gathered
local function review_dismissals(gathered)
  local report, is_same, kept = M.report(), {}, {}
  local facts_at = core.wall_ms() -- of the oldest facts
  for _, reply in ipairs(gathered.replies) do
    facts_at = math.min(facts_at, reply.value.membership.at)
  end

  local is_complete = report.complete and not gathered.silent[1]
  for _, problem in ipairs(report.problems) do
    local key = dismissals.key(problem)
    if problem.code == "node_left" then is_complete = false end -- it may return with its problems
    is_same[key] = is_same[key] ~= false and problem.is_dismissed == true
  end

  for key, seen_at in pairs(dismissals.of_node()) do
    if is_same[key] then
      kept[key] = math.max(facts_at, seen_at)
    elseif is_same[key] == nil and not (is_complete and facts_at > seen_at) then
      kept[key] = seen_at
    end
  end
  dismissals.replace(kept)

  for _, reply in ipairs(gathered.replies) do
    local lacking = {}
    for key, seen_at in pairs(kept) do
      lacking[key] = is_same[key] and not reply.value.dismissals[key] and seen_at or nil
    end
    if next(lacking) then nodes.query("dismiss_problems", lacking, reply.node) end
  end
end

--- The body of the process "@health".
---@param is_permanent boolean
function M.run(is_permanent)
  local gathered, gathered_at = { replies = {}, silent = {} }, core.now()

  local function keep_gathering()
    while true do
      gathered = gather()
      gathered_at = core.now()
      if next(dismissals.of_node()) then review_dismissals(gathered) end
      process.sleep(GATHER_MS)
    end
  end
  spawn.hidden(keep_gathering, nil, { link = true })

  while true do
    local call = process.receive(is_permanent and "infinity" or UNUSED_MS)
    if not call then return process.exit "shutdown" end
    gathered.age_ms = core.now() - gathered_at
    process.reply(call.from, gathered)
  end
end

--- Starts the monitor, unless it is running.
M.start = dismissals.start_monitor

local function read_gathered()
  M.start(false)
  local gathered = process.call(NAME, "facts", REPLY_MS)
  if gathered.age_ms < STALE_MS then return gathered end
  error("its facts are " .. text.duration(gathered.age_ms) .. " old", 0)
end

--- Returns the report on the cluster, and this node's facts. What this node knows by itself is current, and
--- the rest is a few seconds old.
---@param host? table the reply to STATS_HOST
---@return dozor.health.Report
---@return table facts
function M.report(host)
  local own, ok, gathered = summary_queries.local_summary(host), pcall(read_gathered)
  local replies, silent = { { node = core.node(), value = own } }, {}

  if not ok then
    own.local_failure = "cannot check the store and the other nodes: " .. text.reason(gathered)
  else
    for _, reply in ipairs(gathered.replies) do
      if reply.node == core.node() then
        summary_queries.copy_stored(own, reply.value)
      else
        table.insert(replies, reply)
      end
    end

    for _, node in ipairs(gathered.silent) do
      if node.node ~= core.node() then
        table.insert(silent, node)
      else
        own.read_failure = "cannot check the store: the node " .. node.why
      end
    end
  end

  return reports.build(replies, silent), own
end

return M
