--- server.lua - the back end of behaviors/dashboard.lua: returns the results of `dozor status`, `why`, `ps`
--- and other commands as data. Also starts the listeners for the host options `dashboard` and `metrics`.

local core = require "dozor.core"
local child_path = require("dozor.runtime.path").join
local dashboard_commands = require "dozor.dashboard.commands"
local contains_any = require("dozor.inspect.queries.log").contains_any
local crashes = require "dozor.inspect.crashes"
local entities = require "dozor.dashboard.entities"
local find = require "dozor.inspect.find"
local last_id = require("dozor.runtime.path").last
local membership = require "dozor.health.membership"
local messages = require "dozor.inspect.messages"
local logs = require "dozor.commands.logs"
local nodes = require "dozor.control.nodes"
local parent_of = require("dozor.runtime.path").parent_of
local process = require "dozor.process"
local recurrence = require "dozor.inspect.recurrence"
local redactor = require "dozor.dashboard.redactor"
local reports = require "dozor.health.report"
local shared_view = require "dozor.inspect.shared_view"
local supervisor = require "dozor.supervisor"
local text = require "dozor.control.text"
local timeline = require "dozor.control.timeline"
local util = require "dozor.runtime.util"
local dashboard_work = require "dozor.dashboard.work"

local M = {}

local FOLD = 20 -- a supervisor with more children is sent without them; the page loads them on demand
local TROUBLED = 5 -- how many of its restarted children, and of its troubled subtrees, are sent anyway
local ROWS = 500 -- the maximum number of events or log lines in a reply
local WORK_FAILING = require("dozor.health.checks").BY_CODE.work_failing.code
local HOUR_MS, DAY_MS = 3600000, 86400000
local IDLE_MS = 60000 -- the server pings a WebSocket that has been silent for this long

-- ---------------------------------------------------------------------------------------------------- now --

