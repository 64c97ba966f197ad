--- workflows.lua - what the tests of dozor.workflow share. The workflow under test is orders/1.

local dozor = require "dozor"
local alarms = require "dozor.inspect.alarms"
local coordinator = require "dozor.routing.coordinator"
local history = require "dozor.durable.history"
local store = require "dozor.store.client"
local test = require "dozor.test"

local M = { DAY_MS = 24 * 3600 * 1000, STOCK = dozor.address("stock", "main") }

local deferred
dozor.behaviors.register("stock", {
  durable = { "taken", "notes" },
  init = function() return { taken = 0, notes = {} } end,
  handle_call = function(message, stock, from)
    if message == "get" then return stock end
    if message == "sold out" then return dozor.reply_error(from, { code = "sold_out", left = 0 }) end
    stock.taken = stock.taken + 1
    if message == "defer" then
      deferred = from
      return dozor.NOREPLY
    end
    if message == "reply" then dozor.reply(deferred, "late") end
    return stock.taken
  end,
  handle_cast = function(note, stock) table.insert(stock.notes, note) end,
})

local behavior_count, specs = 0, {}

--- Starts a supervisor whose children have this behaviour, and sleep after a second.
function M.start_shared(name, behavior, spec)
  behavior_count = behavior_count + 1
  dozor.behaviors.register("scripted_" .. behavior_count, behavior)
  spec = spec or { idle_timeout_ms = 1000 }
  spec.name = name
  spec.child_template = { behavior = "scripted_" .. behavior_count }
  specs[name] = spec
  dozor.supervisor.start_shared(spec)
end

function M.start_again(name) dozor.supervisor.start_shared(specs[name]) end

--- Gives "orders" and its child another behaviour.
function M.deploy(behavior)
  dozor.supervisor.stop "orders"
  coordinator.call("adopt", { key = "orders/1", behavior = "scripted_" .. behavior_count + 1 })
  M.start_shared("orders", behavior)
end

--- Starts "orders" and "stock". To deploy new code, replace `M.run` and let the workflow sleep.
function M.define(run, definition)
  M.run = run
  definition = definition or {}
  function definition.run(flow, state) return M.run(flow, state) end
  M.start_shared("orders", dozor.workflow(definition))
  dozor.supervisor.start_shared { name = "stock", child_template = { behavior = "stock" }, keep_ids_ms = 3600000 }
end

function M.address(id) return dozor.address("orders", id or "1") end

---@return any
function M.ref(id) return dozor.ref("orders", id or "1", "infinity") end

function M.start(run, input, definition)
  M.define(run, definition)
  return M.ref():start(input)
end

function M.signal(name, value) return dozor.call(M.address(), { signal = name, value = value }) end

local function without_times(state)
  state.workflow.began_at = nil
  state.workflow.ended_at = nil
  return state
end

function M.get(id) return without_times(M.ref(id):get()) end

function M.await(id) return without_times(M.ref(id):await()) end

local HAS_ENDED = { done = true, failed = true, cancelled = true }

function M.ended(id, timeout_ms)
  return test.eventually(function()
    dozor.sleep(100)
    local ok, state = pcall(M.get, id)
    return ok and HAS_ENDED[state.workflow.status] and state
  end, timeout_ms)
end

--- Returns the first failing alarm that `dozor status` would report.
function M.reported() return alarms.totals().examples[1] end

function M.saves(id) return store.call("read", "orders/" .. (id or "1")).version end

--- Returns the rows of a history that have this type, or all of them.
function M.rows(row_type, key)
  local rows, after = {}, 0
  repeat
    local page, has_more = history.read(key or "orders/1", after)
    for _, entry in ipairs(page) do
      if entry.row.type == (row_type or entry.row.type) then table.insert(rows, entry.row) end
      after = entry.seq
    end
  until not has_more
  return rows
end

--- Returns a history as one string, such as "start, step hold done, end done".
function M.summary(key)
  local lines = {}
  for i, row in ipairs(M.rows(nil, key)) do
    lines[i] = row.type .. (row.name and " " .. row.name or "") .. (row.status and " " .. row.status or "")
  end
  return table.concat(lines, ", ")
end

return M
