--- state_upgrade.lua - `dozor state upgrade SUPERVISOR`. Each child upgrades and saves its own state, so the
--- service keeps running. A second pass over the records then finds those that are still older.

local core = require "dozor.core"
local coordinator = require "dozor.routing.coordinator"
local find = require "dozor.inspect.find"
local json = require "dozor.json"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local peers = require "dozor.coordinator.peers"
local process = require "dozor.process"
local serve = require "dozor.control.serve"
local shared_supervisor = require "dozor.routing.shared_supervisor"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local AT_ONCE = 16
local SAVE_MS, SLEEP_MS, PROGRESS_MS = 15000, 1000, 5000
local LISTED, MAX_CAUSES = 20, 1000

---@class dozor.commands.Upgrade one run of the command
---@field has_units boolean
---@field versions table<string, number|false> the newest version of each behaviour; false if no node has it
---@field warnings table<string, true> the nodes that may still save older records, as sentences
---@field upgraded integer
---@field causes table<string, string> why the first few upgrades have failed, by path
---@field failed integer

--- Returns the newest version of a behaviour on any node, and notes the nodes that have another one.
---@param run dozor.commands.Upgrade
local function newest_version(run, behavior)
  if run.versions[behavior] ~= nil then return run.versions[behavior] end

  local replies, silent = nodes.query("behavior_version", behavior)
  local newest = false ---@type number|false
  for _, reply in ipairs(replies) do
    if reply.value and (not newest or reply.value > newest) then newest = reply.value end
  end

  for _, reply in ipairs(replies) do
    if reply.value and reply.value < newest then
      local form = "%s has version %s of %s, not version %s"
      run.warnings[form:format(text.short(reply.node), reply.value, behavior, newest)] = true
    end
  end
  for _, node in ipairs(silent) do
    run.warnings[text.short(node.node) .. " " .. node.why] = true
  end

  run.versions[behavior] = newest
  return newest
end

--- Whether a record has a state that is not known to be up to date.
---@param record dozor.inspect.Record
local function is_older(run, record)
  if not record.behavior then return record.is_damaged end
  local newest = newest_version(run, record.behavior)
  return not newest or record.version < newest
end

--- Returns why an older record cannot be upgraded, if the record itself shows that.
local function obstacle(run, record)
  if record.is_damaged then return "the saved state is damaged" end
  if not run.versions[record.behavior] then
    return ("no node has the behaviour %s"):format(record.behavior)
  end
  if record.desired_state == "stopped" then return "the child is stopped" end
end

--- Returns a child's process, and whether it was woken for this command. Only a unit can be woken.
local function process_of(run, path)
  local ids = paths.split(path)
  if run.has_units and #ids == 2 then
    local outcome = coordinator.call("unit", { "start", { name = ids[1], id = ids[2] } })
    return outcome.pid, outcome.created
  end
  local target = find.maybe(path)
  return target and target.pid or error("the child is not running", 0)
end

--- Raises unless the child has saved its state in the newest version.
local function upgrade_child(run, record, is_retry)
  local pid, was_woken = process_of(run, record.path)
  local ok, version = pcall(peers.call_activation, pid, { saves = true }, SAVE_MS)
  if not ok then
    if is_retry or version.code == "timeout" then error(version, 0) end
    return upgrade_child(run, record, true) -- it may just have moved or gone to sleep
  end

  -- A child that was woken only for the upgrade is asked to go back to sleep.
  if was_woken then pcall(peers.call_activation, pid, { unused_since = math.huge }, SLEEP_MS) end
  if version < run.versions[record.behavior] then
    error(("the child runs version %s on %s"):format(version, text.short(process.node_of(pid))), 0)
  end
end

--- Upgrades a few records, and then pauses for as long as that took, so a busy store slows the command down.
local function upgrade_batch(run, batch)
  local began = core.now()
  local results = nodes.at_once(batch, function(record) upgrade_child(run, record) end, "infinity")

  for i, record in ipairs(batch) do
    if results[i].ok then
      run.upgraded = run.upgraded + 1
    else
      run.failed = run.failed + 1
      if run.failed <= MAX_CAUSES then run.causes[record.path] = text.cause(results[i].value) end
    end
  end

  process.sleep(core.now() - began)
end

local function upgrade_all(client, run, each_page)
  local print_progress = serve.progress_printer(client, PROGRESS_MS)
  each_page(function(list)
    local due = {}
    for _, record in ipairs(list) do
      if is_older(run, record) and not obstacle(run, record) then due[#due + 1] = record end
    end

    for from = 1, #due, AT_ONCE do
      upgrade_batch(run, table.move(due, from, math.min(from + AT_ONCE - 1, #due), 1, {}))
      if not client.options.json then
        print_progress("%s upgraded so far\n", text.plural(run.upgraded, "record"))
      end
    end
  end)
end

--- Reads the records and the nodes' versions again, and returns the command's result.
local function verify(run, each_page)
  local result = { records = 0, upgraded = run.upgraded, remaining = 0, examples = json.list {} }
  run.versions = {}
  run.warnings = {}

  local silent = each_page(function(list)
    result.records = result.records + #list
    for _, record in ipairs(list) do
      if is_older(run, record) then
        result.remaining = result.remaining + 1
        local cause = obstacle(run, record) or run.causes[record.path] or "the child has not saved it again"
        local example = { path = record.path, version = record.version, cause = cause }
        if result.remaining <= LISTED then result.examples[result.remaining] = example end
      end
    end
  end)

  for _, node in ipairs(silent) do
    run.warnings[text.short(node.node) .. " " .. node.why] = true
  end

  result.warnings = json.list(util.sorted_keys(run.warnings))
  result.ok = result.remaining == 0 and #result.warnings == 0
  return result
end

local function print_result(out, result)
  out("upgraded %s of %s\n", text.number(result.upgraded), text.plural(result.records, "record"))

  local rows = {}
  for i, example in ipairs(result.examples) do
    rows[i] = { "  " .. example.path, "version " .. (example.version or "?"), text.line(example.cause, 120) }
  end
  out(text.columns(rows))
  for _, warning in ipairs(result.warnings) do
    out("  %s\n", text.line(warning))
  end

  if result.remaining > 0 then
    local remaining = text.plural(result.remaining, "older record remains", "older records remain")
    out("%s; keep the upgrade code\n", remaining)
  elseif not result.ok then
    out "no older record was found, but those nodes may still save some; keep the upgrade code\n"
  else
    out "no older record remains\n"
  end
end

---@param client dozor.control.Client
---@param path string the supervisor
---@param each_page fun(visit: fun(list: dozor.inspect.Record[])): table[] returns the silent nodes
---@return integer exit_code
function M.run(client, path, each_page)
  local shared = shared_supervisor.find(paths.split(path)[1])
  local is_shared_root = shared and not path:find "/"
  local target = not is_shared_root and find.maybe(path)
  if not is_shared_root and not (target and target.inner and target.path == path) then
    serve.refuse("%s is not the path of a running supervisor; see dozor tree", path)
  end

  local run = { versions = {}, warnings = {}, causes = {}, upgraded = 0, failed = 0 }
  run.has_units = shared ~= nil and shared.kind == "units"

  client.audit("state upgrade", path)
  upgrade_all(client, run, each_page)
  local result = verify(run, each_page)

  if client.options.json then
    client.json(result)
  else
    print_result(client.out, result)
  end
  return result.ok and 0 or 1
end

return M
