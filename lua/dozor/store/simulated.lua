--- simulated.lua - the agent of a simulated host: a process that runs the agent's own loop, with a disk of
--- the simulator below it. In the storm commits take their time, and fail while the simulator says so.

local core = require "dozor.core"
local agent = require "dozor.store.agent"
local buffer = require "string.buffer"
local memory = require "dozor.store.memory"
local process = require "dozor.process"
local sim_file = require "dozor.store.sim_file"

local M = {}

local COMMIT_MS, LATE_MS = 2, 600 -- at most, each way
local ONE_IN = 50 -- commits that are late
local KILLED_ONE_IN = 8 -- failures

local function take_time()
  if core.sim_phase() ~= "storm" then return end
  process.sleep(math.random() * (math.random(ONE_IN) == 1 and LATE_MS or COMMIT_MS))
end

--- Opens a store with the interface that agent.lua expects.
local function open()
  local records = memory.open()
  local file = sim_file.open("store", function(batch) return records:commit(batch) end)
  local flush = core.store_flush or core.store:find "^postgresql://" ~= nil
  local engine = { look_after = function() file:flush() end }
  function engine.commit(_, batch)
    take_time()
    local results = file:add(batch, flush)
    take_time()
    if results then return results end
    if math.random(KILLED_ONE_IN) == 1 then process.exit "killed" end
    error({ message = "the simulated store can save nothing", fatal = false }, 0)
  end
  return engine
end

--- The simulated agent's socket: its mailbox, and a function that receives its answers.
local function host_of(hear)
  local came
  local host = { now_ms = core.now, pause = process.sleep }
  function host.wait_readable(timeout_ms)
    came = came or process.receive(timeout_ms)
    return came ~= nil
  end
  function host.read(input)
    input:put(came or process.receive())
    came = nil
    return true
  end
  function host.write(value)
    hear(value)
    return true
  end
  return host
end

--- Starts the agent; it ends with the process that did, and the other way round.
---@param hear fun(value: any) gets what the agent writes
---@return { write: fun(self: table, bytes: string) } pipe
function M.start(hear)
  core.spawn_hidden(function() agent.serve(open(), host_of(hear), buffer.new()) end)
  local pid = core.result()
  process.link(pid)
  return { write = function(_, bytes) process.send(pid, bytes) end }
end

return M
