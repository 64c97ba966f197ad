--- workflows_check.lua - `dozor workflows check [DIR]`, and the same check for `dozor reload`: replays the
--- unfinished workflows against new code. workflow_replayer.lua runs that code on a worker of its own, one
--- workflow at a time, so a `run` that waits or loops only causes a timeout here.

local core = require "dozor.core"
local json = require "dozor.json"
local nodes = require "dozor.control.nodes"
local serve = require "dozor.control.serve"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

local REPLAY_MS = 5000 -- as in workflow/driver.lua
local READ_MS = 11 * 60 * 1000 -- longer than the replayer's query
local PROGRESS_MS = 2000
local KINDS = 20

---@class dozor.commands.WorkflowCheck
---@field node string runs the code, and reads its own store
---@field supervisors string[] paths
---@field directory? string has the new code; by default, the node's files are read again
---@field behavior? string only its workflows are checked
---@field is_reload? boolean use a reload's code, and omit what also stops a workflow in the running code
---@field undo? dozor.commands.Undo check the undo of that reload instead

---@alias dozor.commands.Undo { from: integer, to: integer } the ids of a node's new and old snapshots

---@class dozor.commands.CheckResult
---@field ok? boolean set at the end of the command
---@field checked integer
---@field failed integer
---@field files table<string, string> the file of each behaviour that has been checked
---@field findings dozor.commands.Finding[] the first KINDS kinds
---@field is_partial boolean a `run` has not returned, which has ended the check

---@class dozor.commands.Finding the workflows of one supervisor that the new code stops in the same way
---@field supervisor string
---@field code string
---@field message string of the first such workflow
---@field step? string
---@field example string that workflow's path
---@field count integer

---@return dozor.commands.CheckResult
function M.new_result()
  return { checked = 0, failed = 0, files = {}, findings = json.list {}, is_partial = false }
end

--- Whether the running code already fails on this workflow, so that the new bug changes nothing. A new
--- history mismatch does not count as known, because it hides whether the old bug has been fixed.
local function is_known(bug, running_bug)
  if not running_bug then return false end
  return bug.code ~= "history_mismatch" or bug.message == running_bug.message
end

local function add_finding(result, supervisor, path, bug)
  result.failed = result.failed + 1
  local message = workflow_records.error_text(bug, 300)

  for _, finding in ipairs(result.findings) do
    local is_same = finding.message == message or bug.where and finding.where == bug.where
    if is_same and finding.supervisor == supervisor then
      finding.count = finding.count + 1
      return
    end
  end

  if #result.findings == KINDS then return end
  local finding = { supervisor = supervisor, code = bug.code, message = message, example = path, count = 1 }
  finding.step = bug.step
  finding.where = bug.where
  table.insert(result.findings, finding)
end

--- Describes a `run` that has timed out or has ended the replayer's process.
local function bug_of_lost_replay(err)
  if type(err) == "table" and err.code == "timeout" then
    return { code = "timeout", message = "run has waited or computed for 5 s outside a step" }
  end
  return { code = "error", message = text.reason(type(err) == "table" and err.reason or err) }
end

local function replay(ask, index, version)
  while true do
    local bug = ask("replay", { index = index, version = version }, REPLAY_MS)
    if bug ~= "unfinished" then return bug end
  end
end

local function check_page(ask, check, result, supervisor, paths)
  for index, path in ipairs(paths) do
    local ok, bug = pcall(replay, ask, index, "new")
    result.checked = result.checked + 1
    if not ok then bug = bug_of_lost_replay(bug) end

    if ok and bug and check.is_reload then
      local running_bug
      ok, running_bug = pcall(replay, ask, index, "running")
      if ok and is_known(bug, running_bug) then bug = nil end
    end

    if bug then add_finding(result, supervisor, path, bug) end
    result.is_partial = not ok
    if result.is_partial then return end
  end
end

local function check_all(client, ask, check, result)
  local print_progress = serve.progress_printer(client, PROGRESS_MS)
  ask("begin", { directory = check.directory, is_reload = check.is_reload, undo = check.undo }, REPLAY_MS)

  for _, supervisor in ipairs(check.supervisors) do
    local args = { supervisor = supervisor, behavior = check.behavior }
    repeat
      if result.is_partial then return end
      local page = ask("read", args, READ_MS)
      util.merge(result.files, page.files)
      check_page(ask, check, result, supervisor, page.paths)
      args.after = page.after

      if not client.options.json then
        print_progress("  %s checked so far\n", text.plural(result.checked, "workflow"))
      end
    until not args.after
  end

  if not result.is_partial then ask("finish", nil, REPLAY_MS) end
end

--- Adds the outcome of a check to `result`. Raises if the new code cannot be loaded, or the store be read.
---@param client dozor.control.Client
---@param check dozor.commands.WorkflowCheck
---@param result dozor.commands.CheckResult
function M.run(client, check, result)
  local runner = nodes.new_runner(check.node)

  local function ask(name, args, timeout_ms)
    return runner.query("replay_workflows", { name, args }, timeout_ms)
  end

  local ok, err = pcall(check_all, client, ask, check, result)
  runner.close()
  if not ok then error(err, 0) end
end

---@param write fun(template: string, ...: any)
---@param result dozor.commands.CheckResult
function M.print_findings(write, result)
  local unlisted = result.failed
  for _, finding in ipairs(result.findings) do
    local others = finding.count > 1 and (" and %s more"):format(text.number(finding.count - 1)) or ""
    local prefix = finding.code == "error" and "" or text.line(finding.code, 100) .. ": "
    write("  %s%s: %s%s\n", finding.example, others, prefix, finding.message)
    unlisted = unlisted - finding.count
  end
  if unlisted > 0 then write("  and %s with other errors\n", text.number(unlisted)) end

  if result.is_partial then
    write "  the check has ended there, so other workflows have not been replayed\n"
  end
end

local function print_result(out, result)
  if result.checked == 0 then return out "no workflow is unfinished, so nothing was replayed\n" end

  local files = {}
  for i, name in ipairs(util.sorted_keys(result.files)) do
    files[i] = result.files[name]
  end
  local checked = text.plural(result.checked, "unfinished workflow")
  out("replayed %s against %s\n", checked, table.concat(files, ", "))

  if result.failed == 0 then return out "all can continue\n" end
  out("%s cannot continue:\n", text.number(result.failed))
  M.print_findings(out, result)
end

---@param client dozor.control.Client
---@return integer exit_code
function M.command(client)
  if client.words[3] then serve.refuse "unexpected argument; usage: dozor workflows check [DIR]" end

  local supervisors, silent = workflow_records.supervisors_everywhere()
  local result, by_node = M.new_result(), {}
  for _, path in ipairs(util.sorted_keys(supervisors)) do
    local node = client.words[2] and core.node() or supervisors[path] -- DIR is on this node's machine
    by_node[node] = util.append(by_node[node] or {}, { path })
  end

  for _, node in ipairs(util.sorted_keys(by_node)) do
    M.run(client, { node = node, supervisors = by_node[node], directory = client.words[2] }, result)
  end

  nodes.print_silent(client.err, silent)
  result.ok = result.failed == 0 and #silent == 0
  if client.options.json then
    client.json(result)
  else
    print_result(client.out, result)
  end
  return result.ok and 0 or 1
end

return M
