-- node.lua: the script of both nodes. Node a runs the row ROW at the size SIZE, and prints the result.
local dozor = require "dozor"
local nodes = require "nodes"
local peers = require "peers"
local rows = require "rows"

local function run_row()
  for _, row in ipairs(rows) do
    if row.name == os.getenv "ROW" then
      for _ = 1, row.rounds or 1 do row.run(tonumber(os.getenv "SIZE")) end
    end
  end
end

dozor.spawn(function()
  peers.end_with_input()

  if dozor.node():match "^a@" then
    local ok, err = pcall(run_row)
    print("RESULT " .. dozor.json.encode(ok and nodes.measured or { error = tostring(err) }))
  else
    print("NODE " .. dozor.node())
  end
  io.stdout:flush()
  while true do dozor.receive "infinity" end
end)
