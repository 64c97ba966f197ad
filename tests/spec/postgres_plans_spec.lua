--- postgres_plans_spec.lua - when the agent's connection to PostgreSQL checks its plans and low watermarks. store.sh runs it.

local agent = require "dozor.store.agent"
local buffer = require "string.buffer"
local frame = require "dozor.store.common.frame"
local posix = require "dozor.store.common.posix"
local postgres = require "dozor.store.postgres.engine"

local url = assert(os.getenv "POSTGRES")

describe("a cached plan", function()
  local session = postgres.open({ url = url, prefix = "plans" }).session
  local admin = postgres.open({ url = url, prefix = "plans" }).session

  local function run(text) equal(admin:run({ { text } }).message, nil) end

  --- The planner evaluates an immutable function, so the result changes only with the plan.
  local function plan_id()
    session:check_plans(0)
    return assert(session:run_all({ { { "SELECT plan_id() AS id" }, is_frequent = true } })[1][1].id)
  end

  run "CREATE FUNCTION plan_id() RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN gen_random_uuid(); END'"
  plan_id() -- the checks begin once a statement is prepared

  it("is kept until a table has grown", function()
    local first = plan_id()
    equal(plan_id(), first)
    run "INSERT INTO plans_request SELECT int4send(n), '', 0, '' FROM generate_series(1, 1000) n"
    local second = plan_id()
    truthy(second ~= first)
    equal(plan_id(), second)
  end)

  it("is discarded, without a wait, while a table is locked", function()
    local first = plan_id()
    run "BEGIN"
    run "LOCK plans_request"
    truthy(plan_id() ~= first)
    run "ROLLBACK"
  end)
end)

describe("the plan of read_messages", function()
  it("does not sort the messages, which would read them all and could reorder a page", function()
    local engine = postgres.open { url = url, prefix = "pages" }
    engine.session:run { { "PREPARE pages AS " .. engine.keyed.read_messages.sql } }
    local plan = engine.session:run { { engine.settings.keyed_read }, { "EXPLAIN (COSTS OFF) EXECUTE pages('{}', '{}', '{}', '{}')" } }
    equal({ plan[1]["QUERY PLAN"], plan[2]["QUERY PLAN"] }, { "Limit", "  ->  Nested Loop" })
  end)
end)

describe("the checks of the plans and the low watermarks", function()
  local engine = postgres.open { url = url, prefix = "checks" }
  local admin = postgres.open({ url = url, prefix = "checks" }).session
  local real_now_ms = posix.now_ms
  local now_ms = real_now_ms()

  local function run(text) equal(admin:run({ { text } }).message, nil) end

  local function backend() return engine.session:run({ { "SELECT pg_backend_pid()::bigint AS pid" } })[1].pid end

  run "SELECT checks_enqueue('s', 'a', '1')::text"

  --- Lets the agent serve one batch after each pause. Returns its successful checks and its replies, in order.
  ---@param operation? table default: a read of the one message
  ---@param on_reply? function
  local function serve(pauses_ms, operation, on_reply)
    local events = {}
    local host = { now_ms = function() return 0 end }
    local function note_checks()
      if engine.watermarks.checked_at == now_ms then table.insert(events, "watermarks") end
      if engine.session.plans_checked_at == now_ms then table.insert(events, "plans") end
      now_ms = now_ms + 1
    end
    function host.wait_readable(timeout_ms) return timeout_ms > 0 end
    function host.read(input)
      note_checks()
      if not pauses_ms[1] then return false end
      now_ms = now_ms + table.remove(pauses_ms, 1)
      input:put(frame.encode(operation or { "read_messages", "s/a", 0 }))
      return true
    end
    function host.write(results)
      note_checks()
      table.insert(events, results.message or "reply")
      if on_reply then on_reply() end
      return not results.message
    end
    posix.now_ms = function() return now_ms end
    local ok, err = pcall(agent.serve, engine, host, buffer.new())
    posix.now_ms = real_now_ms
    assert(ok, err)
    return events
  end

  local LOOK_UP = { "look_up", "s/a" }

  serve { 1000 }

  it("precede the first batch after a long pause", function()
    equal(serve { 1000 }, { "watermarks", "plans", "reply" })
  end)

  it("follow a reply while batches keep arriving", function()
    serve { 1000 }
    equal(serve { 150, 150, 150 }, { "reply", "reply", "watermarks", "plans", "reply" })
  end)

  it("leave the low watermarks alone while no messages are read", function()
    serve { 1000, 300 }
    equal(serve({ 300 }, LOOK_UP), { "reply", "plans" })
  end)

  it("keep the connection, and try the low watermarks only once, while the queue is locked", function()
    serve { 1000 }
    local pid = backend()
    run "BEGIN"
    run "TRUNCATE checks_message RESTART IDENTITY"
    local events = serve({ 300, 50 }, LOOK_UP)
    run "ROLLBACK"
    equal(events, { "reply", "reply", "plans" }) -- a second failure would have prevented the check of the plans
    equal(backend(), pid)
  end)

  it("do not report the loss of an idle connection", function()
    serve { 1000 }
    local pid = backend()
    local function disconnect() run(("SELECT pg_terminate_backend(%d, 10000)"):format(pid)) end
    equal(serve({ 300 }, nil, disconnect), { "reply" })
    equal(serve { 0 }, { "watermarks", "plans", "reply" })
  end)
end)

