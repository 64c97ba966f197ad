--- conditions.lua - what happens to a cell's receiver. `prepare(cell, random)` adds to the cell:
---   plan.slow_count, plan.slow_ms   the first messages each take that long
---   plan.crashes_at, plan.calls_at  the receiver crashes, or calls its sender, when it gets that message. Unless it is a
---                                   program, it crashes again at the next multiples of that number
---   restart_ms                      how long each start after the first one takes
---   is_absent                       the child is not running when the messages begin, and its start takes `start_ms`
---   fails_for_ms                    its starts fail for that long
---   command, command_at             the words of a command, and the message after which it begins
---   has_elder                       the receiver depends on a sibling, during whose start its name is vacant
---   gated_batch                     the sender holds this batch back, so that the rest of the job meets the crash or the new start

local core = require "dozor.core"

--- Returns the number of a message that the receiver gets while its sender is pausing.
local function early_message(cell, random) return random(2, cell.count / 10) end

--- May give the cell a `gated_batch`. If it does, returns the number of messages before that batch.
local function add_gate(cell, random)
  if cell.is_program or random(1, 3) == 1 and core.simulated then return nil end
  cell.gated_batch = math.ceil(cell.count / 10 / cell.batch) + 1
  return (cell.gated_batch - 1) * cell.batch
end

local function set_command(cell, random, ...)
  cell.restart_ms, cell.command, cell.command_at = random(0, 2000), { ... }, early_message(cell, random)
  add_gate(cell, random)
end

local function set_crash(cell, random)
  local before_gate = add_gate(cell, random)
  cell.plan.crashes_at = before_gate and before_gate + 1 or early_message(cell, random)
  cell.restart_ms = random(0, 1) * 500
end

return {
  { name = "busy", prepare = function() end },
  {
    name = "very_slow",
    prepare = function(cell, random)
      cell.plan.slow_count = cell.is_program and 1 or 5
      cell.plan.slow_ms = cell.is_program and core.slow_ms + 1000 or random(core.slow_ms + 1000, core.stuck_ms - 1000)
    end,
  },
  {
    name = "stuck",
    is_simulated = true,
    prepare = function(cell) cell.plan.slow_count, cell.plan.slow_ms = 1, 3 * core.stuck_ms end,
  },
  { name = "crashing", prepare = set_crash },
  {
    name = "restarting",
    prepare = function(cell, random)
      cell.has_elder = not cell.is_program and (cell.destination == "name" or random(0, 1) == 1)
      set_command(cell, random, "restart", cell.has_elder and cell.id .. "/elder" or cell.path)
    end,
  },
  { name = "moving", prepare = function(cell, random) set_command(cell, random, "move", cell.path, cell.spare_node) end },
  { name = "asleep", prepare = function(cell, random) cell.is_absent, cell.start_ms = true, random(0, 3) * 4000 end },
  {
    name = "failing_briefly",
    prepare = function(cell, random) cell.is_absent, cell.fails_for_ms = true, cell.is_program and 1000 or random(1000, 6000) end,
  },
  {
    name = "unable_to_start",
    is_simulated = true,
    prepare = function(cell) cell.is_absent, cell.fails_for_ms = true, 4 * core.stuck_ms end,
  },
  {
    name = "calling",
    is_simulated = true, -- a program cannot call
    prepare = function(cell)
      cell.plan.slow_count, cell.plan.slow_ms = 1, core.slow_ms + 1000 -- meanwhile the mailbox becomes nearly full
      cell.plan.calls_at = 1
    end,
  },
}
