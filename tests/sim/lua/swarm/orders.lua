--- The clients of swarm.lua that use references. They order from the entities of behaviors/vault.lua, hatch.lua and payer.lua.

local dozor = require "dozor"
local mix = require "swarm.mix"
local store = require "dozor.store.client"
local verdict = require "verdict"

local random, remember, remembered = math.random, dozor.sim.remember, dozor.sim.remembered

local M = { VAULTS = { "1", "2" } }

local TIMEOUT_MS = mix.is_graceful and 30000 or 15000
local BY_FAULTS = { timeout = true, call_failed = true, child_start_failed = true, supervisor_not_found = true, overloaded = true }

local function is_explained(client, err, operation, options)
  if err.code == "empty" then return operation == "take" end
  if err.code == "outcome_unknown" then return mix.expired_ids end
  if not mix.is_graceful then return BY_FAULTS[err.code] end
  if err.code == "timeout" or client.is_due_to_drain(err) then return operation == "take_or_wait" end
  local is_retry_shed = err.code == "call_failed" and type(err.reason) == "table" and err.reason.code == "overloaded"
  if err.code == "overloaded" or is_retry_shed then return options.timeout_ms < 15000 end
  return operation == "crash" and tostring(err):find "a planned crash" ~= nil
end

--- Returns the reply, or nil and the error.
local function call_entity(supervisor, client, id, operation, argument, options)
  options = options or { timeout_ms = TIMEOUT_MS }
  local entity = dozor.ref(supervisor, id, options)
  local ok, result = pcall(entity[operation], entity, argument)
  if ok then return result end
  if not client.is_stopping() and not is_explained(client, result, operation, options) then
    verdict.fail("a call fails", "%s/%s (%s): %s", supervisor, id, operation, tostring(result))
  end
  return nil, result
end

local function call(...) return call_entity("vaults", ...) end

local function order(client, id, operation, name, options)
  local reply, err = call(client, id, operation, name, options)
  if reply and reply ~= name then verdict.fail("a call gets another's reply", "%s gets %s", name, reply) end
  if reply then remember(("filled %s %s"):format(id, name), true) end
  if err and err.code == "empty" then remember("refused " .. name, true) end
  return reply
end

local actions = {}

function actions.take(client, id) order(client, id, "take", client.next_name()) end

function actions.restock(client, id) call(client, id, "restock", random(3)) end

function actions.wait(client, id) order(client, id, "take_or_wait", client.next_name(), { timeout_ms = random(200, 15000) }) end

--- Repeats a long poll with its own id, also after the reply.
function actions.wait_with_id(client, id)
  local name = client.next_name()
  for _ = 1, 3 do
    order(client, id, "take_or_wait", name, { id = name, timeout_ms = random(100, 500) })
  end
end

function actions.enqueue(client, id)
  local name = client.next_name()
  if pcall(function() dozor.queue("vaults", id):take(name) end) then remember(("queued %s %s"):format(id, name), true) end
end

function actions.crash(client, id) call(client, id, "crash") end

--- A refusal and a read must leave neither a state nor a request id.
function actions.probe(client)
  local id = "unused " .. random(1000)
  call(client, id, random(2) == 1 and "take" or "count", client.next_name())
end

