-- orders.lua: the common part of query-postgres and query-sqlite. There are 1,000,000 sleeping orders of 100 customers. Each
-- customer's newest 50 orders are read once, and so is a page that comes after nine tenths of the customer's orders.
local dozor = require "dozor"
local bench = require "bench"

local CUSTOMERS, PAGE, CHUNK = 100, 50, 20000

--- Order n belongs to customer n % CUSTOMERS, and was created at the time n.
local function page_of(customer, newest, after)
  local where = { { "customer", "=", "c" .. customer }, newest and { "created", "<=", newest } }
  return dozor.query("orders", { where = where, order_by = "created", descending = true, limit = PAGE, after = after })
end

local function timed_page(customer, after, first)
  local rows
  local seconds = bench.timed(function() rows = page_of(customer, nil, after) end)
  assert(#rows == PAGE, "the page is not full")
  for i, row in ipairs(rows) do
    local n = first - (i - 1) * CUSTOMERS
    assert(row.id == tostring(n) and row.state.created == n, "the page has a wrong row")
  end
  return seconds * 1000
end

---@param add fun(first: integer, last: integer) copies the record of the order "original" to the orders with these numbers
---@param settle? function runs when all orders have been added
return function(scale, add, settle)
  local each = bench.scaled(scale)(1000000 / CUSTOMERS)
  local count, deep = each * CUSTOMERS, math.max(math.floor(each / 10), 2 * PAGE) * CUSTOMERS
  dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "indexed_order" } }
  dozor.call(dozor.address("orders", "original"), { created = -1 })
  for first = 0, count - 1, CHUNK do
    add(first, math.min(first + CHUNK, count) - 1)
    dozor.sleep(1) -- `add` may block the worker
  end
  if settle then settle() end
  local firsts, deeps = {}, {}
  for customer = 0, CUSTOMERS - 1 do
    table.insert(firsts, timed_page(customer, nil, count - CUSTOMERS + customer))
    local _, cursor = page_of(customer, deep + customer)
    table.insert(deeps, timed_page(customer, cursor, deep + customer - PAGE * CUSTOMERS))
  end
  bench.result("first_ms", bench.percentile(firsts, 0.5))
  bench.result("deep_ms", bench.percentile(deeps, 0.5))
  dozor.shutdown(0)
end
