--- state.lua - `dozor state ls | show | mv | forget | adopt | upgrade | backup`. A shared store is read
--- through the node that runs the command. Otherwise each node has a private store, and all are queried.

local core = require "dozor.core"
local records = require "dozor.inspect.records"
local store = require "dozor.store.client"
local find = require "dozor.inspect.find"
local coordinator = require "dozor.routing.coordinator"
local location = require "dozor.store.location"
local messages = require "dozor.inspect.messages"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local serve = require "dozor.control.serve"
local show = require("dozor.runtime.printer").show
local supervisor = require "dozor.supervisor"
local text = require "dozor.control.text"
local users = require "dozor.store.sqlite.users"
local util = require "dozor.runtime.util"
local uv = require "dozor.uv"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

-- ------------------------------------------------------------------------------------------------ reading --

--- Runs a query on this node if the store is shared, and otherwise on all nodes or on `only`. Without
--- `--node`, a lost node is reported as silent, because its private store may contain records.
local function query_stores(client, query, args, only)
  local replies, silent = nodes.query(query, args, store.shared() and core.node() or only)
  if store.shared() or client.options.node then return replies, silent end

  for _, lost in ipairs(nodes.query_one("node", nil, core.node()).lost) do
    silent[#silent + 1] = { node = lost.node, why = "was lost" }
  end
  return replies, silent
end

local function uses_this_file(node)
  if users.includes(location.settings().path, node) then return true end

  -- An idle node whose agent has been killed opens the file again only for its next operation.
  nodes.query("store_error", nil, node)
  return users.includes(location.settings().path, node)
end

--- Under `dozor up` on SQLite, returns the names of the nodes that save state in another store than this
--- node's file, in one string. Returns nil if there are none.
---@return string?
local function nodes_on_other_stores()
  if not location.shared_file() or core.simulated then return nil end

  local leases = {} -- of the nodes that have replied; false if a node saves nothing
  for _, reply in ipairs((nodes.query "node")) do
    leases[reply.node] = reply.value.lease or false
  end

  local names = {}
  for node, lease in pairs(leases) do
    if lease and node ~= core.node() and not uses_this_file(node) then names[text.short(node)] = true end
  end

  -- This node also remembers a node with another store that has left.
  for _, node in ipairs((leases[core.node()] or {}).other_stores or {}) do
    if leases[node] == nil then names[text.short(node)] = true end
  end
  return next(names) and table.concat(util.sorted_keys(names), ", ")
end

local function fail_silent(node)
  error(("cannot read the store of %s: the node %s"):format(text.short(node.node), node.why), 0)
end

--- Returns the record at a path, with the `node` whose store contains it, or nil. If several private stores
--- have such a record, prefers the node given with `--node`, or else the node where the child last ran.
---@param target? dozor.inspect.Target
---@return dozor.inspect.Record?
local function record_of(client, path, target)
  local replies, silent = query_stores(client, "record", path)
  local child = target and target.child or {}
  local preferred = client.options.node or child.node

  local found, names = nil, {}
  for _, reply in ipairs(replies) do
    if reply.value then
      found = reply.value
      names[#names + 1] = text.short(reply.node)
      found.node = reply.node
      if reply.node == preferred or text.short(reply.node) == preferred then return found end
    end
  end

  if #names > 1 then
    serve.refuse("%s each have a record of %s; choose one with --node", table.concat(names, " and "), path)
  end
  if not found and silent[1] then fail_silent(silent[1]) end
  return found
end

---@return dozor.inspect.Record
local function must_exist(record, path)
  return record or serve.refuse("%s has no saved state; see dozor state ls%s", path, find.hint(path))
end

--- Returns the record of a child, which need not be running. Raises a usage error if there is none.
---@param client dozor.control.Client
---@param word string a path, a name or a pid
---@return dozor.inspect.Record
function M.find_record(client, word)
  local target = find.maybe(word, client.options.node)
  local path = target and target.path or word
  return must_exist(record_of(client, path, target), path)
end

local DESIRED_STATES = { always = "always on", stopped = "stopped" }

local actions = {}

local function print_records(client, list, is_first)
  if client.options.json then
    for _, record in ipairs(list) do
      client.json(record)
    end
    return
  end

  local rows =
    { is_first and { "path", "behavior", "version", "bytes", "desired state", "next alarm" } or nil }
  if is_first and list[1].node then rows[1][7] = "node" end

  for _, record in ipairs(list) do
    local behavior = record.behavior or "-"
    rows[#rows + 1] = {
      record.path,
      record.is_damaged and "(damaged)" or behavior,
      record.version or "-",
      record.bytes,
      DESIRED_STATES[record.desired_state] or "-",
      record.alarm_at and text.clock(record.alarm_at) or "-",
      record.node and text.short(record.node),
    }
  end
  client.out(text.columns(rows))
end

--- Calls `visit(list, node)` for each page of the records at and below `path`. Returns the silent nodes.
local function each_page(client, path, visit)
  local replies, silent = query_stores(client, "records", { path = path }, client.options.node)
  for _, reply in ipairs(replies) do
    local page = reply.value
    while page do
      visit(page.list, reply.node)
      page = page.after and nodes.query_one("records", { path = path, after = page.after }, reply.node)
    end
  end
  return silent
end

function actions.ls(client, path)
  path = path and path:gsub("%f[/]/+$", "")
  if client.options.where then return require("dozor.commands.state_where").list(client, path) end

  local is_named, count = not store.shared() and #require("dozor.cluster").nodes() > 1, 0
  local silent = each_page(client, path, function(list, node)
    for _, record in ipairs(list) do
      record.node = is_named and node or nil
    end
    if #list > 0 then print_records(client, list, count == 0) end
    count = count + #list
  end)

  local omitted = nodes_on_other_stores()
  if omitted then client.err("dozor: this omits the state of %s, which is in another store\n", omitted) end

  nodes.print_silent(client.err, silent)
  if #silent > 0 then return 1 end
  if count > 0 or client.options.json then return end
  local node = is_named and client.options.node
  client.out("no saved state%s\n", node and " on " .. text.short(node) or "")
end

local function show_live(client, pid)
  local replies, silent = nodes.query("live_state", pid, process.node_of(pid))
  nodes.print_silent(client.err, silent)
  local found = replies[1] and replies[1].value
  if not found then return false end

  if client.options.json then
    client.json(found)
  else
    client.out("%s, live: %s\n", found.behavior, text.lines(show(found.state, "")))
  end
  return true
end

local function print_extras(client, record)
  if record.desired_state then client.out("  marked as %s\n", DESIRED_STATES[record.desired_state]) end
  for _, alarm in ipairs(record.alarms or {}) do
    client.out("  %s\n", text.alarm(alarm))
  end
end

--- Shows the live state of a running child, or the saved state of a child that is not running.
function actions.show(client, word)
  local target = find.maybe(word, client.options.node)
  local path = target and target.path or word
  if target and target.pid and show_live(client, target.pid) then
    local ok, record = pcall(record_of, client, path, target)
    if ok and record and not client.options.json then print_extras(client, record) end
    return
  end

  local record = record_of(client, path, target)
  if not record and not target and not path:find "/" then
    serve.refuse("%s is not running, so its full path is required; see dozor state ls", path)
  end
  record = must_exist(record, path)

  record.state = workflow_records.without_run(record.state)
  if client.options.json then return client.json(record) end
  if record.behavior then
    client.out("%s, version %s: %s\n", record.behavior, record.version, text.lines(show(record.state, "")))
  else
    client.out(record.is_damaged and "the saved state is damaged\n" or "no saved state\n")
  end
  print_extras(client, record)
end

-- ----------------------------------------------------------------------------------------------- changing --

local function refuse_unreachable(path, node)
  serve.refuse(
    "nothing was changed; %s may be running on %s, which is not responding",
    path,
    text.short(node)
  )
end

--- Returns the child at exactly this path, if any. Raises a usage error if the child is running, or may be.
local function resting_child(path)
  local target, silent = find.maybe(path)
  if not target or target.path ~= path then
    if silent[1] then refuse_unreachable(path, silent[1].node) end
    return nil
  end

  if target.unit and target.child.status == "unreachable" then refuse_unreachable(path, target.child.node) end
  if target.pid or target.unit and target.child.status == "restarting" then
    local form = "%s is running and would overwrite this change; stop it first with: dozor stop %s"
    serve.refuse(form, path, text.quoted(path))
  end
  return target
end

local function must_be_child_path(path)
  if not path:find "^[^/].*/[^/]+$" or path:find "//" then
    serve.refuse("%s is not the path of a child, such as meters/c-17", path)
  end
end

local REFUSALS = { not_found = true, exists = true, owned_elsewhere = true }

--- Runs an operation in the coordinator of the node whose store contains the record.
local function change(record, operation, args)
  local ok, result = pcall(process.call, coordinator.pid(record.node), { operation, args }, "infinity")
  if ok then return result end
  if REFUSALS[result.code] then serve.refuse("%s", result.message) end
  error(result, 0)
end

--- For `restart --fresh`: returns a function that moves the child's state to an unused path, such as
--- "meters~1/c-17", and returns that path. The suffix goes on the root, because clients may choose any id.
---@param client dozor.control.Client
---@param target dozor.inspect.Target
---@return fun(): string
function M.prepare_set_aside(client, target)
  local path = target.path
  local record = path:find "/" and record_of(client, path, target)
  if not record or record.bytes == 0 then return serve.refuse("--fresh: %s has no saved state", path) end

  return function()
    local n = 0
    local aside
    repeat
      n = n + 1
      aside = path:gsub("/", "~" .. n .. "/", 1)
    until not nodes.query_one("record", aside, record.node)

    change(record, "move_record", { from = path, to = aside })
    return aside
  end
end

--- Deletes a record and the records below it. A child that is listed in a spec then starts with `init`.
function actions.forget(client, path)
  must_be_child_path(path)
  local target = resting_child(path)

  local record = record_of(client, path, target)
  local below = not record and query_stores(client, "records", { path = path }, client.options.node)
  for _, reply in ipairs(below or {}) do
    record = record or reply.value.list[1] and { node = reply.node } -- a supervisor has no record itself
  end

  local waiting = messages.count(path)
  if not record and waiting > 0 then
    local form = "%s has no saved state, but %s for it; see dozor queue ls %s"
    serve.refuse(form, path, messages.waiting_text(waiting), text.quoted(path))
  end
  must_exist(record, path)

  client.audit("state forget", path)
  if target and target.unit then
    supervisor.forget_child(target.unit.name, target.unit.id)
  else
    change(record, "erase", { path = path })
  end

  client.out("deleted the saved state of %s\n", path)
  messages.print_left(client.out, path, waiting)
end

--- Moves a record's state, alarms and history, so that the child at `to` starts with the state of `from`.
function actions.mv(client, from, to)
  if not to then serve.refuse "missing destination; usage: dozor state mv PATH PATH" end
  must_be_child_path(to)
  if from == to then serve.refuse "the two paths are the same" end

  local target = resting_child(from)
  resting_child(to)
  local record = must_exist(record_of(client, from, target), from)

  local waiting = messages.count(from)
  if waiting > 0 and record.alarm_at then
    local form = "%s for %s, and its alarms would fire without them, because messages do not move; "
      .. "let the child handle them first, or discard them; see dozor queue ls %s"
    serve.refuse(form, messages.waiting_text(waiting), from, text.quoted(from))
  end

  client.audit("state mv", from .. " " .. to)
  change(record, "move_record", { from = from, to = to })
  client.out("%s will start with the saved state of %s\n", to, from)
  messages.print_left(client.out, from, waiting)
end

--- Assigns a record to a behaviour that was renamed.
function actions.adopt(client, path, behavior)
  if not behavior then serve.refuse "missing behaviour; usage: dozor state adopt PATH BEHAVIOR" end
  local record = must_exist(record_of(client, path, resting_child(path)), path)

  local is_known = false
  for _, reply in ipairs((nodes.query("has_behavior", behavior))) do
    is_known = is_known or reply.value
  end
  if not is_known then serve.refuse("no node has a behaviour '%s'", behavior) end

  client.audit("state adopt", path .. " " .. behavior)
  local former = change(record, "adopt", { key = path, behavior = behavior })
  client.out("%s now belongs to the behaviour %s; it was saved by %s\n", path, behavior, former)
end

function actions.upgrade(client, path)
  path = path:gsub("%f[/]/+$", "")
  local function each_own_page(visit) return each_page(client, path, visit) end
  return require("dozor.commands.state_upgrade").run(client, path, each_own_page)
end

local function check_same_folder(folder, client_folder_id)
  local own = uv.fs_stat(folder)
  if own and ("%d:%d"):format(own.dev, own.ino) == client_folder_id and uv.fs_access(folder, "W") then
    return
  end

  local writable = os.getenv "STATE_DIRECTORY" -- set by systemd
  local hint = writable and "; it can write to " .. writable or ""
  serve.refuse("the backup is written by the node, which cannot write to %s%s", folder, hint)
end

--- Refuses a backup that would not have the store which the operator expects. A node can copy only its own.
local function check_backup_node(client)
  local chosen = client.options.node
  if chosen and chosen ~= core.node() and chosen ~= text.short(core.node()) then
    serve.refuse("a node backs up only its own store; run this command on the machine of %s", chosen)
  end
  if chosen then return end

  local replies, silent = query_stores(client, "has_store")
  local others = {}
  for _, reply in ipairs(replies) do
    if reply.value and reply.node ~= core.node() then table.insert(others, text.short(reply.node)) end
  end
  for _, node in ipairs(silent) do
    table.insert(others, ("%s (which %s)"):format(text.short(node.node), node.why))
  end

  if not others[1] then return end
  local problem = "the nodes do not share a store, so a backup of %s would omit %s; back up each with --node"
  serve.refuse(problem, text.short(core.node()), table.concat(others, ", "))
end

--- Returns the id of the connected node that has this name, or else the argument itself.
local function id_of(name)
  for _, node in ipairs(require("dozor.cluster").nodes()) do
    if node.name == name then return node.id end
  end
  return name
end

function actions.backup(client, file)
  local is_one_of_many = core.is_clustered() and not store.shared()
  local chosen = client.options.node
  local wants_other_file = location.shared_file() and chosen and not uses_this_file(id_of(chosen))
  if is_one_of_many or wants_other_file then check_backup_node(client) end

  local omitted = nodes_on_other_stores()
  if not store.may_exist() then
    local advice = omitted and "; run this command on the machine of " .. omitted or ""
    serve.refuse("%s has no store because none of its processes save state%s", core.node(), advice)
  end

  if file:sub(1, 1) ~= "/" then
    serve.refuse("the backup path must be absolute, because the node writes the file")
  end
  if client.options.folder then check_same_folder(file:match "^.*/", client.options.folder) end
  local there = uv.fs_lstat(file)
  if there and (there.size > 0 or there.type ~= "file") then
    serve.refuse("%s already exists; a backup never overwrites a file", file)
  end

  client.audit("state backup", file)
  local failure = require("dozor.store.service").backup(file)
  if failure then serve.refuse("%s", failure) end

  local whose = is_one_of_many and (" (the store of %s)"):format(text.short(core.node())) or ""
  client.out("saved to %s%s\n", file, whose)
  if not omitted then return end

  local problem = "dozor: the backup is incomplete: it has the file of %s, but not the state of %s; "
    .. "back up on each machine, and then give all nodes one PostgreSQL database\n"
  client.err(problem, text.short(core.node()), omitted)
  return 1
end

---@param client dozor.control.Client
function M.state(client)
  local action = actions[client.words[1]]
  if not action then
    local names = "ls | show | mv | forget | adopt | upgrade | backup | restore | keep | schema"
    serve.refuse("unknown subcommand; usage: dozor state " .. names)
  end
  if client.words[1] ~= "ls" and not client.words[2] then
    serve.refuse("missing path; usage: dozor state %s PATH", client.words[1])
  end
  if client.words[3] and action ~= actions.mv and action ~= actions.adopt then
    serve.refuse("unexpected argument '%s'; usage: dozor state %s PATH", client.words[3], client.words[1])
  end

  local only_reads_file = action == actions.backup and store.is_open() -- so it works while the disk is full
  if action ~= actions.show and not only_reads_file then records.must_be_available() end
  return action(client, client.words[2], client.words[3])
end

return M
