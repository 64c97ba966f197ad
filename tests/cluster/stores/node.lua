-- The script of a node. CHILD and MEET are columns of ../stores.txt, NAME is this node, and ALL lists the ids of all nodes.
local dozor = require "dozor"

local kind = os.getenv "CHILD"

local function connect_to_all()
  for address in os.getenv("ALL"):gmatch "@(%S+)" do
    dozor.cluster.connect(address)
  end
end

if os.getenv "MEET" == "connect" then
  connect_to_all()
  dozor.spawn(function()
    while true do
      dozor.sleep(300)
      connect_to_all()
    end
  end)
end

if kind == "scripted" then
  dozor.supervisor.start_shared(dofile "behaviors/totals.lua")
elseif kind ~= "shared" and os.getenv "NAME" == "a" then
  local deadline = dozor.now() + 60000
  while #dozor.cluster.nodes() < 3 do
    assert(dozor.now() < deadline, "the other nodes have not connected")
    dozor.sleep(50)
  end
  dozor.supervisor.start(dofile "behaviors/totals.lua")
end

dozor.receive "infinity"
