--- losses.lua - the losses that the table allows. Each quotes docs/look-up/guarantees.md, which must contain the quotation.
--- `keeps(cell)` is the number of messages at the beginning of the job that must arrive nevertheless.

local function is_one_of(value, ...)
  for _, choice in ipairs { ... } do
    if value == choice then return true end
  end
  return false
end

local function nothing() return 0 end

local function until_disturbed(cell) return cell.plan.crashes_at or cell.command_at end

local function a_full_mailbox(cell) return cell.mailbox_holds end

local function a_full_queue(cell)
  if cell.condition == "unable_to_start" then return cell.router_holds end
  return math.min(cell.mailbox_holds, until_disturbed(cell) or math.huge)
end

local function is_direct(cell) return is_one_of(cell.destination, "pid", "name", "group") end

local LOSSES = {
  {
    quotation = "A message to a pid or a name without a process is dropped silently.",
    applies = function(cell) return cell.is_absent and is_direct(cell) end,
    keeps = nothing,
  },
  {
    quotation = "its mailbox, except unhandled messages to its address",
    applies = function(cell) return cell.condition == "crashing" and is_direct(cell) end,
    keeps = until_disturbed,
  },
  {
    quotation = "A program that exits loses the casts that its child has taken",
    applies = function(cell) return cell.condition == "crashing" and cell.destination == "program" end,
    keeps = until_disturbed,
  },
  {
    -- A name stays on its node, C code finds a name's pid first, and a group's members are pids.
    quotation = "late messages to a pid",
    applies = function(cell)
      local follows_name = cell.destination == "name" and cell.condition == "restarting" and not cell.sender.cannot_pause
      return cell.command and is_direct(cell) and not follows_name
    end,
    keeps = until_disturbed,
  },
  {
    quotation = "A group's member [loses broadcasts](processes.md#broadcasts)** if its mailbox is full",
    applies = function(cell) return cell.destination == "group" and cell.plan.slow_ms end,
    keeps = a_full_mailbox,
  },
  {
    quotation = "the receiver has taken nothing for 15 s",
    applies = function(cell) return is_one_of(cell.condition, "stuck", "unable_to_start") end,
    keeps = a_full_queue,
  },
  {
    quotation = "the sender [cannot pause](processes.md#a-sender-waits)",
    applies = function(cell)
      local meets_vacancy = cell.sender.name == "init" and cell.destination == "name" and cell.command
      return cell.sender.cannot_pause or meets_vacancy or cell.condition == "calling" and cell.sender.has_one_turn
    end,
    keeps = a_full_queue,
  },
}

local M = {}

--- Returns how many of the cell's first messages must arrive. That is all of them, unless a loss applies.
function M.required_count(cell)
  for _, loss in ipairs(LOSSES) do
    if loss.applies(cell) then return math.min(loss.keeps(cell), cell.count) end
  end
  return cell.count
end

--- Raises an error unless the page contains every quotation.
function M.check_quotations(path)
  local file = assert(io.open(path))
  local page = file:read("*a"):gsub("%s+", " ")
  file:close()
  for _, loss in ipairs(LOSSES) do assert(page:find(loss.quotation, 1, true), "guarantees.md lacks: " .. loss.quotation) end
end

return M
