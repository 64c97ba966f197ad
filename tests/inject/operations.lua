--- The operations into which faults are injected. The victim runs one, and its neighbours run it afterwards. Each gets a number
--- that is new each time, and the table `world` of behaviors/driver.lua. It raises an error unless its results are right.

local dozor = require "dozor"

local M = {}

local function expect(got, wanted)
  if got ~= wanted then error(("wrong result: %s instead of %s"):format(tostring(got), tostring(wanted)), 2) end
end

local function code_of(...) return select(2, pcall(...)).code end

local function find_or_spawn(behavior, options)
  return dozor.whereis(behavior) or dozor.spawn(behavior, { options }, { name = behavior })
end

function M.call(n)
  local pid = dozor.spawn("echo", {}, { link = true })
  expect(dozor.call(pid, n), n)
  local replies = dozor.call_all({ "nobody", "nobody else", pid }, n) -- the start of the second helper is not awaited
  expect(replies[pid], n)
  expect(dozor.info(pid).behavior, "echo")
  dozor.stop(pid)
end

--- Nests as many coroutines as a neighbour may, so that it notices if one of the victim's still counts.
function M.coroutine(n, world)
  local function nest(levels)
    if levels == 0 then return dozor.sleep(0) or n end
    return coroutine.wrap(function() coroutine.yield(nest(levels - 1)) end)()
  end
  expect(nest(world.is_victim and 1 or 1000), n)
end

function M.save(n)
  local account = dozor.ref("accounts", "saver" .. n)
  expect(account:add(n), n)
  expect(account:add(1), n + 1)
  expect(code_of(account.refuse, account), "refused")
end

function M.message(n)
  dozor.ref("accounts", "sender" .. n):forward { pid = dozor.self(), n = n }
  expect(dozor.receive(), n)
end

function M.cast(n)
  dozor.cast(dozor.address("accounts", "listener" .. n), { notify = { pid = dozor.self(), n = n } })
  expect(dozor.receive(), n)
end

function M.enqueue(n)
  local address = dozor.address("elsewhere", "e" .. n)
  dozor.enqueue(address, 1, { id = "key" })
  expect(code_of(dozor.enqueue, address, 2, { id = "key" }), "id_conflict")
end

function M.query()
  expect(dozor.count "fixed", 2)
  expect(#dozor.query "fixed", 2)
  expect(dozor.history("fixed", "ann")[1].argument, 1)
  expect(dozor.history("fixed", "bob")[1].argument, 2)
end

function M.workflow(n)
  local order = dozor.ref("orders", "o" .. n)
  order:start { n = n }
  expect(order:await().workflow.result, n)
end

function M.pool(n)
  local pool = find_or_spawn("pool", { behavior = "echo", size = 1 })
  expect(dozor.call(pool, n), n)
  expect(dozor.pool.with(pool, function(member) return dozor.call(member, n) end), n)
end

function M.pg(n)
  local pool, postgres = find_or_spawn("postgres", { url = os.getenv "POSTGRES", size = 1 }), dozor.behaviors.get "postgres"
  local function select_n(from) return postgres.query(from, "SELECT $1::int AS n", n)[1].n end
  expect(select_n(pool), n)
  expect(postgres.transaction(pool, select_n), n)
  expect(code_of(postgres.query, pool, "SELECT 1/0"), "sql_error")
end

function M.socket(n, world)
  local socket = assert(require("socket").connect("127.0.0.1", world.tcp_port))
  socket:settimeout(10)
  assert(socket:send(n .. "\n"))
  expect(assert(socket:receive()), tostring(n))
  socket:close()
end

function M.http(n, world)
  expect(dozor.http.request({ url = "http://127.0.0.1:" .. world.http_port, json = { n = n } }).json.n, n)
end

function M.require()
  package.loaded.plain = nil
  expect(require("plain").answer, 42)
end

function M.metrics()
  dozor.metrics.counter("visits", { labels = { "page" } }):inc { page = "home" }
  dozor.metrics.histogram("ones", { buckets = { 5 } }):observe(1)
  local cells
  for _, metric in ipairs(require("dozor.runtime.metrics").read()) do
    if metric.name == "ones" then cells = metric.series[1].cells end
  end
  expect(cells[1], cells[2]) -- the sum and the count
end

function M.groups(n)
  dozor.groups.join("g" .. n)
  dozor.groups.send("g" .. n, n)
  expect(dozor.receive(), n)
  expect(dozor.groups.leave("g" .. n), true)
end

function M.supervisor(n)
  local unsubscribe = dozor.on_event(function() end, { types = { "node_up" } })
  local supervisor = dozor.supervisor.start { children = { { id = "a", behavior = "echo" } } }
  expect(dozor.call(dozor.supervisor.child(supervisor, "a").pid, n), n)
  dozor.supervisor.stop(supervisor)
  unsubscribe()
end

function M.uv(n)
  local timer = dozor.uv.new_timer()
  expect(dozor.await(function(done) timer:start(0, 0, function() done(n) end) end), n)
  timer:close()
end

function M.values(n)
  expect(dozor.json.decode(dozor.json.encode { n = n }).n, n)
  expect(dozor.unique_id() == dozor.unique_id(), false)
  expect(not dozor.validate({ n = n }, dozor.object { n = { type = "integer" } }), false)
  expect(dozor.crypto.sha256 "x", dozor.crypto.sha256 "x")
  dozor.log.error("a line", { list = { n } })
end

return M
