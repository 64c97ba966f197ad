--- One node of tree.lua. It disrupts the children and defines the checks.

local dozor = require "dozor"

local NAMES = { "tree_one", "tree_two", "tree_three", "tree_four" }

dozor.spawn(function()
  while true do
    dozor.sleep(200 + math.random(800))
    if dozor.sim.phase() == "storm" then
      local pid = dozor.global.whereis(NAMES[math.random(#NAMES)])
      if pid and math.random(4) == 1 then
        dozor.kill(pid)
      elseif pid then
        pcall(dozor.call, pid, "increment", 1000)
      end
    end
  end
end)

local function all_running(sup, where)
  for _, child in ipairs(dozor.supervisor.children(sup)) do
    if child.status ~= "running" then return false, where .. "/" .. child.id .. " is " .. child.status end
    if not dozor.alive(child.pid) then return false, where .. "/" .. child.id .. " does not live" end
    if child.id == "inner" then
      local ok, why = all_running(child.pid, "tree/inner")
      if not ok then return false, why end
    elseif dozor.global.whereis("tree_" .. child.id) ~= child.pid then
      return false, "the name tree_" .. child.id .. " is another's"
    end
  end
  return true
end

dozor.sim.check("every node sees all other nodes", function()
  return #dozor.cluster.nodes() == 3, #dozor.cluster.nodes() .. " nodes"
end)

dozor.sim.check("every child is running and registered", function()
  local sup = dozor.global.whereis("tree")
  if not sup then return false, "the tree is gone" end
  return all_running(sup, "tree")
end)

--- Every counter on this node must be the process that its cluster-wide name refers to.
dozor.sim.check("exactly one copy of each child is running", function()
  local count = 0
  for _, pid in ipairs(dozor.processes()) do
    local info = dozor.info(pid)
    if info and info.behavior == "counter" then
      count = count + 1
      if dozor.global.whereis(info.global) ~= pid then return false, tostring(info.global) .. " has a second process" end
    end
  end
  return count <= #NAMES, count .. " counters"
end)
