--- flood.lua - the messages of one cell, as every kind of sender sends them.
---
--- A job has `count` numbered messages of `bytes` each for the destination `to`, in batches of `batch`. A fifth of the way
--- through, and after each further fifth, it also has one message for a new bystander: a healthy child that is asleep.
--- If it has a `fatal_message`, the sender stays in its turn until that message has crashed the process `victim`.

local core = require "dozor.core"
local dozor = require "dozor"

local M = {}

M.BYSTANDERS = 5

--- The time in milliseconds, which all nodes agree on. The wall clocks of simulated nodes do not.
M.now = core.simulated and core.sim_true_wall_ms or dozor.wall_ms

local pads = {}

--- The form is that of a JSON-RPC notification, so that a program can receive it too.
local function message(job, n, sender)
  pads[job.bytes] = pads[job.bytes] or ("x"):rep(job.bytes)
  return { method = "note", params = { n = n, at = M.now(), sender = sender, pad = pads[job.bytes] } }
end

--- Whether a message for a bystander follows message `n`. Such a message would let the router run, so it never follows a fatal message.
local function has_bystander(job, n)
  if job.fatal_message then return n <= M.BYSTANDERS end
  return n % (job.count / M.BYSTANDERS) == 0
end

--- Calls `send(destination, message)` for each message of a batch. Returns the number of the next batch, if there is one.
function M.each_of_batch(job, batch, sender, send)
  local last = math.min(batch * job.batch, job.count)
  for n = (batch - 1) * job.batch + 1, last do
    send(job.to, message(job, n, sender))
    while n == job.fatal_message and dozor.alive(job.victim) do dozor.uv.sleep(1) end -- blocks, so the router cannot run
    if has_bystander(job, n) then
      send(dozor.address("bystanders", ("%s-%d"):format(job.id, n)), job.collector)
    end
  end
  return last < job.count and batch + 1 or nil
end

local function send(to, msg)
  if type(to) == "table" and to.group then return dozor.groups.send(to.group, msg) end
  dozor.cast(to, msg)
end

--- Sends one batch from the calling process, and returns the number of the next one.
function M.send_batch(job, batch) return M.each_of_batch(job, batch, dozor.self(), send) end

--- Calls `step(job, batch)`, which returns the number of the next batch, until there is none. The batch `gated_batch`
--- waits until the collector lets it pass.
function M.run(job, step)
  local batch = 1
  while batch do
    if batch == job.gated_batch then dozor.call(job.collector, "gate", "infinity") end
    batch = step(job, batch)
    if job.gap_ms then dozor.sleep(job.gap_ms) end
  end
end

return M