--- Calls `test(count, engine, advance)` with a new store of 1,000 vans. `advance(ms)` moves the engine's clock.
local function with_vans(prefix, test)
  local engine = postgres.open { url = url, prefix = prefix, role = "queries" }
  local fill = [[INSERT INTO %s_record (key, token, size, header, state) SELECT convert_to('vans/' || n, 'UTF8'), 1, 1, '["van",1,0]',
    jsonb_build_object('driver', jsonb_build_object('name', 'd' || n)) FROM generate_series(1, 1000) n]]
  equal(engine.session:run({ { fill:format(prefix) } }).message, nil)

  local function count(name)
    local where = { { field = { "driver", "name" }, operator = "=", values = { name } } }
    return engine:commit({ { "count", { supervisor = "vans", where = where } } })[1].count
  end

  local real_now_ms = posix.now_ms
  local now_ms = real_now_ms()
  posix.now_ms = function() return now_ms end
  local ok, err = pcall(test, count, engine, function(ms) now_ms = now_ms + ms end)
  posix.now_ms = real_now_ms
  engine:close()
  assert(ok, err)
end

it("a query that has run without an index uses one soon after it exists", function()
  with_vans("later", function(count, engine, advance)
    for _ = 1, 10 do equal(count "d7", 1) end
    equal(engine:commit { { "build_index", { name = "abc", supervisor = "vans", fields = { { "driver", "name" } } } } }, { true })
    advance(501)

    engine.session:run { { "BEGIN" }, { "ANALYZE later_record" } }
    equal(count "d7", 1)
    equal(engine.session:run { { "SELECT pg_stat_get_xact_numscans('later_index_abc'::regclass) > 0 AS is_used" } }, { { is_used = true } })
  end)
end)

it("only repeated queries are prepared, in a limited number and for a limited time", function()
  with_vans("repeated", function(count, engine, advance)
    local function prepared()
      return engine.session:run({ { "SELECT count(*) AS count FROM pg_prepared_statements WHERE statement LIKE '%_record %'" } })[1].count
    end

    for n = 1, 5 do equal(count("d" .. n), 1) end
    equal(prepared(), 0)
    for _ = 1, 10 do equal(count "d1", 1) end
    equal(prepared(), 1)

    engine.session:run { { "DELETE FROM repeated_record WHERE key = 'vans/1'" } }
    equal(count "d1", 0)
    engine.session:run { { "DEALLOCATE ALL" } }
    equal(count "d1", 0)

    for n = 1, 100 do
      for _ = 1, 4 do count(("x"):rep(500) .. n) end
    end
    truthy(prepared() > 1 and prepared() < 50)

    advance(1001)
    equal({ count "d2", prepared() }, { 1, 0 })
  end)
end)
