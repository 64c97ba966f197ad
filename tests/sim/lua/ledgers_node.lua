--- One node of ledgers.lua: its own ledger, a client for each ledger, a process that kills ledgers, and the checks.

local dozor = require "dozor"

local LEDGERS = { "a@127.0.0.1:4501", "b@127.0.0.1:4502" }
local TOLERANT = { max_restarts = 1000, within_ms = 1000 }

for _, node in ipairs(LEDGERS) do
  if node == dozor.node() then
    dozor.supervisor.start { name = node, children = { { id = "ledger", behavior = "ledger" } }, restart_intensity = TOLERANT }
  end
end

local function call(ledger, message, options) return dozor.call(dozor.address(ledger, "ledger"), message, options) end

--- Sends each number until it is acknowledged.
local function be_client(ledger)
  local client, number = dozor.node() .. " " .. math.random(2 ^ 40), 1
  while dozor.sim.phase() == "storm" do
    if pcall(call, ledger, client, { id = client .. " " .. number }) then
      dozor.sim.remember(ledger .. " " .. client, number)
      number = number + 1
    end
    dozor.sleep(math.random(400))
  end
end

local function kill_ledgers()
  while dozor.sim.phase() == "storm" do
    local ok, pid = pcall(dozor.whereis, dozor.address(LEDGERS[math.random(#LEDGERS)], "ledger"))
    if ok and pid then dozor.kill(pid) end
    dozor.sleep(math.random(4000))
  end
end

for _, ledger in ipairs(LEDGERS) do dozor.spawn(be_client, { ledger }) end
dozor.spawn(kill_ledgers)

dozor.sim.check("a ledger has each acknowledged entry once", function()
  local entries = {}
  for _, ledger in ipairs(LEDGERS) do entries[ledger] = call(ledger, "all") end
  for key, number in pairs(dozor.sim.remembered()) do
    local ledger, client = key:match "^(%S+) (.+)$"
    local count = entries[ledger][client] or 0 -- the entry after the last acknowledged one may be there too
    if count ~= number and count ~= number + 1 then return false, ("%s: %d were acknowledged, and it has %d"):format(key, number, count) end
  end
end)
