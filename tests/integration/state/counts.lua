--- counts.lua - the first node of storm.lua. It keeps adding to the meters, and tracks a lower and an upper bound for each total.

local dozor = require "dozor"
local S, uv = dozor.supervisor, dozor.uv

local METERS = tonumber(os.getenv "STORM_METERS")
local END = dozor.now() + tonumber(os.getenv "STORM_MS")
local CLIENTS = 50
local storm = { name = "storm", node = ("storm-2@127.0.0.1:%d"):format(os.getenv "STORM_PORT" + 1) } -- the supervisor

local least, most = {}, {} -- the acknowledged additions, and all attempted additions
for i = 1, METERS do least[i], most[i] = 0, 0 end

while not S.is_running(storm) do dozor.sleep(10) end

local function add(i, kwh)
  local child = S.child(storm, "m-" .. i)
  return dozor.call(child.pid, kwh, 5000)
end

local kills, answered, me = { node = 0, agent = 0 }, 0, dozor.self()

--- The storm lasts at least its configured time. On a slow machine, it continues until enough kills and calls have happened.
local function is_over()
  return dozor.now() >= END and kills.node > 0 and kills.agent > 0 and answered > METERS / 10
end

for _ = 1, CLIENTS do
  dozor.spawn(function()
    while not is_over() do
      local i = math.random(METERS)
      most[i] = most[i] + 1
      if pcall(add, i, 1) then least[i], answered = least[i] + 1, answered + 1 end
    end
    dozor.send(me, "done")
  end)
end

--- Returns a map from each OS pid to its parent's pid.
local function parents()
  local found = {}
  for name in io.popen "ls /proc":lines() do
    local file = name:find "^%d+$" and io.open("/proc/" .. name .. "/stat")
    if file then
      found[tonumber(name)] = tonumber((file:read "*a" or ""):match "%) %S (%d+)")
      file:close()
    end
  end
  return found
end

--- Kills another node, or an agent of any node in this storm.
local function kill_one()
  local parent, me_here, victims = parents(), uv.os_getpid(), {}
  local wanted = math.random(2) == 1 and "node" or "agent"
  local launcher = parent[me_here]
  for pid, its in pairs(parent) do
    if wanted == "node" and its == launcher and pid ~= me_here then victims[#victims + 1] = { "node", pid } end
    if wanted == "agent" and parent[its] == launcher then victims[#victims + 1] = { "agent", pid } end
  end
  local victim = victims[math.random(#victims)]
  if victim and uv.kill(victim[2], "sigkill") == 0 then kills[victim[1]] = kills[victim[1]] + 1 end
end

while not is_over() do
  dozor.sleep(math.random(100, 600))
  kill_one()
end
for _ = 1, CLIENTS do dozor.receive() end

local sum, wrong = 0, 0
for i = 1, METERS do
  local ok, kwh
  repeat
    ok, kwh = pcall(add, i, 0)
    if not ok then dozor.sleep(50) end
  until ok
  sum = sum + kwh
  if kwh < least[i] or kwh > most[i] then
    wrong = wrong + 1
    print(("m-%d has counted %d, acknowledged are %d, asked was for %d"):format(i, kwh, least[i], most[i]))
  end
end
print(("%d nodes and %d agents were killed; %d changes acknowledged, the sum is %d"):format(kills.node, kills.agent, answered, sum))
dozor.shutdown(wrong == 0 and 0 or 1)
