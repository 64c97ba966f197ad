--- postgres_spec.lua - the behaviour `postgres`, with the server of tests/support/with_postgres.sh.

local dozor = require "dozor"
local peers = require "peers"
local postgres = dozor.behaviors.get "postgres"
local query, transaction = postgres.query, postgres.transaction

local URL = assert(os.getenv "POSTGRES", "run it with tests/support/with_postgres.sh")

--- Defines a test that has its own pool, a second pool for observing the database, and an empty table `t`.
local function with_pool(name, options, fn)
  it(name, function()
    options.url = URL .. "&application_name=spec"
    local db, other = dozor.spawn("postgres", { options }), dozor.spawn("postgres", { { url = URL } })
    query(other, "DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY)")
    fn(db, other)
    dozor.stop(db)
    dozor.stop(other)
  end)
end

local function ids(db)
  return query(db, "SELECT coalesce(json_agg(id ORDER BY id), '[]') AS ids FROM t")[1].ids
end

local function backends(db, condition)
  local sql = "SELECT pid FROM pg_stat_activity WHERE application_name = 'spec' AND "
  return (query(db, sql .. (condition or "true")))
end

local function end_backends(db)
  query(db, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'spec'")
  wait_until(function() return #backends(db) == 0 end)
end

describe("a query", function()
  it("sends the parameters that follow a nil", function()
    local connection = dozor.pg.new(URL)
    equal(connection:query("SELECT $1::int AS a, $2::int AS b, $3::int AS c", { [1] = 1, [3] = 3 }), { { a = 1, c = 3 } })
    connection:close()
  end)

  with_pool("refuses to lose one of two columns that have the same name", { size = 1 }, function(db)
    for _, sql in ipairs { "SELECT 1 AS a, 2 AS a", "SELECT false AS a, NULL AS a, 1 AS b, true AS a", "SELECT 1 AS a, generate_series(1, 2) AS a" } do
      contains(raises("bad_argument", query, db, sql).message, "two different columns named 'a'; rename one with AS")
    end
    for _, sql in ipairs { "SELECT 1 AS a, NULL AS a", "SELECT NULL AS a, '' AS a", "SELECT count(1), count(NULL)" } do
      raises("bad_argument", query, db, sql)
    end
    equal(query(db, "SELECT 1 AS a, 1 AS a, NULL AS b, NULL AS b"), { { a = 1 } })
    equal(#query(db, "CREATE TEMP SEQUENCE a; CREATE TEMP SEQUENCE b; SELECT setval('a', 5), setval('b', 9)"), 1)
    raises("bad_argument", query, db, "CREATE TEMP TABLE t AS SELECT generate_series(1, 2) AS setval; SELECT * FROM t, t AS u")
    equal(query(db, "SELECT 1 AS a, 2 AS a; SELECT 3 AS a"), { { a = 3 } })
    equal(#query(db, "SELECT set_config('app.a', '1', true), set_config('app.b', '2', true)"), 1)
  end)

  it("keeps the URL's role after a reset, and all digits of a float8", function()
    local connection = dozor.pg.new(URL .. "&options=-crole%3Dpg_monitor%20-cextra_float_digits%3D0")
    for _ = 1, 2 do
      equal(connection:query "SELECT current_user::text AS role, 0.1::float8 + 0.2 AS sum", { { role = "pg_monitor", sum = 0.1 + 0.2 } })
      connection:reset()
    end
    connection:close()
  end)

  it("prefers a standby, but takes the primary if there is none", function()
    local connection = dozor.pg.new(URL .. "&target_session_attrs=prefer-standby")
    equal(connection:query "SELECT pg_is_in_recovery() AS is_standby", { { is_standby = false } })
    connection:close()
  end)

  it("returns a result that has arrived in time, even if a neighbour's long turn delays its reading", function()
    local connection, observer = dozor.pg.new(URL), dozor.pg.new(URL)
    local backend = connection:query("SELECT pg_backend_pid() AS pid")[1].pid
    observer:query "SELECT 1"
    local function block_until_sent()
      local sql = "SELECT 1 FROM pg_stat_activity WHERE pid = $1 AND state = 'idle' AND query LIKE '%repeat%'"
      repeat until observer:query(sql, { backend })[1]
      dozor.uv.sleep(320)
    end
    dozor.spawn(function()
      dozor.sleep(0)
      string.gsub("x", ".", block_until_sent) -- a query inside gsub cannot wait, so it blocks the worker
    end, {}, { link = true })
    -- The type `void` needs a lookup, which begins after the timeout has passed.
    local rows = connection:query("SELECT repeat('x', 1000) AS text, pg_sleep(0) FROM generate_series(1, 50), pg_sleep(0.02)", {}, 300)
    equal(#rows, 50) -- more than libpq reads at once
    observer:close()
    connection:close()
  end)

  with_pool("takes and returns Lua values", {}, function(db)
    local function back(value, kind) return query(db, ("SELECT $1::%s AS v"):format(kind), value)[1].v end
    for _, case in ipairs {
      { "it's \\ ü; --", "text" },
      { false, "bool" },
      { -7, "int" },
      { 2 ^ 53 - 1, "bigint" },
      { "9007199254740993", "bigint" },
      { 0.1 + 0.2, "float8" },
      { -math.huge, "float8" },
      { 19.99, "numeric" },
      { "0.12345678901234567891", "numeric" },
      { { a = { 1, 2 } }, "jsonb" },
      { "2020-01-02", "date" },
      { nil, "text" },
    } do
      equal(back(case[1], case[2]), case[1])
    end
    equal(back(dozor.json.null, "int"), nil)
    equal(back(postgres.bytes "\0\\x\255", "bytea"), "\0\\x\255")
    equal(#back(("x"):rep(5e6), "text"), 5e6)
    contains(raises("bad_argument", back, "a\0b", "text").message, "postgres.bytes")
  end)

  with_pool("takes and returns arrays as lists, also of the database's own types", { size = 1 }, function(db)
    local function back(value, kind) return query(db, ("SELECT $1::%s AS v"):format(kind), value)[1].v end
    local null = dozor.json.null
    query(db, "CREATE TYPE mood AS ENUM ('so so', 'good'); CREATE DOMAIN ids AS int[]")
    for _, case in ipairs {
      { { 1, null, -3 }, "int[]" },
      { { { 1.5, 2 }, { 3, 4 } }, "float8[]" },
      { { true, false }, "bool[]" },
      { { 7, "9007199254740993" }, "bigint[]" },
      { { "", "NULL", 'a"b\\', "{x,y}", " ü " }, "text[]" },
      { { { a = 1 }, { 1, 2 } }, "jsonb[]" },
      { { "(2,2),(1,1)", "(4,4),(3,3)" }, "box[]" },
      { { "so so", "good" }, "mood[]" },
      { { 1, 2 }, "ids" },
      { { 1, 2 }, "jsonb" },
    } do
      equal(back(case[1], case[2]), case[1])
    end
    equal(dozor.json.encode(back({}, "int[]")), "[]")
    equal(back({ postgres.bytes "\0\\" }, "bytea[]"), { "\0\\" })
    equal(back("[0:1]={5,6}", "int[]"), { 5, 6 })
    equal(back({ 1, 2 }, "text"), "[1,2]")
    equal(query(db, "SELECT count(*) WHERE $1 = ANY($2)", 2, { 1, 2, 3 })[1].count, 1)
    equal(raises("sql_error", back, { 1 }, "no_such_type").sqlstate, "42704")
    transaction(db, function()
      contains(raises("bad_argument", back, { 1, nil, 3 }, "int[]").message, "dozor.json.null")
      equal(back({ 1 }, "int[]"), { 1 })
    end)
  end)

  with_pool("returns as a string what JSON in Lua cannot represent", {}, function(db)
    local function back(text) return query(db, "SELECT $1::json AS v", text)[1].v end
    local text = [=[[1234567890123456789, -9007199254740993, 9007199254740991, 0.30000000000000004,
      "\" 1234567890123456789\\", 1234567890123456789e0]]=]
    local id = "1234567890123456789"
    equal(back(text), { id, "-9007199254740993", 2 ^ 53 - 1, 0.1 + 0.2, '" ' .. id .. "\\", tonumber(id) })
    local deep = ("["):rep(61) .. ("]"):rep(61)
    equal({ back(deep), dozor.json.encode(back(deep:sub(2, -2))) }, { deep, deep:sub(2, -2) })
  end)

  with_pool("refuses a result that is too large, before it has arrived", { size = 1 }, function(db)
    local function peak_mb()
      local file = assert(io.open "/proc/self/status")
      local kb = file:read("*a"):match "VmHWM:%s*(%d+)"
      file:close()
      return kb / 1024
    end
    local before = peak_mb()
    raises("too_large", query, db, "SELECT repeat(repeat('x', 1000), 500000)")
    truthy(peak_mb() - before < 470, "less memory than the value")
    raises("too_large", query, db, "SELECT ('[' || repeat('0.5,', 2000000) || '1]')::json")
    equal(postgres.stats(db).restarts, 0)
  end)

  with_pool("cannot be made of a client's JSON", {}, function(db)
    raises("unhandled_call", dozor.call, db, dozor.json.decode '{"sql":"INSERT INTO t VALUES (1)"}')
    equal(ids(db), {})
  end)

  with_pool("is cancelled when its caller is killed", { size = 1 }, function(db, other)
    local caller = dozor.spawn(function() query(db, "INSERT INTO t SELECT 1 FROM pg_sleep(60)") end)
    wait_until(function() return #backends(other, "wait_event = 'PgSleep'") == 1 end)
    dozor.kill(caller)
    wait_until(function() return #backends(other) == 0 end)
    equal(ids(db), {})
  end)

  with_pool("leaves no session state, and neither does a transaction", { size = 1 }, function(db, other)
    local DIRTY = [[SET app.tenant = a; SET bytea_output = escape; SELECT pg_advisory_lock(1); LISTEN news;
      CREATE TEMP TABLE scratch (); PREPARE p AS SELECT 1; DECLARE c CURSOR WITH HOLD FOR SELECT 1;
      SET ROLE pg_monitor]]
    local STATE = [[SELECT pg_backend_pid(), current_user, coalesce(current_setting('app.tenant', true), ''),
      current_setting('client_connection_check_interval'), to_regclass('scratch'), '\x00'::bytea,
      (SELECT count(*) FROM pg_listening_channels()) AS channels]]
    local function is_unlocked() return #query(other, "SELECT FROM pg_locks WHERE locktype = 'advisory'") == 0 end
    local clean = query(db, STATE)
    for _, dirty in ipairs {
      function() query(db, DIRTY) end,
      function() raises("sql_error", query, db, "SELECT pg_advisory_lock(1); SELECT 1 / 0") end,
      function()
        transaction(db, function()
          query(db, DIRTY)
          equal(query(db, STATE)[1].coalesce, "a")
        end)
      end,
      function() raises("sql_error", transaction, db, function() query(db, DIRTY .. "; SELECT 1 / 0") end) end,
    } do
      dirty()
      wait_until(is_unlocked)
      equal(query(db, STATE), clean)
    end
  end)

  with_pool("gets a new connection after the server has refused a write", { size = 1 }, function(db)
    local function backend() return query(db, "SELECT pg_backend_pid() AS pid")[1].pid end
    local write, first = "SET TRANSACTION READ ONLY; INSERT INTO t VALUES (1)", backend()
    equal(raises("sql_error", query, db, write).sqlstate, "25006")
    local second = backend()
    transaction(db, function()
      raises("sql_error", transaction, db, function() query(db, write) end)
      equal(backend(), second)
    end)
    truthy(second ~= first and backend() ~= second, "three connections")
  end)

  with_pool("returns the count, and the result of the last statement", {}, function(db)
    equal({ query(db, "INSERT INTO t SELECT generate_series(1, $1)", 1000) }, { {}, 1000 })
    equal(
      { query(db, "SELECT 1 AS a; SELECT id FROM t WHERE id < 3 ORDER BY id") },
      { { { id = 1 }, { id = 2 } }, 2 }
    )
    equal(#query(db, "SELECT * FROM t"), 1000)
    equal(dozor.json.encode((query(db, "SELECT * FROM t WHERE false"))), "[]")
  end)

  with_pool("raises the server's error, and keeps the connection", { size = 1 }, function(db, other)
    query(db, "INSERT INTO t VALUES (1)")
    local before = backends(other)
    local err = raises("sql_error", function() query(db, "INSERT INTO t VALUES ($1)", 1) end)
    equal({ err.sqlstate, err.constraint }, { "23505", "t_pkey" })
    contains(tostring(err), "postgres_spec.lua")
    raises("sql_error", query, db, "SELECT 1 / (3 - n) FROM generate_series(1, 5) n")
    equal({ ids(db), backends(other) }, { { 1 }, before })
  end)

  with_pool("leaves the connection clean for the next caller", { size = 1 }, function(db)
    raises("bad_argument", query, db, "BEGIN; INSERT INTO t VALUES (1)")
    raises("sql_error", query, db, "BEGIN; SELECT 1 / 0")
    raises("bad_argument", query, db, "COPY t FROM STDIN")
    raises("too_large", query, db, "SELECT repeat('x', 1000), generate_series(1, 1000000000)")
    equal(ids(db), {})
  end)

  with_pool("suspends only its caller", { size = 3 }, function(db, other)
    local function wait_for_lock() return #query(db, "SELECT pg_advisory_xact_lock_shared(1)") end
    transaction(other, function(tx)
      query(tx, "SELECT pg_advisory_xact_lock(1)")
      dozor.spawn(wait_for_lock)
      dozor.spawn(wait_for_lock)
      wait_until(
        function() return query(db, "SELECT count(*) FROM pg_locks WHERE NOT granted")[1].count == 2 end
      )
    end)
    wait_until(function() return postgres.stats(db).free == 3 end)
  end)

  with_pool("that takes too long is cancelled", { timeout_ms = 1000 }, function(db, other)
    raises("timeout", query, db, "INSERT INTO t SELECT 1 FROM pg_sleep(60)")
    wait_until(function() return #backends(other) == 0 end)
    equal(ids(other), {})
  end)

  with_pool("reconnects by itself, and is never repeated", { size = 1 }, function(db, other)
    query(db, "DROP SEQUENCE IF EXISTS runs; CREATE SEQUENCE runs")
    end_backends(other)
    raises("connection_lost", query, db, "SELECT nextval('runs'), pg_terminate_backend(pg_backend_pid())")
    equal(query(db, "SELECT nextval('runs')")[1].nextval, 2)
  end)
end)

describe("a transaction", function()
  with_pool("commits, returns the function's results, and is hidden until then", {}, function(db, other)
    local me, kept = dozor.self(), nil
    local results = {
      transaction(db, function(tx)
        query(tx, "INSERT INTO t VALUES (1)")
        query(db, "INSERT INTO t VALUES (2)")
        equal({ ids(tx), ids(other), dozor.self() }, { { 1, 2 }, {}, me })
        kept = tx
        return "a", "b"
      end),
    }
    equal({ results, ids(other) }, { { "a", "b" }, { 1, 2 } })
    raises("bad_argument", query, kept, "SELECT 1")
  end)

  with_pool("is rolled back by an error, also one that the function has caught", { size = 1 }, function(db)
    local _, err = pcall(transaction, db, function(tx)
      query(tx, "INSERT INTO t VALUES (1)")
      error("changed my mind", 0)
    end)
    equal(err, "changed my mind")
    raises("sql_error", transaction, db, function(tx)
      query(tx, "INSERT INTO t VALUES (2)")
      pcall(query, tx, "SELECT 1 / 0")
    end)
    equal(ids(db), {})
  end)

  with_pool("includes statements that name its pool in another way", {}, function(db, other)
    local named = dozor.spawn("postgres", { { url = URL } }, { name = "spec_db" })
    local names = { named, "spec_db", { name = "spec_db", node = dozor.node() } }
    for i, outer in ipairs(names) do
      pcall(transaction, outer, function()
        for j, inner in ipairs(names) do
          query(inner, "INSERT INTO t VALUES ($1)", j)
        end
        query(other, "INSERT INTO t VALUES ($1)", 10 * i)
        error "undo"
      end)
    end
    raises("noproc", transaction, named, function()
      dozor.kill(named)
      named = dozor.spawn("postgres", { { url = URL } }, { name = "spec_db" })
      query("spec_db", "INSERT INTO t VALUES (4)")
    end)
    equal(ids(db), { 10, 20, 30 })
    dozor.stop(named)
  end)

  with_pool("inside another is a savepoint", { size = 1 }, function(db)
    transaction(db, function()
      transaction(db, function() query(db, "INSERT INTO t VALUES (1)") end)
      raises("sql_error", transaction, db, function() query(db, "INSERT INTO t VALUES (2); SELECT 1 / 0") end)
    end)
    equal(ids(db), { 1 })
  end)

  with_pool(
    "is rolled back when its caller is killed, and no descriptor leaks",
    { size = 1 },
    function(db, other)
      ids(db)
      ids(other) -- the second of the two connections that consecutive queries use
      local before = peers.sockets()
      for _, rest in ipairs {
        function() dozor.sleep "infinity" end,
        function() query(db, "SELECT pg_sleep(60)") end,
      } do
        local has_inserted = false
        local caller = dozor.spawn(function()
          transaction(db, function()
            has_inserted = query(db, "INSERT INTO t VALUES (1)")
            rest()
          end)
        end)
        wait_until(function() return has_inserted end)
        dozor.kill(caller)
        wait_until(function() return #backends(other) == 0 end)
        equal(ids(db), {})
      end
      equal(peers.sockets(), before)
    end
  )

  with_pool("never goes on with another connection", { size = 1 }, function(db, other)
    raises("connection_lost", transaction, db, function(tx)
      query(tx, "INSERT INTO t VALUES (1)")
      end_backends(other)
      raises("connection_lost", query, tx, "INSERT INTO t VALUES (2)")
      raises("connection_lost", query, tx, "INSERT INTO t VALUES (3)")
    end)
    equal(ids(db), {})
  end)
end)

describe("the metrics", function()
  local function page() return (require("dozor.telemetry.metrics").text("n"):gsub('node="n",', "")) end

  it("count a pool's statements and failures, also those of a caller that has ended", function()
    local db = dozor.spawn("postgres", { { url = URL .. "&application_name=spec" } }, { name = "measured" })
    query(db, "SELECT 1")
    raises("sql_error", query, db, "SELECT 1 / 0")
    contains(page(), 'dozor_sql_duration_seconds_count{pool="measured"} 2\n')
    contains(page(), 'dozor_sql_failures_total{pool="measured",code="sql_error"} 1\n')
    local caller = dozor.spawn(function() query(db, "SELECT pg_sleep(60)") end)
    wait_until(function() return page():find 'dozor_sql_slow_statements{pool="measured"} 1\n' end)
    local slow_pools = require("dozor.inspect.sql").slow_pools
    wait_until(function() return slow_pools(db)[1] end)
    equal(slow_pools(db)[1].statements[1].blocker, nil)
    dozor.kill(caller)
    wait_until(function() return not slow_pools(db)[1] end)
    contains(page(), 'dozor_sql_slow_statements{pool="measured"} 0\n')
    contains(page(), 'dozor_sql_failures_total{pool="measured",code="cancelled"} 1\n')
    dozor.stop(db)
  end)
end)

describe("the text of a statement for operators", function()
  local excerpt = require("dozor.pg.excerpt").of

  it("has no literals and no comments", function()
    for sql, expected in pairs {
      ["SELECT a1, $1 FROM t2\n  WHERE n = 12.5 AND s = 'it''s' "] = "SELECT a1, $1 FROM t2 WHERE n = ? AND s = ?",
      ["SELECT E'a\\'b', 'c\\', date'd'"] = "SELECT ?, ?, date?",
      ["SELECT $$a'$$, $x$ b $$ c $x$, a$b$"] = "SELECT ?, ?, a$b$",
      ["SELECT \"it's\", 'a' -- it's\n, 'b' /* ' /* c */ d */ FROM t"] = "SELECT \"it's\", ? , ? FROM t",
      ["SELECT E'a' -- b\n 'c\\'secret' FROM t"] = "SELECT ? FROM t",
      ["SELECT -- a\r'b\nsecret'"] = "SELECT ?",
      ["SELECT 'never closed"] = "SELECT ?",
    } do
      equal(excerpt(sql), expected)
    end
  end)

  it("is short and printable", function()
    equal(excerpt("SELECT '" .. ("x"):rep(1e6) .. "'"), "SELECT ?...")
    equal(#excerpt(("x "):rep(1e6)), 303)
    equal(excerpt 'SELECT "\27\255"', 'SELECT "\\x1b\\xff"')
  end)
end)

describe("a bad server gives an error and leaks no descriptor", function()
  local function fails(port)
    local before, url = peers.sockets(), ("postgresql://localhost:%d/x"):format(port)
    local db = dozor.spawn("postgres", { { url = url, timeout_ms = 200 } })
    raises("connect_failed", query, db, "SELECT 1")
    wait_until(function() return peers.sockets() <= before end)
    dozor.stop(db)
  end

  it("no listener", function() fails(peers.closed_port()) end)
  it("no response", function() fails(peers.silent()) end)
  it("a reset", function() fails(peers.resetting()) end)
  it("an endless response", function() fails(peers.endless("N", ("R"):rep(65536))) end)

  it("a row of 1 GB is refused while it arrives over TCP", function()
    local authenticated, ready, row = "R\0\0\0\8\0\0\0\0", "Z\0\0\0\5I", "D\64\0\0\0"
    local port = peers.endless(authenticated .. ready .. row, ("x"):rep(2 ^ 20), 10)
    local url = ("host=127.0.0.1 port=%d sslmode=disable gssencmode=disable"):format(port)
    local db = dozor.spawn("postgres", { { url = url, timeout_ms = 5000 } })
    contains(raises("connect_failed", query, db, "SELECT 1").message, "too_large")
    dozor.stop(db)
  end)

  it("and the next host of the URL is tried", function()
    local url = ("host=127.0.0.1,%s port=%d,5432 user=dozor dbname=postgres"):format(
      URL:match "host=(.*)",
      (peers.silent())
    )
    local db = dozor.spawn("postgres", { { url = url, timeout_ms = 2000 } })
    equal(query(db, "SELECT 1 AS one"), { { one = 1 } })
    dozor.stop(db)
  end)

  it("a URL that is not valid fails the start, and is not quoted", function()
    for _, url in ipairs { "postgres//u:secret@h", "postgres://u:a@secret@h", "postgres://u:secret/db" } do
      local text = tostring(raises("init_failed", dozor.spawn, "postgres", { { url = url } }))
      contains(text, "url must look like")
      equal(text:find "secret", nil)
    end
  end)
end)
