-- driver: one caller of the T rows. A call makes it perform an operation on each account of a list, in order.
-- The reply is the amount by which the sum of each account's number times its balance must have changed.
local dozor = require "dozor"

local RETRY = { retry = true }
local NO_RETRY = { retry = false }

local function call(number, message, options)
  return dozor.call(dozor.address("accounts", tostring(number)), message, options)
end

local OPERATIONS = {}

function OPERATIONS.read(number)
  assert(call(number, {}, RETRY) == 7, "a record was not restored")
  return 0
end

function OPERATIONS.pay(number)
  call(number, { pay = 1 }, NO_RETRY)
  return number
end

function OPERATIONS.pay_once(number)
  call(number, { pay = 1 }, { id = dozor.unique_id() })
  return number
end

function OPERATIONS.transfer(number, accounts)
  local to = (number + math.random(accounts - 1) - 1) % accounts + 1
  call(number, { to = tostring(to), cents = 1 }, NO_RETRY)
  return to - number
end

return {
  init = function(seed) math.randomseed(seed) end,
  handle_call = function(job)
    local weighted = 0
    for _, number in ipairs(job.numbers) do
      weighted = weighted + OPERATIONS[job.operation](number, job.accounts)
    end
    return weighted
  end,
}
