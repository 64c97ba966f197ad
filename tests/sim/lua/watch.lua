--- Monitors and calls short-lived processes on every node. Every operation must finish, and no cancelled monitor may fire.

local dozor = require "dozor"

local begun, ended, unwanted = 0, 0, 0

local function begin(work)
  begun = begun + 1
  dozor.spawn(function()
    work()
    ended = ended + 1
  end)
end

local function short_lived()
  return dozor.spawn(function() dozor.receive(math.random(50)) end)
end

local function watch()
  dozor.monitor(short_lived())
  dozor.receive()
end

local function watch_and_give_up()
  dozor.demonitor(dozor.monitor(short_lived()))
  if dozor.receive(200) ~= nil then unwanted = unwanted + 1 end
end

--- A call to a process that has exited must fail immediately, without waiting for the timeout.
local function ask_the_dead()
  local pid = short_lived()
  dozor.sleep(100)
  local answered, err = pcall(dozor.call, pid, "are you there?", 10000000)
  assert(not answered and err.code == "noproc")
end

dozor.spawn(function()
  while true do
    dozor.sleep(100 + math.random(400))
    if dozor.sim.phase() == "storm" then
      begin(watch)
      begin(watch_and_give_up)
      begin(ask_the_dead)
    end
  end
end)

dozor.sim.check("every started operation has finished", function()
  return begun == ended, ("%d begun, %d ended"):format(begun, ended)
end)

dozor.sim.check("no message arrives after a cancellation", function()
  return unwanted == 0, unwanted .. " came"
end)
