--- load.lua - reads the meters of service.lua as fast as they reply, and prints the rate once a second.
--- Run: dozor run examples/meters/load.lua [SECONDS]

local dozor = require "dozor"
local boxes = require "boxes"

local SECONDS, READERS = tonumber((...)) or 10, 20

dozor.cluster.start { node_name = "load", port = 0, seeds = { boxes[1].id, boxes[2].id, boxes[3].id } }
if not dozor.supervisor.is_running "meters" then error("start the meters: dozor up examples/meters/service.lua", 0) end

local replies, slowest_ms = 0, 0

local function read_meters()
  while true do
    local began = dozor.now()
    dozor.call(dozor.address("meters", "c-" .. math.random(boxes.meters)), "read", { retry = true })
    replies, slowest_ms = replies + 1, math.max(slowest_ms, dozor.now() - began)
  end
end

for _ = 1, READERS do dozor.spawn(read_meters, {}, { link = true }) end
for _ = 1, SECONDS do
  dozor.sleep(1000)
  print(("%7d replies, the slowest after %d ms"):format(replies, slowest_ms))
  replies, slowest_ms = 0, 0
end
dozor.shutdown(0)
