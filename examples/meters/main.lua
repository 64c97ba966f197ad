--- main.lua - the first box of cluster.lua: starts the meters, crashes one, unplugs a box, and tells what happens.
--- METERS sets how many there are (default 10000), PAUSE_MS how long a person has to read each step (default 3000).

local dozor = require "dozor"
local add_up = dozor.behaviors.get("totals").add_up

local METERS = tonumber(os.getenv("METERS") or "") or 10000
local PAUSE_MS = tonumber(os.getenv("PAUSE_MS") or "") or 3000

local function say(text, ...)
  print(text:format(...))
end

local function next_step()
  dozor.sleep(PAUSE_MS)
  print ""
end

local function wait_until(what, cond)
  local deadline = dozor.now() + 30000
  while not cond() do
    if dozor.now() > deadline then error("gave up waiting until " .. what) end
    dozor.sleep(1)
  end
end

--- How many meters each box reads, and what they have counted together; gives that.
local function show()
  local all = add_up()
  for n = 1, 3 do
    local meters = all.boxes["box-" .. n]
    say("   box-%d  %s", n, meters and ("%6d meters"):format(meters) or "     -")
  end
  say("   together they have counted %.4f kWh", all.kwh)
  return all.kwh
end

local function switch_all(position)
  local pids = {}
  for i, child in ipairs(dozor.supervisor.children "meters") do pids[i] = child.pid end
  local _, errors = dozor.call_all(pids, position, 30000)
  for _, err in pairs(errors) do error(err) end
end

wait_until("three boxes are there", function() return #dozor.cluster.nodes() == 3 end)

say("\nThree boxes read %d electricity meters. Each meter is a process of its own.", METERS)
dozor.supervisor.start("meters", { METERS })
switch_all "on" -- the last run left them off
dozor.sleep(PAUSE_MS)
show()
next_step()

say "Meter c-17 sends a telegram that nobody can read. Its process crashes."
local broken = dozor.supervisor.child("meters", "c-17").pid
dozor.cast(broken, { telegram = "#!?" })
wait_until("c-17 runs again", function()
  local child = dozor.supervisor.child("meters", "c-17")
  return child.status == "running" and child.pid ~= broken
end)
say("   Its supervisor has started it again. The other %d never noticed.", METERS - 1)
next_step()

say "All consumers are switched off, so that the sum stands still."
switch_all "off"
local before = add_up().kwh
say("   together they have counted %.4f kWh", before)
next_step()

say "Now somebody unplugs box-2: its program is killed without a warning."
dozor.sleep(PAUSE_MS / 2)
local began = dozor.now()
local unplugged
for _, node in ipairs(dozor.cluster.nodes()) do
  if node.name == "box-2" then unplugged = node.id end
end
pcall(dozor.spawn, "plug", {}, { node = unplugged })
wait_until("every meter is read again", function()
  local has_noticed = not dozor.supervisor.stats("meters").children_by_node[unplugged]
  return has_noticed and dozor.supervisor.count_children("meters").active == METERS
end)
say("   %.0f ms later all %d meters are read again:", dozor.now() - began, METERS)
local after = show()
if after ~= before then error(("it was %.17g kWh, and is %.17g now"):format(before, after)) end
say "   The sums are equal: nothing is lost, for each meter saves what it has counted."
next_step()

say "That was all. The meters are stopped, each in order."
dozor.supervisor.stop "meters"
print ""

local program, here = dozor.uv.exepath(), dozor.uv.cwd() .. "/"
if program:sub(1, #here) == here then program = program:sub(#here + 1) end
say "What to try next:"
for _, line in ipairs {
  { program .. " new shop", "a project of your own" },
  { program .. " up examples/meters/service.lua", "these meters as a service, until you stop it" },
  { "examples/meters/behaviors/meter.lua", "all that a meter is: change it, and run this again" },
} do
  say("   %-" .. #program + 35 .. "s %s", line[1], line[2])
end
dozor.shutdown(0)
