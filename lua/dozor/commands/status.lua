--- status.lua - `dozor status`: lists the cluster's problems (health/checks.lua) on one screen, worst first.
--- `dozor dismiss` removes a root supervisor that has ended from that list.

local core = require "dozor.core"
local messages = require "dozor.inspect.messages"
local nodes = require "dozor.control.nodes"
local refuse = require("dozor.control.serve").refuse
local reports = require "dozor.health.report"
local shared_view = require "dozor.inspect.shared_view"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local LINES = 15
local EXIT_CODES = { healthy = 0, degraded = 1, down = 2 }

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
  local count = tonumber(value)
  if util.is_integer(count, 1, 4096) then return count end
  return refuse("--expect-nodes must be an integer from 1 to 4096, not '%s'", value)
end

---@param client dozor.control.Client
function M.status(client)
  local expected = expected_by(client)
  local replies, silent = nodes.query("summary", { reader = messages.reader() }, client.options.node)
  for _, reply in ipairs(replies) do
    reply.value.expect_nodes = expected or reply.value.expect_nodes
  end
  local report = reports.build(replies, silent, client.options.silent)
  if client.options.json then
    client.json(report)
  else
    print_report(client.out, report)
  end
  return EXIT_CODES[report.state]
end

---@param client dozor.control.Client
function M.dismiss(client)
  local path, is_found = client.words[1], false
  local replies, silent = nodes.query("dismiss_root", path, client.options.node)
  for _, reply in ipairs(replies) do
    if reply.value then client.out("%s  dismissed on %s\n", text.name(path), text.short(reply.node)) end
    is_found = is_found or reply.value
  end
  if is_found then client.audit("dismiss", path) end
  nodes.print_silent(client.err, silent)
  if not is_found then
    refuse("%s is not a root supervisor that has given up or was stopped; see dozor status", path)
  end
  return silent[1] and 1 or 0
end

return M
