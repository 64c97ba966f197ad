--- mixed.lua - what the rows release-upgrade-* check while two builds share a cluster, besides the clients' load: listed
--- and added children, the commands and reloads. Each check runs through a node of each build.

local dozor = require "dozor"
local machine = require "machine"

local M = {}

local SUPERVISORS = { "crew", "staff" } -- see service/cluster.lua

local function ask_member(w, via, path) return w:ask(via.name, "/members/" .. path) end

--- Calls every listed child through a node. Returns the replies by path.
local function ask_members(w, via)
  local replies = {}
  for _, supervisor in ipairs(SUPERVISORS) do
    for i = 1, #w.nodes do
      local path = ("%s/member-%d"):format(supervisor, i)
      replies[path] = ask_member(w, via, path)
      assert(replies[path].pid, ("%s does not reply through %s: %s"):format(path, via.name, replies[path].message))
    end
  end
  return replies
end

--- Returns the worst problem in the status, except that of the orders, whose first attempts fail on purpose.
local function find_problem(w, program, via)
  local output = w:command(program, via, "status --json --expect-nodes 3 || [ $? = 1 ]") -- 1 means degraded
  for _, problem in ipairs(dozor.json.decode(output).problems) do
    local is_expected = problem.code == "work_failing" and problem.subject == "orders"
    if problem.severity ~= "info" and not is_expected then return problem end
  end
end

--- Waits until the status is clean. A busy machine causes brief problems, but an incompatibility lasts.
local function check_status(w, program, via)
  local problem
  local is_clean, err = pcall(machine.wait_until, "the status is clean", function()
    problem = find_problem(w, program, via)
    return not problem
  end)
  if is_clean then return end
  error(problem and ("`status` through %s reports %s: %s"):format(via.name, problem.code, problem.cause) or err, 0)
end

--- Runs the other commands that report on the cluster, with the program of the node `other`.
local function check_reports(w, via, other, path)
  local function expect(arguments, text)
    local output = w:command(other.program, via, arguments)
    local what = ("`%s` through %s"):format(arguments, via.name)
    assert(output:find(text, 1, true), ("%s lacks '%s':\n%s"):format(what, text, output))
    -- A command succeeds even if it has to omit a node.
    assert(not output:find "replied with an error", ("%s omits a node:\n%s"):format(what, output))
  end

  expect("nodes", other.id)
  expect("tree crew", "member-3")
  expect("why " .. path, "running on " .. ask_member(w, via, path).node)
  expect("call accounts/account-1 read", "balance")
end

--- Returns the path of a child of `crew` that runs on another build than its supervisor.
local function find_foreign_member(w)
  for path, member in pairs(ask_members(w, w.a)) do
    if path:find "^crew/" and w[member.node].program ~= w.a.program then return path end
  end
  error("no child of crew runs on another build than its supervisor", 0)
end

--- Kills a child, and checks that its supervisor starts it again.
local function check_restart(w, via, path)
  local before = ask_member(w, via, path).pid
  w:command(via.program, via, "kill " .. path)
  machine.wait_until(path .. " has restarted", function()
    local pid = ask_member(w, via, path).pid
    return pid and pid ~= before
  end)
end

--- Adds children with an argument until one has started on the other build, and checks that each has its argument.
local function check_added_child(w, via)
  machine.wait_until("a guest has started on another build than that of " .. via.name, function()
    w.guest_count = (w.guest_count or 0) + 1
    local id, argument = "guest-" .. w.guest_count, "argument-" .. w.guest_count

    local guest = w:ask(via.name, "/guests/" .. id, { argument })
    assert(guest.pid, ("cannot add %s through %s: %s"):format(id, via.name, guest.message))
    assert(guest.spec == argument, ("%s has started on %s without its argument"):format(id, guest.node))
    return w[guest.node].program ~= via.program
  end)
end

--- Changes the config's specs, their children's code and the accounts' code, on every machine, and reloads all of it.
local function check_reload(w, via)
  w.edition = (w.edition or 0) + 1
  for _, node in ipairs(w.nodes) do
    node:run(("sed -i -E 's/(_EDITION = )[0-9]+/\\1%d/' cluster.lua behaviors/member.lua"):format(w.edition))
    node:run(("sed -i '$a -- edition %d' behaviors/account.lua"):format(w.edition))
  end
  w:command(via.program, via, "reload")

  for path, member in pairs(ask_members(w, via)) do
    assert(member.spec == w.edition and member.code == w.edition, "the reload has not reached " .. path)
  end
end

--- Raises if a check fails. The nodes a and c must run different builds.
function M.check(w)
  assert(w.a.program ~= w.c.program, "a and c run the same program")
  for _, pair in ipairs { { w.a, w.c }, { w.c, w.a } } do
    local via, other = unpack(pair)

    -- After an installation, the command's program is of another build than the running node.
    check_status(w, other.program, via)
    check_reports(w, via, other, find_foreign_member(w))

    check_added_child(w, via)
    check_reload(w, via)
    check_restart(w, via, find_foreign_member(w))
    check_restart(w, via, ("staff/member-%d"):format(w.edition % #w.nodes + 1))
  end
end

return M
