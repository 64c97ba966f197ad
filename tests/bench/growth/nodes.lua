--- nodes.lua - lets a row on node a start and kill node b, and measure the CPU time of both.
local dozor = require "dozor"
local bench = require "bench"
local shell = require "shell"

local M = {}

--- The sums of all calls of `measure`.
M.measured = { cpu_ms = 0, wall_ms = 0 }

local peer -- node b, while it runs

local function is_up(id)
  local node = dozor.cluster.node(id)
  return node and node.status == "up"
end

--- Starts node b, waits until it has joined, and returns its id.
function M.start_peer()
  local command = { dozor.uv.exepath(), "up", "--node", "b", "--log-level", "error", "--store-flush", "false", "cluster.lua" }
  local program, id = shell.start(command, "NODE (%S+)\n")
  bench.wait_until(function() return is_up(id) end, "node b")
  peer = { program = program, id = id, clock = dozor.spawn("worker", {}, { node = id }) }
  return id
end

--- Kills node b, and waits until this node has noticed.
function M.kill_peer()
  shell.stop(peer.program)
  bench.wait_until(function() return not is_up(peer.id) end, "the loss of node b")
  peer = nil
end

--- Runs fn, adds its cost to `measured`, and returns its result. Node b counts unless fn kills it.
function M.measure(fn)
  collectgarbage() -- the garbage of the set-up
  local peer_cpu = peer and dozor.call(peer.clock, "cpu")
  local began, cpu = bench.now(), bench.cpu()
  local result = fn()

  local seconds = bench.cpu() - cpu
  if peer then seconds = seconds + dozor.call(peer.clock, "cpu") - peer_cpu end
  M.measured.cpu_ms = M.measured.cpu_ms + seconds * 1000
  M.measured.wall_ms = M.measured.wall_ms + (bench.now() - began) * 1000
  return result
end

return M
