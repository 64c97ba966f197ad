--- senders.lua - the kinds of sender. `run(job, node, neighbour)` sends a whole job, and returns when it has been sent.
---   cannot_pause     it is C code
---   has_one_turn     it sends the whole job in one callback, and so answers no call meanwhile
---   is_remote        it runs on the other node
---   is_neighbour     it is the process `neighbour`, which the receiver has spawned on its own worker

local dozor = require "dozor"
local flood = require "flood"
local test = require "dozor.test"

local function call_for_each_batch(dest, job)
  flood.run(job, function(_, batch) return dozor.call(dest, { job = job, batch = batch }, "infinity") end)
end

local function plain(job)
  flood.run(job, function(_, batch)
    local next_batch, call = flood.send_batch(job, batch), dozor.receive(0)
    if call then dozor.reply(call.from, true) end
    return next_batch
  end)
end

local function native(job)
  local pid = dozor.spawn "native_sender"
  flood.run(job, function(_, batch)
    local list = {}
    local next_batch = flood.each_of_batch(job, batch, pid, function(to, message)
      table.insert(list, to)
      table.insert(list, message)
    end)
    dozor.call(pid, list, "infinity")
    return next_batch
  end)
  dozor.stop(pid)
end

local function remote(job, other_node)
  local pid = dozor.spawn("turn_sender", {}, { node = other_node })
  call_for_each_batch(pid, job)
  dozor.stop(pid)
end

local function beside_receiver(job, _, neighbour)
  dozor.call(neighbour, { method = "all", job = job }, "infinity")
  dozor.stop(neighbour)
end

local function in_init(job) dozor.stop(dozor.spawn("turn_sender", { job, "init" }, { timeout_ms = "infinity" })) end

local function in_durable_turns(job) call_for_each_batch(dozor.address("durable_senders", job.id), job) end

local function in_http_handler(job)
  test.equal(test.request("turn_sender", "POST /", { args = { job }, timeout_ms = 3600000 }).status, 200)
end

return {
  { name = "plain", run = plain },
  { name = "neighbour", run = beside_receiver, has_one_turn = true, is_neighbour = true },
  { name = "init", run = in_init, has_one_turn = true },
  { name = "durable", run = in_durable_turns },
  { name = "http", run = in_http_handler, has_one_turn = true },
  { name = "native", run = native, cannot_pause = true },
  { name = "remote", run = remote, is_remote = true },
}
