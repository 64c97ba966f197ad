--- pulse.lua - records a node's longest mailbox and slowest worker response over the last 24 hours. The
--- process "@pulse" probes the workers and stores the results in two rings. It exits when all the dashboard
--- and metrics servers that use it have exited.

local core = require "dozor.core"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local spawn = require "dozor.runtime.spawn"

local M = {}

local NAME = "dozor.pulse"
local EVERY_MS = 10000
local PROBE_MS = 60000 -- the timeout of a probe, and so the longest response time that is recorded
local SLOT_MS, SLOTS = { hour = 60000, day = 900000 }, 96 -- for each ring

---@class dozor.inspect.Slot the worst values in an interval
---@field at number the start of the interval, in Unix ms
---@field mailbox integer
---@field response_ms number

--- Adds the result of one probe to the rings.
---@param rings table<"hour"|"day", dozor.inspect.Slot[]> oldest first
function M.note(rings, now_ms, mailbox, response_ms)
  for period, ring in pairs(rings) do
    local at, slot = now_ms - now_ms % SLOT_MS[period], ring[#ring]
    if not slot or slot.at ~= at then
      slot = { at = at, mailbox = 0, response_ms = 0 }
      ring[#ring + 1] = slot
      if #ring > SLOTS then table.remove(ring, 1) end
    end

    slot.mailbox = math.max(slot.mailbox, mailbox)
    slot.response_ms = math.max(slot.response_ms, response_ms)
  end
end

--- Requests each worker's longest mailbox, and times the reply, which a worker sends between two turns.
--- Workers that run no application process are ignored.
local function probe(rings)
  nodes.at_once(core_request.call(core.system(), core_request.STATS_HOST).workers, function(worker)
    local began = core.now()
    local args = { thread = worker.index, by = "mailbox", limit = 1 }
    local ok, reply = pcall(core_request.call, core.system(), core_request.PROCESSES, args, PROBE_MS)
    if ok and not reply.list[1] then return end
    M.note(rings, core.wall_ms(), ok and reply.list[1].score or 0, core.now() - began)
  end, "infinity")
end

--- The body of the process "@pulse". Each call carries a server's pid to monitor, and returns the rings.
---@param first dozor.Pid
function M.run(first)
  local rings, servers = { hour = {}, day = {} }, { [first] = process.monitor(first) }

  local function keep_probing()
    while true do
      probe(rings)
      process.sleep(EVERY_MS)
    end
  end
  local prober = assert(spawn.hidden(keep_probing, nil, { link = true }))

  while next(servers) do
    local msg = process.receive "infinity"
    if msg.type == "call" then
      servers[msg.message] = servers[msg.message] or process.monitor(msg.message)
      process.reply(msg.from, rings)
    elseif msg.type == "down" then
      servers[msg.pid] = nil
    end
  end

  process.unlink(prober)
  process.kill(prober)
end

--- Returns this node's rings, and keeps the probes running until the process `server` exits.
---@param server dozor.Pid
---@return table<"hour"|"day", dozor.inspect.Slot[]>
function M.keep(server)
  if not process.whereis(NAME) then
    -- A remote query runs on a temporary worker, which is released soon, so "@pulse" needs its own.
    local options = { name = NAME, rank = "service", own_worker = process.node_of(server) ~= core.node() }
    spawn.unless_running("@pulse", { server }, options)
  end
  return process.call(NAME, server)
end

return M
