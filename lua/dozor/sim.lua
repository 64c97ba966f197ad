--- sim.lua - `dozor.sim`: the checks that a script and its behaviours register for `dozor sim`.
---
--- Outside a simulation, checks are never run, so they can stay in the program's startup code.

local core = require "dozor.core"
local check = require "dozor.check"
local ports = require "dozor.runtime.ports"
local process = require "dozor.process"
local util = require "dozor.runtime.util"

local M = {}

local CHECK_INTERVAL_MS = 500
local CAUSE_TIMEOUT_MS = 50
local OPTIONS = { always = "boolean" }

--- The phase of the run: "storm" (faults are being injected), "calm" (all faults have healed) or "settled"
--- (the cluster has had time to recover). Returns nil outside a simulation.
---@return "storm"|"calm"|"settled"|nil
function M.phase() return core.sim_phase() end

--- The seed of this run; nil outside of a simulator.
---@return integer|nil
function M.seed() return core.sim_seed() end

--- The kinds of faults that this run injects, as a set; empty outside of a simulator.
---@return table<string, true>
function M.faults() return util.set_of(util.words(core.sim_faults() or "")) end

--- Adds a line to the trace of `dozor sim --trace`. Does nothing outside a simulation.
---@param text string
function M.note(text) core.sim_note(tostring(text)) end

local remembered, notes = {}, nil

local function open_notes()
  notes = notes
    or require("dozor.store.sim_file").open("notes", function(note) remembered[note[1]] = note[2] end)
  return notes
end

--- Stores a value, such as an acknowledged total, where the checks of all nodes can read it. The value
--- survives any fault of this node. Does nothing outside a simulation.
---@param key string
---@param value string|number|boolean
function M.remember(key, value)
  if type(key) ~= "string" then check.fail("key", "a string", key) end
  local kind = type(value)
  if kind ~= "string" and kind ~= "number" and kind ~= "boolean" then
    check.fail("value", "a string, a number or a boolean", value)
  end

  if core.simulated then open_notes():add({ key, value }, true) end
end

--- The values that `remember` has stored on any node, by key.
---@return table<string, string|number|boolean>
function M.remembered()
  if core.simulated then open_notes():catch_up() end
  return remembered
end

--- Fails the run, and names a failing step if the run has settled. A failed check ends the run before a
--- failing step would be reported, and often shows only its symptom. Earlier phases get no such cause,
--- because a fault could end this node while it waits for the store.
local function fail(number, why)
  if core.sim_phase() ~= "settled" then return core.sim_failed(number, why) end

  process.spawn(function() -- the first report ends the run, so this one matters only if the store hangs
    process.sleep(CAUSE_TIMEOUT_MS)
    core.sim_failed(number, why)
  end)

  local is_read, cause = pcall(ports.steps.describe_first)
  core.sim_failed(number, is_read and cause and ("%s\n  also, %s"):format(why, cause) or why)
end

local function run_check(number, fn)
  local ok, result, why = pcall(fn)
  if ok and result ~= false then return core.sim_held(number) end

  if not ok then why = result end
  if why == nil then why = "the check returned false" end
  fail(number, tostring(why))
end

local function watch(number, fn, always)
  while true do
    process.sleep(CHECK_INTERVAL_MS)
    if always or core.sim_phase() == "settled" then run_check(number, fn) end
  end
end

--- Registers a condition that must hold on this node once the run has settled. `fn` is called repeatedly in
--- its own process, and may call other processes. The run fails if `fn` raises an error, or returns false and
--- an optional reason.
---@param name string printed if the check fails
---@param fn fun(): boolean?, string?
---@param options? { always: boolean } `always` runs the check in every phase
function M.check(name, fn, options)
  if type(name) ~= "string" then check.fail("name", "a string", name) end
  check.func("fn", fn)
  if options ~= nil and type(options) ~= "table" then check.fail("options", "a table", options) end
  for key in pairs(options or {}) do
    if not OPTIONS[key] then check.fail("options." .. tostring(key), "one of: always", key) end
  end

  if not core.simulated then return end
  local always = options ~= nil and options.always == true
  local number = core.sim_check(name)
  process.spawn(function() watch(number, fn, always) end)
end

return M
