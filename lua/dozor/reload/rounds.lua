--- rounds.lua - divides the steps of a reload into *rounds*, whose steps the nodes run at the same
--- time. The nodes take turns by the rule for children (planned/waves.lua). Nothing here waits.

local util = require "dozor.runtime.util"
local waves = require "dozor.planned.waves"

local M = {}

local ALL = {} -- a key that is no behaviour's name

--- Returns the number of a step's restarts, by behaviour and under ALL. A node's own supervisor counts as one
--- child, because the other nodes may have the only other copies of each of its children.
local function restarts_of(step)
  local counts = {}
  for _, change in ipairs(step.changes) do
    if change.action == "restart" then
      if not step.is_shared then return { [ALL] = 1 } end
      local kind = change.behavior or ""
      counts[kind], counts[ALL] = (counts[kind] or 0) + 1, (counts[ALL] or 0) + 1
    end
  end
  return counts
end

--- Adds the rounds for the steps of one supervisor. Those that restart nothing come last.
local function add_turns(rounds, steps)
  local totals, quiet = {}, {}
  for _, step in ipairs(steps) do
    for kind, count in pairs(restarts_of(step)) do
      totals[kind] = (totals[kind] or 0) + count
    end
  end

  local room = {} -- how many more of each kind the last round may restart; none until one has been tried
  local function fits(counts)
    for kind, count in pairs(counts) do
      if waves.width(count) > (room[kind] or 0) then return false end
    end
    return true
  end

  for _, step in ipairs(steps) do
    local counts = restarts_of(step)
    if not fits(counts) then
      table.insert(rounds, {})
      for kind in pairs(room) do
        room[kind] = waves.width(totals[kind])
      end
    end

    table.insert(counts[ALL] and rounds[#rounds] or quiet, step)
    for kind, count in pairs(counts) do
      room[kind] = (room[kind] or 0) - waves.width(count)
    end
  end
  if quiet[1] then table.insert(rounds, quiet) end
end

--- Returns the rounds in their order. An undo takes the supervisors in reverse order.
---@param steps dozor.reload.Step[]
---@param is_undo? boolean
---@return dozor.reload.Step[][]
function M.of(steps, is_undo)
  local function order_of(step)
    -- Any message may start a template's child, so the template must change directly after the code.
    if step.has_template then return -math.huge end
    local order = is_undo and -step.order or step.order
    return step.action == "prepare" and order - 0.5 or order
  end

  local sorted, rounds = util.append({}, steps), {}
  util.stable_sort(sorted, order_of)
  for _, same_order in ipairs(util.group_by(sorted, order_of)) do
    add_turns(rounds, same_order)
  end
  return rounds
end

return M