--- Returns a description of each node, with the lost nodes last.
local function describe_nodes(replies, silent)
  local list, by_id = {}, {}

  local function add(id, entry)
    if by_id[id] then return end
    entry.id = id
    entry.name = text.short(id)
    entry.children = 0
    list[#list + 1] = entry
    by_id[id] = entry
  end

  local why = {}
  for _, node in ipairs(silent) do
    why[node.node] = node.why
  end
  local values = {}
  for _, reply in ipairs(replies) do
    values[reply.node] = reply.value
  end

  for _, record in ipairs(require("dozor.cluster").nodes()) do
    local value = values[record.id] or {}
    add(record.id, {
      status = why[record.id] and "silent" or record.status,
      why = why[record.id],
      attributes = record.attributes,
      processes = value.processes,
      load = value.load,
      capacity = value.capacity,
      memory_bytes = value.memory_bytes,
      uptime_ms = value.uptime_ms,
      workers_lost = value.workers_lost,
      lease = value.shared and value.shared.lease and value.shared.lease.state,
    })
  end

  for _, lost in ipairs(membership.losses(replies)) do
    local entry = { status = "lost", since = lost.at, reason = timeline.loss(lost.reason), more = lost.more }
    entry.moved = lost.moved
    entry.moved_ms = lost.moved_ms
    add(lost.node, entry)
  end

  for _, reply in ipairs(replies) do
    for id, count in pairs(reply.value.by_node) do
      if by_id[id] then by_id[id].children = by_id[id].children + count end
    end
  end
  return list
end

--- Lists all supervisors by path. Each entry names some children that are not running, with the cause.
local function describe_supervisors(replies, entries)
  local list, notable = shared_view.merge_trees(replies, FOLD), {}
  for _, entry in ipairs(entries) do
    notable[entry.path] = entry
  end

  for _, tree in ipairs(list) do
    local entry = notable[tree.path] or {}
    tree.left = entry.left
    tree.most = entry.most
    tree.within_ms = entry.within_ms
    tree.pid = tree.pid or table.concat(tree.local_supervisors, " ")

    tree.unhealthy = {}
    for _, state in ipairs { "pending", "restarting", "stopped" } do
      if entry[state] then
        for _, child in ipairs(entry[state].children or {}) do
          local cause = child.failure or child.exit
          tree.unhealthy[#tree.unhealthy + 1] = {
            id = child.id,
            status = state,
            is_stopped_manually = child.is_stopped_manually,
            retry_in_ms = child.retry_in_ms,
            cause = cause ~= nil and text.line(text.reason(cause), 200) or nil,
          }
        end
      end
    end

    if tree.count > #tree.children then tree.children = {} end
  end

  table.sort(list, function(a, b) return a.path < b.path end)
  return list
end

--- Lists the root supervisors that have no tree to show, because they are stopped, pending or have given up.
local function inactive_roots(trees, summaries)
  local by_path = {}
  for _, root in ipairs(nodes.concat_replies(summaries, "missed_roots")) do
    if not parent_of(root.path) then by_path[root.path] = { path = root.path, status = "missing" } end
  end
  for _, all in ipairs(shared_view.merge(summaries)) do
    by_path[all.path] = { path = all.path, status = all.is_stopped and "stopped" or "missing" }
  end

  for _, tree in ipairs(trees) do
    by_path[tree.path] = nil
  end
  return util.sorted_values(by_path, "path")
end

--- Sets `restarted` in each supervisor to the children that have recently restarted most often.
local function add_restarted(trees, summaries)
  local by_parent = {}
  for _, series in ipairs(recurrence.merge(nodes.concat_replies(summaries, "restarts"))) do
    local parent, child = parent_of(series.subject) or "", { id = last_id(series.subject) }
    child.restarts = series.count
    by_parent[parent] = util.append(by_parent[parent] or {}, { child })
  end

  for _, tree in ipairs(trees) do
    tree.restarted = util.first(by_parent[tree.path] or {}, TROUBLED)
  end
end

--- Leaves out the subtrees of large supervisors, except the selected one and a few that are in trouble.
---@param trees table[] sorted by path, so that a parent precedes its subtrees
---@param selected? string a path
local function without_calm_subtrees(trees, problems, selected)
  local is_wanted, wanted_below = {}, {}

  local function want(path)
    local parent = path and not is_wanted[path] and parent_of(path)
    if not parent then return end
    wanted_below[parent] = (wanted_below[parent] or 0) + 1
    is_wanted[path] = wanted_below[parent] <= TROUBLED
    want(parent)
  end

  want(selected)
  for _, problem in ipairs(problems) do
    want(problem.path)
  end
  for _, tree in ipairs(trees) do
    if tree.restarted[1] or tree.by_status.restarting or tree.by_status.pending then want(tree.path) end
  end

  local kept, is_folded, is_left_out = {}, {}, {}
  for _, tree in ipairs(trees) do
    local parent = parent_of(tree.path)
    is_folded[tree.path] = tree.count > FOLD
    is_left_out[tree.path] = is_left_out[parent] or is_folded[parent] and not is_wanted[tree.path]
    if not is_left_out[tree.path] then table.insert(kept, tree) end
  end
  return kept
end

--- Sets `last_crash` in each supervisor, for any of its children, and in each child that it lists.
---@param only? table<string, boolean> the nodes to ask
local function add_crashes(trees, only)
  local paths, owners = {}, {}
  for _, tree in ipairs(trees) do
    paths[#paths + 1], owners[#owners + 1] = tree.path .. "/", tree
    local shown = tree.children[1] and tree.children or tree.restarted
    for _, child in ipairs(shown or {}) do
      paths[#paths + 1], owners[#owners + 1] = child_path(tree.path, child.id), child
    end
  end
  entities.add_last_crashes(owners, paths, only)
end

--- Sets `children` in each problem `work_failing` to the paths of the children that have failed last on each
--- node, so that the page can mark them.
local function add_failing_children(problems, summaries)
  local by_parent = {}
  for _, work in ipairs(nodes.concat_replies(summaries, "recent_work")) do
    if work.path and work.failed > 0 then
      by_parent[work.path] = util.append(by_parent[work.path] or {}, { work.child })
    end
  end

  for _, problem in ipairs(problems) do
    if problem.code == WORK_FAILING then problem.children = by_parent[problem.path] end
  end
end

--- Marks the listed children of each supervisor that has failed or stuck workflows.
local function add_workflow_troubles(sum)
  local has_troubles = {}
  for _, entry in ipairs(sum.work) do
    has_troubles[entry.path] = entry.workflows and entry.workflows.failed + entry.workflows.stuck > 0
  end

  for _, tree in ipairs(sum.supervisors) do
    if has_troubles[tree.path] then entities.add_workflow_troubles(tree.path, tree.children) end
  end
end

--- Returns the state of the whole cluster, as this node sees it.
---@param period? string "day" for the restarts and moves of a day, instead of an hour
---@param selected? string the path of a subtree to include, even if its supervisor is large
function M.now(period, selected)
  local args = { fold = FOLD, reader = messages.reader(), is_polled = true }
  args.period_ms = period == "day" and DAY_MS or HOUR_MS
  local replies, silent = nodes.query("board", args, nil, true)

  local summaries, has_replied = {}, {}
  for i, reply in ipairs(replies) do
    summaries[i] = { node = reply.node, value = reply.value.summary }
    has_replied[reply.node] = true
  end

  local sum, notable = reports.build(summaries, silent)
  sum.node = core.node()
  sum.time = core.wall_ms()
  sum.nodes_known = sum.nodes
  sum.nodes = describe_nodes(summaries, silent)

  local trees, figures = describe_supervisors(replies, notable), dashboard_work.figures(summaries)
  add_restarted(trees, summaries)
  sum.inactive_roots = inactive_roots(trees, summaries)
  sum.supervisors = without_calm_subtrees(trees, sum.problems, selected)
  for _, tree in ipairs(sum.supervisors) do
    tree.work = figures[tree.path] or { finished = 0, failed = 0 }
  end

  add_crashes(sum.supervisors, has_replied)
  add_failing_children(sum.problems, summaries)
  sum.counts = nodes.concat_replies(replies, "counts")
  sum.work = dashboard_work.describe(sum, replies, summaries)
  add_workflow_troubles(sum)
  return sum
end

-- ------------------------------------------------------------------------------------------------ queries --

local function count_of(value, default, most)
  return math.max(1, math.min(most, math.floor(tonumber(value) or default)))
end

--- Each query gets the URL's parameters, and { server, is_read_only }. behaviors/dashboard.lua lists those
--- that the read-only key may run.
local queries = {}

function queries.now(params, session)
  return util.merge(M.now(params.period, params.selected), { is_read_only = session.is_read_only })
end

--- Returns one page of children. `of` is a supervisor's pid, or the pids of several shares.
local function page_of(of, after, limit, state)
  if not of:find "> <" then
    return supervisor.children(of, { after = after, limit = limit, status = state })
  end

  local page = {}
  for sup in of:gmatch "<.->" do
    local stats = supervisor.stats(sup)
    local children = supervisor.children(sup, { after = after, limit = limit - #page, status = state })
    util.append(page, children)

    -- The shares are paged as one list, so the offset in the next share excludes the children of this one.
    local count = stats.child_count
    if state then count = stats.children_by_status[state] or 0 end
    after = math.max(0, after - count)
  end
  return page
end

--- Returns one page of a supervisor's children, or nil if the supervisor has exited. Their crashes are
--- found by `params.path`, which is the supervisor's. With `params.workflows`, their records are read too.
function queries.children(params)
  local list = {}
  local from = count_of(params.from, 1, 2 ^ 40)
  local ok, found = pcall(page_of, params.of, from - 1, count_of(params.limit, 100, 1000), params.status)
  if not ok then return end

  for i, child in ipairs(found) do
    list[i] = {
      id = child.id,
      status = child.status,
      node = child.node_id,
      restarts = child.restart_count,
      started_at = child.started_at,
      behavior = type(child.spec) == "table" and child.spec.behavior or nil,
      pool = find.pool_of(child),
    }
  end

  add_crashes { { path = params.path or "", children = list } }
  if params.workflows then entities.add_workflow_troubles(params.path or "", list) end
  return { from = from, children = list }
end

--- Whether the event only reports that a child has exited normally. The page counts those, and lists none.
function M.is_normal_exit(event)
  if event.type == "child_stopped" then return crashes.IS_ORDERLY[event.reason] end
  return event.type == "child_restarted" and event.reason == "normal"
end

--- Returns the most recent events of the last 24 hours.
function queries.events()
  local since, events = core.wall_ms() - DAY_MS, {}
  for _, event in ipairs(logs.collect((nodes.query("history", { since = since })))) do
    if not M.is_normal_exit(event) then events[#events + 1] = event end
  end
  return { rows = util.last(timeline.rows(events), ROWS), since = since }
end

--- Returns the probe results of all nodes as one list. The nodes keep probing until the server's process
--- exits or, if there is none, until this node stops.
function queries.pulse(params, session)
  local slots = {}
  for _, reply in ipairs((nodes.query("pulse", session.server or core.system(), nil, true))) do
    for _, slot in ipairs(reply.value[params.period] or reply.value.hour) do
      slots[#slots + 1] = slot
      slot.node = text.short(reply.node)
    end
  end
  return { slots = slots }
end

--- Returns the metrics of each node, in the format of runtime/metrics.lua. The next reply may come from
--- another node, so the time is that of the wall clock.
function queries.metrics()
  local replies = nodes.query("metrics", nil, nil, true)
  return { time = core.wall_ms(), nodes = replies }
end

queries.why = entities.why
queries.history = entities.history
queries.message = entities.message
queries.search = entities.search
queries.entities = entities.list
queries.timings = dashboard_work.timings
queries.workflows = dashboard_work.workflows

function queries.processes(params)
  local by = params.by or "mailbox"
  local reply = dashboard_commands.read(
    "ps",
    { tostring(count_of(params.count, 50, 1000)) },
    { json = true, by = by }
  )
  return { by = by, list = reply.values[1] or {}, text = reply.text }
end

--- Returns the last matching log lines. A line must also match after redaction, or searches would reveal it.
function queries.log(params)
  local wanted = params.of ~= "" and params.of or nil
  local words, all = logs.words_for(wanted), {}
  for line in dashboard_commands.read("logs", { wanted }, { json = true }).text:gmatch "[^\n]+" do
    local entry = line:sub(1, 1) == "{" and core.json_decode(line) -- skip warnings about silent nodes
    if entry and (not wanted or contains_any(redactor.clean(logs.readable(entry.line)), words)) then
      table.insert(all, entry)
    end
  end

  local lines = util.last(all, ROWS)
  for _, entry in ipairs(lines) do
    entry.line = logs.readable(entry.line)
  end
  return { lines = lines, count = #all }
end

M.queries = queries

local ACTIONS = { restart = true, stop = true, start = true, kill = true }

--- Runs an action on a child, supervisor or process. Returns nil if the action is not in ACTIONS.
---@param action string
---@param target string
function M.act(action, target)
  if not ACTIONS[action] or type(target) ~= "string" then return end
  local reply = dashboard_commands.change(action, { target })
  return { ok = reply.ok, text = reply.text }
end

local WORKFLOW_ACTIONS = { retry = true, cancel = true }

--- Runs an action of `dozor workflows` on one workflow, or on all the workflows that the dashboard's query
--- `entities` lists for the same parameters. Returns nil for an unknown action.
---
--- With `dry_run`, this function changes no workflow. It returns the number of matching workflows, and a
--- search condition named `bound`. Passing `bound` to a later call excludes the workflows that have begun
--- since the dry run. The later call can also pass the dry run's count as `counted`. The action is then
--- refused if more than `counted` workflows match.
---@param action string
---@param params table<"to"|"status"|"where"|"bound"|"dry_run"|"counted", string?>
function M.act_on_workflows(action, params)
  if not WORKFLOW_ACTIONS[action] or not params.to then return end

  if params.counted and not params.dry_run then
    local again = assert(M.act_on_workflows(action, util.merge({ dry_run = "1" }, params)))
    if not again.ok then return again end
    if again.matched > (tonumber(params.counted) or 0) then
      local form = "nothing was changed, because %s match now; try again"
      return { ok = false, text = form:format(text.plural(again.matched, "workflow")) }
    end
  end

  local bound = params.bound or params.dry_run and ("workflow.began_at<=%d"):format(math.ceil(core.wall_ms()))
  local is_valid, filters = pcall(entities.filters_of, util.merge({ bound = bound }, params))
  if not is_valid then return { ok = false, text = text.reason(filters) } end

  local options = params.to:find "/" and {} or filters
  options["dry-run"] = params.dry_run ~= nil
  options.json = params.dry_run ~= nil

  local reply = dashboard_commands.change("workflows", { action, params.to }, options)
  local outcome = reply.text:gsub("  [%d,]+ %a+ so far\n", "")
  local matched = reply.values[1] and reply.values[1].matched
  return { ok = reply.ok, text = outcome, matched = matched, bound = params.dry_run and bound }
end

-- ---------------------------------------------------------------------------------------------- listeners --

--- Starts a listener that is linked to the caller. Its connections run on this worker. Raises an error such
--- as `address_in_use` on failure.
---@param address string HOST:PORT
---@param behavior string
---@param args? any[]
---@return string address with the port that was actually bound
---@return dozor.Pid listener
function M.listen(address, behavior, args)
  local host, port = address:match "^%[?(.-)%]?:(%d+)$"
  local listener = require("dozor.listener").start({
    host = host,
    port = tonumber(port, 10),
    behavior = "dozor/" .. behavior,
    args = args,
    max_connections = 1000,
    max_message_bytes = 4096, -- no request needs a body
    idle_timeout_ms = IDLE_MS,
    message_timeout_ms = 2000, -- silent or slow clients must not keep /healthz from answering
  }, { framing = "http", thread = core.thread(), internal = true })
  return process.call(listener, "stats").address, listener
end

---@param keys { key: string?, read_key: string? }
local function serve_at(address, behavior, keys)
  local log = require "dozor.log"
  local ok, result = pcall(M.listen, address, behavior, { util.merge({ server = core.self() }, keys) })
  if not ok then
    local what = behavior == "metrics" and "metrics endpoint" or "dashboard"
    log.error("cannot start the " .. what, { address = address, cause = tostring(result) })
  elseif behavior == "dashboard" and not next(keys) then
    log.warn(
      "the dashboard has no key and refuses all requests; set DOZOR_DASHBOARD_KEY or use `dozor dashboard`",
      { address = result }
    )
  elseif behavior == "dashboard" then
    log.info("dashboard listening", { address = "http://" .. result .. "/" })
  elseif address:find ":0$" then
    log.info("metrics endpoint listening", { address = result })
  end
end

--- Serves the metrics and the dashboard until the host stops. The dashboard also serves the metrics, so the
--- two addresses may be equal.
---@param metrics string HOST:PORT, or "" if disabled
---@param dashboard string HOST:PORT, or "" if disabled
---@param key string the dashboard's key, or ""
---@param read_key string its key for read-only access, or ""
function M.serve(metrics, dashboard, key, read_key)
  local keys = { key = key ~= "" and key or nil, read_key = read_key ~= "" and read_key or nil }
  if dashboard ~= "" then serve_at(dashboard, "dashboard", keys) end
  if metrics ~= "" and metrics ~= dashboard then serve_at(metrics, "metrics", {}) end

  pcall(require("dozor.inspect.pulse").keep, core.self()) -- the host may be stopping already
  pcall(require("dozor.health.monitor").start, true)
  process.receive "infinity"
end

return M
