--- dump.lua - `dozor dump`: shows what every thread of a node is doing.

local nodes = require "dozor.control.nodes"
local text = require "dozor.control.text"

local M = {}

local function show_turn(out, turn)
  out(
    "worker %d has been running %s for %s\n",
    turn.worker,
    turn.child or turn.pid or "a process",
    text.duration(turn.ms or 0)
  )

  if not turn.traceback then
    return out "  no traceback: the process is in C code or cannot be interrupted\n"
  end
  for line in turn.traceback:gmatch "[^\n]+" do
    if not line:find "^stack traceback" then out("  " .. line:gsub("^%s+", "") .. "\n") end
  end
end

---@param client dozor.control.Client
function M.dump(client)
  local replies, silent = nodes.query("dump", nil, client.options.node)
  for _, reply in ipairs(replies) do
    if client.options.json then
      reply.value.node = reply.node
      reply.value.turns = require("dozor.json").list(reply.value.turns)
      client.json(reply.value)
    else
      client.out("%s\n%s", reply.node, text.lines(reply.value.text))
      for _, turn in ipairs(reply.value.turns) do
        show_turn(client.out, turn)
      end
    end
  end

  nodes.print_silent(client.err, silent)
  return #silent > 0 and 1 or 0
end

return M
