--- judge.lua - the rules that every cell must follow. A record is what run.lua has collected:
---   got          the messages in the order of their arrival, as { number, time of sending, time of arrival }
---   bystanders   how many bystanders (flood.lua) have received their message
---   called       the outcome of the receiver's call to its sender
---   sending_ms   how long the sender has taken

local core = require "dozor.core"
local flood = require "flood"
local losses = require "losses"

local function check_order(got)
  for i = 2, #got do
    assert(got[i][1] > got[i - 1][1], ("message %d has arrived after %d"):format(got[i][1], got[i - 1][1]))
  end
end

local function check_losses(cell, got)
  for n = 1, losses.required_count(cell) do
    assert(got[n] and got[n][1] == n, ("message %d is lost; %d of %d have arrived"):format(n, #got, cell.count))
  end
end

--- At each arrival, counts the messages that had been sent but had not arrived yet, and checks that count against the cell's limit.
local function check_memory(cell, got)
  local sent = 0
  for i, arrival in ipairs(got) do
    while got[sent + 1] and got[sent + 1][2] < arrival[3] do sent = sent + 1 end
    assert(sent - i <= cell.most_waiting, ("%d messages were waiting, but %d may"):format(sent - i, cell.most_waiting))
  end
end

--- Raises an error that names the broken rule.
return function(cell, record)
  check_order(record.got)
  check_losses(cell, record.got)
  check_memory(cell, record.got)
  assert(record.bystanders == flood.BYSTANDERS, ("only %d bystanders have had their message"):format(record.bystanders))

  if cell.condition == "calling" then
    assert(record.called and record.called ~= "timeout", "the sender has paused for a receiver that was calling it")
  elseif cell.condition == "stuck" or cell.condition == "unable_to_start" then
    local limit_ms = core.stuck_ms + 2000
    assert(record.sending_ms < limit_ms, ("the sender was held up for %d ms"):format(record.sending_ms))
  end
end
