--- A durable child that calls `message.to` from its handler, with the message `message.next`.
local dozor = require "dozor"

local M = { durable = { "handled" } }

local function address(id) return dozor.address("payers", id) end

local WAYS = {
  address = function(id, message) return dozor.call(address(id), message) end,
  id = function(id, message) return dozor.call(address(id), message, { id = dozor.unique_id() }) end,
  retry = function(id, message) return dozor.call(address(id), message, { retry = true }) end,
  dest = function(dest, message) return dozor.call(dest, message) end,
  all = function(ids, message)
    local dests = {}
    for i, id in ipairs(ids) do dests[i] = address(id) end
    local _, errors = dozor.call_all(dests, message)
    local _, err = next(errors)
    if err then error(err, 0) end
  end,
}

--- Returns the error of the first step that has failed, or false.
local function pass_on(message)
  dozor.sleep(message.sleep or 0)
  if not message.to then return false end
  local ok, result = pcall(WAYS[message.way or "address"], message.to, message.next or { count = true })
  if not ok then return result end
  return result and result.error or false
end

--- A child with the id "init>x" calls x from `init`, and one with "restored>x" from `restored`.
local function call_from(callback, payer)
  local to = payer.id:match("^" .. callback .. ">(.*)$")
  if to then payer.error = pass_on { to = to == "self" and payer.id or to, sleep = 100 } end
end

function M.init(id)
  local payer = { id = id, handled = 0 }
  call_from("init", payer)
  return payer
end

function M.restored(payer) call_from("restored", payer) end

function M.handle_call(message, payer, from)
  if message.register then dozor.register(message.register) end
  if message.count then payer.handled = payer.handled + 1 end
  if message.defer then
    dozor.spawn(function()
      dozor.sleep(message.defer)
      dozor.reply(from, {})
    end)
    dozor.cast(dozor.self(), message.after)
    return dozor.NOREPLY
  end
  local err = pass_on(message) or payer.error
  return { error = err, handled = payer.handled, node = dozor.node(), pid = dozor.self() }
end

function M.handle_cast(message, payer) payer.error = pass_on(message) end

return M