function actions.move(_, id)
  local nodes = dozor.cluster.nodes()
  pcall(dozor.supervisor.restart_child, "vaults", id, nodes[random(#nodes)].id)
end

local CHOICES = { "take", "take", "take", "take", "take", "take", "restock", "restock", "restock", "probe" }
if mix.refused_message then table.insert(CHOICES, "enqueue") end

--- Makes one order, or now and then disturbs a vault.
---@param client { next_name: fun(): string, is_stopping: fun(): boolean }
function M.act(client)
  local name = random(60) == 1 and (random(2) == 1 and "crash" or "move") or CHOICES[random(#CHOICES)]
  actions[name](client, M.VAULTS[random(#M.VAULTS)])
end

--- Makes one long poll.
function M.poll(client) actions[random(4) == 1 and "wait_with_id" or "wait"](client, M.VAULTS[random(#M.VAULTS)]) end

--- Puts two jobs into a new hatch, at which a worker waits. The worker must get the first job, and only the second may remain.
function M.hand_over(client)
  local id, taken = client.next_name(), nil
  local function call_hatch(...) return call_entity("hatches", client, id, ...) end
  dozor.spawn(function() taken = call_hatch "take" end, {}, { monitor = true })
  dozor.sleep(random(2000))
  local are_put = call_hatch("put", "first", { id = random(2) == 1 and "put" or nil, timeout_ms = TIMEOUT_MS }) and call_hatch("put", "second")
  dozor.receive() -- the worker has ended
  local left = are_put and taken and call_hatch "list"
  if left and (taken ~= "first" or table.concat(left, " ") ~= "second") then
    verdict.fail("a job is not handed over once", "hatches/%s has handed over the %s, and has {%s} left", id, taken, table.concat(left, ", "))
  end
end

--- Begins one payment, as a call, a forwarded call, an alarm or a durable message.
function M.pay(client)
  local name, operation = client.next_name(), ({ "pay", "forward", "pay_later", "enqueue" })[random(4)]
  if operation == "enqueue" then
    pcall(function() dozor.queue("payers", name):forward(name) end)
  elseif call_entity("payers", client, name, operation, name) then
    remember("paid " .. name, true)
  end
  dozor.sleep(random(500))
end

--- Makes every automatic request id expire at once, and deletes those ids. A repeat must then never be handled.
function M.expire_ids()
  require("dozor.routing.address").ID_MARGIN_MS = -3600000
  while dozor.sim.phase() == "storm" do
    pcall(store.call, "purge_requests", dozor.wall_ms() - 600000, 0)
    dozor.sleep(500)
  end
end

--- Each change of the stock must begin where the previous one has ended.
local function check_history(id)
  local stock, options = 0, { limit = 1000 }
  repeat
    local rows, cursor = dozor.history("vaults", id, options)
    for _, row in ipairs(rows) do
      local change = row.changes.stock or { old = stock, new = stock }
      if change.old ~= stock then verdict.fail("a history lacks a change", "vaults/%s before the row %d", id, row.seq) end
      stock = change.new
    end
    options.after = cursor
  until not cursor
end

--- Checks the saved states, after the cluster has settled.
function M.check()
  local notes, filled, is_waiting = {}, {}, {}
  for _, id in ipairs(M.VAULTS) do is_waiting[id] = store.call("count_messages", "vaults/" .. id) > 0 end
  for _, row in ipairs(dozor.query "vaults") do
    check_history(row.id)
    if row.id:find "unused" or row.state.stock < 0 then verdict.fail("a refusal or a crash has changed the state", "%s", row.id) end
    for name in pairs(row.state.filled) do
      filled[row.id .. " " .. name] = true
      if remembered()["refused " .. name] then verdict.fail("a refused call is applied", "%s in %s", name, row.id) end
    end
  end
  for key in pairs(remembered()) do table.insert(notes, key) end
  table.sort(notes)
  for _, key in ipairs(notes) do
    local kind, id, name = key:match "^(%a+) (%d) (.*)$"
    local is_missing = kind and not filled[id .. " " .. name]
    if is_missing and kind == "filled" then verdict.fail("a change is lost", "%s in vaults/%s", name, id) end
    if is_missing and kind == "queued" and not is_waiting[id] then verdict.fail("a refused message is lost", "%s in vaults/%s", name, id) end
  end
  for _, row in ipairs(store.call("list", "vaults/unused", "vaults/unusee")) do
    local record = store.call("read", row.key) -- an empty record may have been deleted since it was listed
    if record and record.version > 0 then verdict.fail("a read has left a record", "%s", row.key) end
  end
end

return M
