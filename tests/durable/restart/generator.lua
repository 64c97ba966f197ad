--- generator.lua - turns a seed into a program: a list of steps, each with the disturbances that precede or interrupt it.

local values = require "restart.values"

local M = {}

M.KEEPERS = { "ann", "bob" }
M.LEDGERS = { "a", "b" }

local STEP_COUNT = 24
local SLOTS = { "left", "middle", "right" }
local STAGES = { "build", "build", "work", "work", "fail", "call", "refusal", "enqueue", "map", "children" }

---@class restart.Step
---@field kind string a function of steps.lua, which reads the other fields
---@field label string
---@field before? string the disturbance before the step; see cluster.lua
---@field fault? "crash"|"kill"|"restart" ends the first attempt of the step's work, after that has changed another entity

local function sorted_keys(map)
  local keys = {}
  for key in pairs(map) do
    table.insert(keys, key)
  end
  table.sort(keys)
  return keys
end

local LEAVES, CONTAINERS = sorted_keys(values.LEAVES), sorted_keys(values.CONTAINERS)

local Generator = {}
Generator.__index = Generator

function Generator:number(low, high)
  self.state = self.state * 48271 % 2147483647
  return low + math.floor(self.state / 16) % (high - low + 1)
end

function Generator:pick(list) return list[self:number(1, #list)] end

function Generator:label()
  self.label_count = self.label_count + 1
  return "#" .. self.label_count
end

---@return restart.Recipe
function Generator:recipe(depth)
  local recipe = { label = self:label(), choice = self:number(0, 9999) }
  if depth == 0 or self:number(1, 5) == 1 then
    recipe.kind = self:pick(LEAVES)
  else
    recipe.kind = self:pick(CONTAINERS)
    recipe.parts = { self:recipe(depth - 1), self:recipe(depth - 1) }
  end
  return recipe
end

-- ------------------------------------------------------------------------------------------------------------------------- steps

--- Each function completes a step that has a keeper, a slot, a ledger and a recipe. It may change the step's kind.
local COMPLETE = {}

function COMPLETE.share(g, step) step.source = g:pick(SLOTS) end

function COMPLETE.keep_reference(g, step) step.reference = g:pick { "ref", "queue" } end

function COMPLETE.with_id(g, step)
  step.sender = g:pick { "build", "keep", "enqueue" }
  table.insert(g.repeatable, step.label)
end

function COMPLETE.again(g, step)
  if not g.repeatable[1] then
    step.kind = "with_id"
    return COMPLETE.with_id(g, step)
  end
  step.repeats = g:pick(g.repeatable)
  step.is_changed = g:number(1, 4) == 1
end

function COMPLETE.work(g, step)
  step.sender = g:pick { "call", "call_with_id", "message" }

  -- A call through a plain reference is not repeated after its own crash.
  step.fault = g:pick { "kill", "restart", step.sender ~= "call" and "crash" or "kill" }
end

function COMPLETE.alarm(g, step)
  step.fault = g:pick { "crash", "crash", "kill", "restart" }
  step.delays_ms = {}
  for i = 1, g:number(1, 3) do
    step.delays_ms[i] = g:pick { 0, 200 }
  end
end

function COMPLETE.timers(g, step) step.cancels_latest = g:number(1, 3) == 1 end

--- Starts a workflow, or gives the running one its next signal.
function COMPLETE.flow(g, step)
  local flow = g.flow
  if flow and flow.done < #flow.stages then
    flow.done = flow.done + 1
    step.kind, step.flow, step.number, step.is_last = "signal", flow.id, flow.done, flow.done == #flow.stages
    step.label = flow.stages[flow.done].label
    if flow.stages[flow.done].kind == "work" then step.fault = g:pick { "crash", "kill", "restart" } end
    return
  end

  step.stages = {}
  for i = 1, g:number(2, 4) do
    step.stages[i] =
      { kind = g:pick(STAGES), label = g:label(), recipe = g:recipe(2), ledger = g:pick(M.LEDGERS), choice = g:number(0, 9999) }
  end
  g.flow = { id = "flow " .. step.label, stages = step.stages, done = 0 }
  step.flow = g.flow.id
  table.insert(g.repeatable, step.label)
end

--- Returns a list in which each key occurs as often as its weight says.
local function weighted(weights)
  local list = {}
  for _, key in ipairs(sorted_keys(weights)) do
    for _ = 1, weights[key] do
      table.insert(list, key)
    end
  end
  return list
end

local KINDS = weighted {
  build = 5, keep = 1, share = 2, keep_reference = 1, refuse = 1, use = 3, with_id = 2, again = 3, work = 2, alarm = 2, timers = 3, flow = 6,
}
local DISTURBANCES = weighted { none = 10, sleep = 2, kill = 2, move = 3, stop_node = 1, crash_node = 1, crash_all = 1 }

---@return restart.Step
function Generator:step(kind, before)
  local step = { kind = kind, label = self:label(), before = before or self:pick(DISTURBANCES) }
  step.keeper, step.slot, step.ledger = self:pick(M.KEEPERS), self:pick(SLOTS), self:pick(M.LEDGERS)
  step.recipe = self:recipe(self:number(1, 3))
  if COMPLETE[kind] then COMPLETE[kind](self, step) end
  return step
end

--- Returns the program of a seed. It ends with a restart of all nodes, after which everything that was saved is used.
---@param seed integer
---@return restart.Step[]
function M.program(seed)
  local g = setmetatable({ state = seed % 2147483646 * 7919 % 2147483646 + 1, label_count = 0, repeatable = {} }, Generator)
  local steps = {}
  local function add(kind, before) table.insert(steps, g:step(kind, before)) end

  for _ = 1, STEP_COUNT do
    add(g:pick(KINDS))
  end

  add "timers"
  add("use", "crash_all")
  add("timers", "none")
  add("again", "none")
  while g.flow and g.flow.done < #g.flow.stages do
    add("flow", "none")
  end
  add("read_ledgers", "none")
  return steps
end

return M
