--- values.lua - builds values of every kind that the API returns, wherever a program needs them.
---
--- A value may contain objects and new pids, so the generator gives only its *recipe*, which is plain data. Pids and refs differ
--- between two runs. The director therefore learns each one's label, which is the same in both runs.

local classes = require "restart.classes"
local director = require "director"
local dozor = require "dozor"

local M = {}

---@class restart.Recipe
---@field kind string a key of `M.LEAVES` or of `M.CONTAINERS`
---@field label string unique in its program
---@field choice integer selects among the values of the kind
---@field parts? restart.Recipe[] of a container

local HOUR_MS = 3600 * 1000

local function pick(recipe, list) return list[recipe.choice % #list + 1] end

local function labelled(recipe, value)
  director.label(value, recipe.label)
  return value
end

local function new_pid(recipe, is_live)
  return labelled(recipe, dozor.spawn(function() return is_live and dozor.sleep "infinity" end))
end

local function error_of(fn, ...) return (select(2, pcall(fn, ...))) end

-- ------------------------------------------------------------------------------------------------------------------------ leaves

--- A value that can be used again is in a field that is named after its kind; see `USES` in observe.lua.
---@type table<string, fun(recipe: restart.Recipe): any>
M.LEAVES = {}

function M.LEAVES.scalar(recipe)
  return pick(recipe, { true, false, 0, -0, 7, -1.5, 2 ^ 53, 1e-7, 1e22, math.huge, 0 / 0, "", "text", "\0\255", "<a@b:1/2.3.4>" })
end

function M.LEAVES.integer(recipe)
  return pick(recipe, { 5LL, 5ULL, -5LL, 9007199254740993LL, -9223372036854775807LL - 1, 18446744073709551615ULL })
end

function M.LEAVES.json(recipe) return dozor.json.decode(pick(recipe, { "[]", "{}", '{"a":[],"b":{}}', "[[],1]" })) end

function M.LEAVES.local_pid(recipe) return new_pid(recipe, true) end

function M.LEAVES.dead_pid(recipe) return new_pid(recipe, false) end

function M.LEAVES.remote_pid(recipe) return { echo = labelled(recipe, director.spawn_echo()) } end

function M.LEAVES.dead_remote_pid(recipe)
  local pid = director.spawn_echo()
  dozor.stop(pid)
  return { echo = labelled(recipe, pid) }
end

function M.LEAVES.set_of_pids(recipe)
  return { [new_pid(recipe, false)] = true, [labelled({ label = recipe.label .. " remote" }, director.spawn_echo())] = true }
end

-- A monitor and a timer end with their process or their node, so only a monitor or timer that has already ended behaves the same
-- in both runs.
function M.LEAVES.monitor(recipe)
  local ref = dozor.monitor(director.spawn_echo())
  dozor.demonitor(ref)
  return { monitor = labelled(recipe, ref) }
end

function M.LEAVES.timer(recipe)
  local timer = dozor.send_after(HOUR_MS, "nobody", "never")
  dozor.cancel_timer(timer)
  return { timer = labelled(recipe, timer) }
end

function M.LEAVES.address(recipe) return { address = dozor.address("ledgers", pick(recipe, { "a", "b c", "<ü>" })) } end

--- A reference cannot be sent or saved, so the value contains only the reference's text, and the error from an attempt to send
--- it.
function M.LEAVES.reference(recipe)
  local reference = pick(recipe, { dozor.ref, dozor.queue })("ledgers", "a")
  return { tostring(reference), error_of(dozor.send, "nobody", reference) }
end

function M.LEAVES.error(recipe) return error_of(dozor.sleep, pick(recipe, { "long", -1 })) end

function M.LEAVES.error_with_pid(recipe)
  local pid = labelled(recipe, director.spawn_echo())
  dozor.stop(pid)
  return error_of(dozor.call, pid, "hello")
end

function M.LEAVES.refusal(recipe)
  return error_of(dozor.call, dozor.address("ledgers", "a"), { refuse = new_pid(recipe, false) }, { retry = true, timeout_ms = HOUR_MS })
end

-- -------------------------------------------------------------------------------------------------------------------- containers

---@type table<string, fun(first: any, second: any): table>
M.CONTAINERS = {}

function M.CONTAINERS.list(first, second) return { first, second } end

function M.CONTAINERS.map(first, second) return { first = first, [2.5] = second, [false] = "a boolean key" } end

function M.CONTAINERS.shared(first, second)
  local shared = { first }
  return { one = shared, other = { shared, second } }
end

for idiom, new in pairs(classes.new) do
  M.CONTAINERS[idiom] = function(first, second) return new { first, second } end
end

--- Builds the value of a recipe. Waits.
---@param recipe restart.Recipe
---@return any
function M.build(recipe)
  if not recipe.parts then return M.LEAVES[recipe.kind](recipe) end
  return M.CONTAINERS[recipe.kind](M.build(recipe.parts[1]), M.build(recipe.parts[2]))
end

return M
