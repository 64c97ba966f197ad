--- receipts_test.lua - run: dozor test examples/receipts
--- No program runs on the simulated clock, so a stub stands in for the Python workers.

local dozor = require "dozor"
local test = require "dozor.test"

local TEA = { items = { { name = "tea", cents = 250 } }, people = 1 }

local function post(bill) return test.request("api", "POST /receipts", { json = bill }) end

local function stub_workers(answer)
  test.stub("program", { call = function(_, method, params) return answer(method, params) end })
end

test("a bill is passed to a worker, and its result is the response", function()
  stub_workers(function(method, params) return { text = method .. " " .. params.items[1].name } end)
  test.equal(post(TEA).json, { text = "render tea" })
end)

test("a malformed bill reaches no worker", function()
  stub_workers(function() error "the worker was called" end)
  test.equal(post({ items = "tea", people = 1 }).status, 400)
end)

test("a worker's refusal is the client's error, and its crash is not", function()
  stub_workers(function(_, params)
    if params.people == 0 then error { code = "call_failed", message = "the pool member exited" } end
    error { code = "error", message = "no such item", rpc_code = -32602 }
  end)

  local refused = post(TEA)
  test.equal({ refused.status, refused.json.error }, { 422, "no such item" })
  test.equal(post({ items = TEA.items, people = 0 }).status, 502)
end)

test("the pool of a lost node starts on another", function()
  local box = test.start_node()
  local pool = dozor.address("renderers", "pool-1")
  dozor.supervisor.start_shared "renderers"
  dozor.supervisor.restart_child("renderers", "pool-1", box)

  test.crash_node(box)
  test.equal(dozor.behaviors.get("pool").stats(pool).free, 2)
  test.equal(dozor.node_of(assert(dozor.whereis(pool))), dozor.node())
end)
