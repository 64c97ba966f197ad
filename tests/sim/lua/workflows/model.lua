--- How each plan of workflows.lua must end. The model knows neither the engine nor the faults.

local M = {}

---@class Ending
---@field trail string[] the outcome of each act, and then the signals that were left for the end
---@field effects table<string, 1> what the till has got
---@field legs table<string, string> the status of each child workflow
---@field signals table<string, 1> the value of each signal

local outcome = {}

function outcome.step(act) return act.is_final and "step_failed" or act.tag end

local function run_leg(item, ending)
  ending.effects[item.tag] = 1
  ending.legs[item.tag] = item.is_final and "failed" or "done"
end

local function run_list(act, ending, run_item)
  local words = {}
  for i, item in ipairs(act.items) do
    words[i] = item.is_final and "declined" or item.tag
    if run_item then run_item(item, ending) end
    if item.is_final and act.is_strict then return "step_failed " .. table.concat(words, " ") end
  end
  return table.concat(words, " ")
end

function outcome.map(act, ending) return run_list(act, ending) end

function outcome.children(act, ending) return run_list(act, ending, run_leg) end

function outcome.child(act, ending)
  run_leg(act, ending)
  return act.is_final and "declined" or act.tag
end

function outcome.call(act, ending)
  if act.is_refused then return "closed" end
  ending.effects[act.tag] = 1
  return act.tag
end

function outcome.enqueue(act, ending)
  ending.effects[act.tag] = 1
  return "sent"
end

function outcome.sleep() return "slept" end

function outcome.continue() return "continued" end

local function signal(ending, name, act)
  local value = name .. " " .. act.tag
  ending.signals[value] = 1
  return value
end

function outcome.choice(act, ending, left)
  table.insert(left, signal(ending, act.names[2], act))
  return signal(ending, act.names[1], act)
end

function outcome.expiry(act, ending, left)
  table.insert(left, signal(ending, "late", act))
  return "expired"
end

function outcome.deadline(act, ending, left, facts)
  local value = signal(ending, act.name, act)
  if not facts.has_missed(act) then return value end
  table.insert(left, value)
  return "expired"
end

function outcome.hold(act, ending) return signal(ending, "go", act) end

function outcome.cancel(act, ending)
  for i = 1, act.during == "children" and act.max_concurrency or 0 do
    ending.effects[act.items[i].tag] = 1
    ending.effects["undo " .. act.items[i].tag] = 1
    ending.legs[act.items[i].tag] = "cancelled"
  end
  ending.effects["undo " .. act.tag] = 1
  return "cancelled"
end

--- A fault may delay a client, so `facts.has_missed(act)` says whether a signal has missed its deadline for that reason.
--- `facts.version_of(index)` is the version of the run that begins with that act.
---@return Ending
function M.ending_of(plan, facts)
  local ending, left = { trail = {}, effects = {}, legs = {}, signals = {} }, {}
  local version, whole = facts.version_of(1), { tag = plan.id }
  if plan.has_early_signal then table.insert(left, signal(ending, "early", whole)) end
  if plan.has_unread_signal then signal(ending, "unread", whole) end
  for i, act in ipairs(plan.acts) do
    if version == 2 then ending.effects["stamp " .. act.tag] = 1 end
    ending.trail[i] = outcome[act.kind](act, ending, left, facts)
    if act.kind == "continue" then version = facts.version_of(i + 1) end
  end
  table.insert(left, signal(ending, "finish", whole))
  table.move(left, 1, #left, #ending.trail + 1, ending.trail)
  return ending
end

return M
