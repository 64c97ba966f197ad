--- status.lua - `dozor status`: lists the cluster's problems (health/checks.lua) on one screen, worst first.
--- `dozor dismiss` removes a supervisor that has ended from that list, or lowers a problem to `info`.

local core = require "dozor.core"
local checks = require "dozor.health.checks"
local dismissals = require "dozor.inspect.dismissals"
local messages = require "dozor.inspect.messages"
local nodes = require "dozor.control.nodes"
local refuse = require("dozor.control.serve").refuse
local reports = require "dozor.health.report"
local shared_view = require "dozor.inspect.shared_view"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local LINES = 15
local EXIT_CODES = { healthy = 0, starting = 1, degraded = 1, down = 2 }
local IS_ABOUT_ENDED = util.set_of { "supervisor_failed", "supervisor_stopped", "children_down" }

local function headline(sum)
  local state = sum.state
  if sum.since then
    local elapsed = text.duration(core.wall_ms() - sum.since)
    state = ("%s since %s (%s)"):format(state, text.clock(sum.since), elapsed)
  end

  return ("%s  %d of %s up, %s of %s%s%s\n"):format(
    state,
    sum.up,
    text.plural(sum.nodes, "node"),
    text.number(sum.running),
    text.plural(sum.children, "child", "children"),
    sum.complete and " running" or " running (the count is incomplete)",
    sum.sleeping > 0 and ", " .. shared_view.sleeping_text(sum) or ""
  )
end

local function print_report(out, report)
  local rows = {}
  for i, problem in ipairs(util.first(report.problems, LINES)) do
    rows[i] = { "  " .. problem.severity, problem.code, problem.subject, problem.cause, problem.command }
  end
  out(headline(report) .. text.columns(rows))
  local more = #report.problems - LINES
  if more > 0 then out("  %s more; see dozor status --json\n", text.number(more)) end
end

--- Returns the value of --expect-nodes, or nil.
local function expected_by(client)
  local value = client.options["expect-nodes"]
  if not value then return nil end
  if client.options.node then
    refuse "--expect-nodes asks every node, so it cannot be combined with --node"
  end

  local count = tonumber(value)
  if util.is_integer(count, 1, 4096) then return count end
  return refuse("--expect-nodes must be an integer from 1 to 4096, not '%s'", value)
end

local function report_for(client)
  local expected = expected_by(client)
  local replies, silent = nodes.query("summary", { reader = messages.reader() }, client.options.node)
  for _, reply in ipairs(replies) do
    reply.value.expect_nodes = expected or reply.value.expect_nodes
    -- A script uses the option to wait for a node's return, so a node that has just left is missing.
    if expected then reply.value.membership.left = {} end
  end
  return (reports.build(replies, silent, client.options.silent, expected))
end

---@param client dozor.control.Client
function M.status(client)
  local report = report_for(client)
  -- The report's state becomes "starting" only here, in `dozor status`. Alerts and events do not use this
  -- state, because a normal start of the cluster should not trigger an alert or an event.
  if report.state == "healthy" and reports.is_starting(report) then report.state = "starting" end
  if client.options.json then
    client.json(report)
  else
    print_report(client.out, report)
  end
  return EXIT_CODES[report.state]
end

--- Dismisses an ended supervisor. Returns the silent nodes, or nil if no node reports the supervisor.
local function dismiss_ended(client, path)
  local replies, silent = nodes.query("dismiss_root", path, client.options.node)
  local is_found = false
  for _, reply in ipairs(replies) do
    if reply.value then client.out("%s  dismissed on %s\n", text.name(path), text.short(reply.node)) end
    is_found = is_found or reply.value
  end

  if not is_found then return nil end
  client.audit("dismiss", path)

  -- The record of a shared supervisor's child still shows that it has given up.
  for _, problem in ipairs(report_for(client).problems) do
    if problem.subject == path and IS_ABOUT_ENDED[problem.code] then
      nodes.query("dismiss_problems", { [dismissals.key(problem)] = core.wall_ms() })
    end
  end
  return silent
end

--- Dismisses a subject's problems that leave the nodes ready, on all nodes. The monitors copy the dismissal
--- to a node that does not reply now.
local function dismiss_problems(client, subject, code)
  local chosen, unready, others = {}, nil, {}
  for _, problem in ipairs(report_for(client).problems) do
    if checks.may_dismiss(problem.code) then
      table.insert(others, ("dozor dismiss %s %s"):format(text.quoted(problem.subject), problem.code))
    end
    if problem.subject == subject and problem.code == (code or problem.code) then
      if not checks.may_dismiss(problem.code) then
        unready = unready or problem
      else
        -- The problem may be dated by a node whose clock is ahead.
        chosen[dismissals.key(problem)] = math.max(core.wall_ms(), problem.since)
      end
    end
  end

  if not next(chosen) and unready then
    local form = "%s of %s cannot be dismissed, because it means that a node is not ready; see %s"
    refuse(form, unready.code, subject, unready.command)
  elseif not next(chosen) then
    local hint = others[1] and "for example: " .. table.concat(util.first(others, 3), "; ")
      or "see dozor status"
    refuse("%s is not the subject of a problem%s; %s", subject, code and " " .. code or "", hint)
  end

  client.audit("dismiss", subject)
  nodes.query("dismiss_problems", chosen)

  for _, key in ipairs(util.sorted_keys(chosen)) do
    client.out(
      "%s  %s dismissed; it is reported again if it clears and returns\n",
      text.name(subject),
      key:match "^%S+"
    )
  end
end

---@param client dozor.control.Client
function M.dismiss(client)
  local subject, code = unpack(client.words)
  local silent = (not code or IS_ABOUT_ENDED[code]) and dismiss_ended(client, subject)
  if silent then
    nodes.print_silent(client.err, silent)
    return silent[1] and 1 or 0
  end

  dismiss_problems(client, subject, code)
  return 0
end

return M
