--- dashboard_spec.lua - the data that the dashboard serves, and its access control. tests/browser tests the pages themselves.

local dozor = require "dozor"
local client = require "client"
local S = dozor.supervisor

local function start(options)
  options = options or { key = "k" }
  local server = dozor.spawn("http_server", { { port = 0, behavior = "dashboard", args = { options } } })
  return server, dozor.behaviors.get("http_server").port(server)
end

--- Sends a request. Returns the status, the headers as a string, and the body, which is decoded if it is JSON.
local function ask(port, request, headers)
  local c = client.connect(port)
  c:send(("%s HTTP/1.1\r\nHost: spec\r\n%sConnection: close\r\n\r\n"):format(request, headers or "Authorization: Bearer k\r\n"))
  local head, body = c:ended():match "^(.-)\r\n\r\n(.*)$"
  c:close()
  return tonumber(head:match "^HTTP/1%.1 (%d+)"), head, head:find "application/json" and dozor.json.decode(body) or body
end

describe("the host's own listener", function()
  it("closes a silent connection, and any other after its response, except for a WebSocket", function()
    local address, server = require("dozor.dashboard.server").listen("127.0.0.1:0", "dashboard", { { key = "k" } })
    local function send(text) return client.connect(tonumber(address:match "%d+$")):send(text) end
    local upgrade = "GET /live?key=%s HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
      .. "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    local live = send(upgrade:format "k")
    contains(live:receive "\r\n\r\n", " 101 ")
    local silent = send ""

    local health = send(("GET /healthz HTTP/1.1\r\nHost: a\r\n\r\n"):rep(2)):ended()
    truthy(health:find "^HTTP/1.1 200 .*Connection: close\r\n\r\nok\n$" and not health:find ".HTTP/1.1", health)
    truthy(send(upgrade:format "wrong"):ended():find "^HTTP/1.1 403 .*Connection: close\r\n")

    equal(silent:ended(), "")
    truthy(live:send("\137\132\0\0\0\0ping"):receive "\138\4ping")
    live:close()
    dozor.unlink(server)
    require("dozor.listener").stop(server)
  end)
end)

describe("dashboard", function()
  it("reports the callback that a child is in, and what it is waiting for", function()
    local server, port = start()
    local silent = dozor.spawn(function() dozor.sleep "infinity" end, {}, { name = "silent" })
    local listener = dozor.uv.new_tcp()
    listener:bind("127.0.0.1", 0)
    listener:listen(1, function() end)
    local waits = {
      ["waiting for a call to silent"] = function() dozor.call(silent, 1, 60000) end,
      ["waiting for call_all to silent"] = function() dozor.call_all({ silent }, 1, 60000) end,
      ["waiting for a message"] = dozor.receive,
      ["waiting for an HTTP request"] = function()
        dozor.http.request { url = "http://127.0.0.1:" .. listener:getsockname().port }
      end,
    }
    local behavior = { init = function() return {} end, handle_cast = function(text) waits[text]() end }
    for text in pairs(waits) do
      local sup = S.start { name = "busy", children = { { id = "c", behavior = behavior, shutdown_timeout_ms = 0 } } }
      dozor.cast(S.child(sup, "c").pid, text)
      local activity = wait_until(function()
        local found = select(3, ask(port, "GET /query/why?of=busy/c")).found
        return found.activity and found.activity.text:find(text, 1, true) and found.activity
      end)
      equal(activity.callback, "handle_cast")
      S.stop(sup)
    end
    listener:close()
    dozor.kill(silent)
    dozor.stop(server)
  end)

  it("reports what is running, and why a child was restarted", function()
    local server, port = start()
    local sup = S.start { name = "shown", children = { { id = "a/b", behavior = "counter" }, { id = "c", behavior = "counter" } } }
    local status, _, now = ask(port, "GET /query/now")
    equal({ status, now.state, now.nodes[1].status }, { 200, "healthy", "up" })
    local shown
    for _, tree in ipairs(now.supervisors) do shown = tree.path == "shown" and tree or shown end
    equal({ shown.count, shown.children[1].id, shown.children[1].status }, { 2, "a/b", "running" })
    local _, _, page = ask(port, ("GET /query/children?of=%s&from=2"):format((tostring(shown.pid):gsub("[<>/]", { ["<"] = "%3C", [">"] = "%3E", ["/"] = "%2F" }))))
    equal({ page.from, #page.children, page.children[1].id }, { 2, 1, "c" })
    dozor.kill(S.child(sup, "c").pid)
    wait_until(function()
      local _, _, why = ask(port, "GET /query/why?of=shown/c")
      return why.found.past[1] and why.found.past[1].reason == "killed" and why.info.behavior == "counter"
    end)
    local before = S.child(sup, "a/b").pid
    equal(select(3, ask(port, "POST /do/restart?to=shown/a%252Fb")).ok, true)
    truthy(S.child(sup, "a/b").pid ~= before)
    equal({ (ask(port, "POST /do/drain?to=local")), (ask(port, "GET /query/else")), (ask(port, "GET /../boot.lua")) }, { 404, 404, 404 })
    equal(select(3, ask(port, "POST /do/stop?to=shown/a%252Fb")).ok, true)
    local paths = {}
    for _, item in ipairs(select(3, ask(port, "GET /query/now")).problems) do paths[item.path or ""] = item.cause end
    equal(paths["shown/a%2Fb"], "stopped manually")
    S.stop(sup)
    equal((ask(port, "GET /query/children?of=shown")), 404)
    dozor.stop(server)
  end)

  it("reports the last crash of each child, and of a job that is gone", function()
    local server, port = start()
    local sup = S.start { name = "crashing", children = {
      { id = "a/b", behavior = "counter" }, { id = "calm", behavior = "counter" }, { id = "job", behavior = "counter", restart = "temporary" } } }
    local began = math.floor(dozor.wall_ms())
    for restarts, child in ipairs { { "a/b", "first" }, { "a/b", "second" }, { "calm", "normal" } } do
      dozor.stop(S.child(sup, child[1]).pid, child[2])
      wait_until(function() return S.stats(sup).total_restarts == restarts and S.child(sup, child[1]).status == "running" end)
    end
    dozor.stop(S.child(sup, "job").pid, "password=HIDDEN")
    local tree = wait_until(function()
      for _, tree in ipairs(select(3, ask(port, "GET /query/now")).supervisors) do
        if tree.path == "crashing" and tree.last_crash.path == "crashing/job" then return tree end
      end
    end)
    equal({ tree.last_crash.reason, tree.children[1].last_crash.reason, tree.children[2].last_crash }, { "password=<redacted>", "second", nil })
    truthy(tree.children[1].last_crash.at >= began)
    S.stop(sup)
    dozor.stop(server)
  end)

  it("adds up the work of all nodes and subtrees, and takes the oldest", function()
    local replies = {
      { value = { work = { pool = { finished = 5, failed = 1, oldest_ms = 70 } } } },
      { value = { work = {} } },
      { value = { work = { ["pool/a/b"] = { finished = 10, failed = 0 }, pool = { finished = 0, failed = 0, former = { finished = 100, failed = 1 } } } } },
      { value = { work = { pool = { finished = 2, failed = 3, oldest_ms = 9 } } } },
    }
    local nested = { finished = 10, failed = 0 }
    equal(require("dozor.dashboard.work").figures(replies),
      { pool = { finished = 117, failed = 5, oldest_ms = 70 }, ["pool/a"] = nested, ["pool/a/b"] = nested })
  end)

  it("sends only a few subtrees of a large supervisor, even if all are troubled", function()
    local server, port = start()
    local rooms = {}
    for i = 1, 30 do rooms[i] = { id = "r" .. i, supervisor = { children = { { id = "game", behavior = "counter" } } } } end
    local sup = S.start { name = "rooms", children = rooms }
    local function subtrees(params)
      local ids = {}
      for _, tree in ipairs(select(3, ask(port, "GET /query/now" .. params)).supervisors) do ids[#ids + 1] = tree.path:match "^rooms/(.*)" end
      return ids
    end
    equal({ subtrees "", subtrees "?selected=rooms/r9/game" }, { {}, { "r9" } })
    for _, room in ipairs(S.children(sup)) do
      dozor.kill(S.child(room.pid, "game").pid)
      wait_until(function() return S.child(room.pid, "game").restart_count == 1 end)
    end
    equal({ #subtrees "", subtrees("?selected=rooms/r9")[5] }, { 5, "r9" })
    S.stop(sup)
    dozor.stop(server)
  end)

  it("shows the text of an error that is a table", function()
    local _, silent = require("dozor.control.nodes").on_each(nil, 5000, function() error { message = { status = 503 } } end)
    equal(silent[1].why, 'replied with an error: {"status":503}')
    equal(require("dozor.control.text").reason { code = "closed" }, "closed")
  end)

  it("reads a child's history again only after a new event", function()
    local sup = S.start { name = "watched", children = { { id = "c", behavior = "counter" } } }
    local args = { supervisor = "watched", child = "c", path = "watched/c", limit = 9 }
    local function past() return require("dozor.inspect.queries").past(args) end
    wait_until(function() return rawequal(past(), past()) end)
    dozor.kill(S.child(sup, "c").pid)
    wait_until(function() return #past() == 1 end)
    S.stop(sup)
  end)

  it("remembers the fullest mailbox across connections while it is served", function()
    local deaf = dozor.spawn(function() dozor.sleep "infinity" end)
    for i = 1, 70 do dozor.send(deaf, i) end
    local server, port = start { key = "k", server = deaf }
    wait_until(function()
      local slots = select(3, ask(port, "GET /query/pulse")).slots
      return slots[1] and slots[#slots].mailbox == 70 and slots[#slots].response_ms >= 0
    end)
    dozor.kill(deaf)
    wait_until(function() return not dozor.whereis "dozor.pulse" end)
    dozor.stop(server)
  end)

  it("keeps the worst value of each minute for an hour, and of each 15 minutes for a day", function()
    local rings = { hour = {}, day = {} }
    for minute = 0, 25 * 60 - 1 do require("dozor.inspect.pulse").note(rings, minute * 60000, minute, 15 - minute % 15) end
    equal({ #rings.day, rings.day[1] }, { 96, { at = 3600000, mailbox = 74, response_ms = 15 } })
    equal(rings.hour[#rings.hour - 59], { at = 24 * 3600000, mailbox = 24 * 60, response_ms = 15 })
  end)

  it("needs the key for all data and actions, also from its own user, and sets no cookie", function()
    local server, port = start { key = "a+b/=" }
    for _, request in ipairs { "GET /", "GET /query/now", "GET /query/now?key=a", "GET /query/now?key=", "POST /do/kill?to=x", "GET /live", "GET /query/x.js" } do
      equal({ request, (ask(port, request, "")), (ask(port, request, "Authorization: Bearer a\r\n")) }, { request, 403, 403 })
    end
    equal({ (ask(port, "GET /metrics", "")), (ask(port, "GET /app.js", "")) }, { 200, 200 })
    for _, key in ipairs { "a+b/=", "a%2Bb%2F%3D" } do
      local status, head = ask(port, "GET /?key=" .. key, "")
      equal({ status, head:lower():find "cookie" or false }, { 200, false })
      equal((ask(port, "GET /query/now", "Authorization: Bearer " .. key .. "\r\n")), 200)
    end
    dozor.stop(server)
  end)

  it("refuses every request if no key is set", function()
    local server, port = start {}
    equal({ (ask(port, "GET /query/now", "")), (ask(port, "GET /query/now?key=", "")) }, { 403, 403 })
    dozor.stop(server)
  end)
end)

-- ------------------------------------------------------------------------------------------------------ entities and workflows

local is_bank_open

local Account = { balance = 0, owner = "", api_token = "hunter2" }
function Account:deposit(cents) self.balance = self.balance + cents end
function Account:rename(owner) self.owner = owner end
function Account.remind() dozor.set_alarm("remind", 3600000) end
function Account.crash() error "cannot handle this" end
function Account.raise(_, err) error(err) end
function Account:log_in(login) error { code = "upstream_failed", request = login } end
dozor.behaviors.register("account", dozor.entity(Account, { history = { keep_ms = 3600000 } }))

dozor.behaviors.register("refund", dozor.workflow { signals = { approval = {}, remark = {} }, run = function(flow, refund)
  if refund.needs_approval then flow.wait "approval" end
  if refund.has_child then flow.child("part", "refunds", { is_free = true }) end
  local options = { max_attempts = not refund.is_patient and 2 or nil, backoff = { first_ms = 1, max_ms = refund.is_patient and 200 or 1 } }
  flow.step("pay_back", function()
    if refund.takes_ms then dozor.sleep(refund.takes_ms) end
    assert(is_bank_open or refund.is_free, "the bank is closed")
  end, options)
end })

local function encode(value) return (tostring(value):gsub("[^%w]", function(byte) return ("%%%02X"):format(byte:byte()) end)) end

local function url_of(path, params)
  local parts = {}
  for name, value in pairs(params or {}) do parts[#parts + 1] = name .. "=" .. encode(value) end
  return path .. "?" .. table.concat(parts, "&")
end

--- Runs a test with a shared supervisor, whose records are deleted afterwards. The dashboard runs on the test's worker, so both have
--- the same modules.
local function with_supervisor(spec, test)
  local address, server = require("dozor.dashboard.server").listen("127.0.0.1:0", "dashboard", { { key = "k", read_key = "r" } })
  local port = tonumber(address:match "%d+$")
  local page = { port = port }
  function page.get(name, params) return (select(3, ask(port, "GET " .. url_of("/query/" .. name, params)))) end
  function page.post(action, params) return (select(3, ask(port, "POST " .. url_of("/do/" .. action, params)))) end
  function page.work() return page.get("now").work[1] end
  function page.live()
    local socket = client.connect(port)
    socket:send("GET /live?key=r HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
      .. "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
    contains(socket:receive "\r\n\r\n", " 101 ")
    return socket
  end
  function page.ids(params)
    local reply, ids = page.get("entities", params), {}
    for i, row in ipairs(reply.rows or {}) do ids[i] = row.id end
    return reply.text or table.concat(ids, " "), reply.after
  end
  is_bank_open = false
  S.start_shared(spec)
  test(page)
  dozor.unlink(server)
  require("dozor.listener").stop(server)
  for _, row in ipairs((dozor.query(spec.name))) do S.forget_child(spec.name, row.id) end
  S.stop(spec.name)
end

local ACCOUNTS = { name = "accounts", child_template = { behavior = "account" }, idle_timeout_ms = 20 }

local function with_accounts(test) with_supervisor(ACCOUNTS, test) end

--- Commands recognise a workflow that is registered as a table by its first record.
local function with_refunds(test)
  with_supervisor({ name = "refunds", child_template = { behavior = "refund" } }, function(page)
    dozor.ref("refunds", "first"):start { is_free = true }
    dozor.ref("refunds", "first"):result()
    test(page)
  end)
end

local function count(status) return dozor.count("refunds", { { "workflow.status", "=", status } }) end

local function fail_refunds(from, to)
  for n = from, to do dozor.ref("refunds", "r" .. n):start { n = n } end
  wait_until(function() return count "failed" == to end)
end

--- This is quicker than waiting until the entities are idle.
local function put_to_sleep()
  S.stop "accounts"
  S.start_shared(ACCOUNTS)
end

local function problems_of(page, code)
  local found = {}
  for _, problem in ipairs(page.get("now").problems) do found[#found + 1] = problem.code == code and problem or nil end
  return found
end

describe("the dashboard's first screen", function()
  it("counts the failed workflows, and names their cause", function()
    with_refunds(function(page)
      equal(page.work().workflows, { failed = 0, stuck = 0 })
      fail_refunds(1, 3)
      wait_until(function() return page.work().workflows.failed == 3 end)
      local problem = assert(problems_of(page, "workflow_steps_failing")[1])
      equal({ page.get("now").state, problem.path }, { "degraded", "refunds" })
      truthy(problem.cause:find "step pay_back: .*the bank is closed")
    end)
  end)

  it("has the rate, the latency and the errors of each supervisor, and of each step", function()
    with_refunds(function(page)
      -- Only work that takes at least 1 ms is listed among the slowest.
      dozor.ref("refunds", "slow"):start { is_free = true, takes_ms = 5 }
      dozor.ref("refunds", "slow"):result()
      fail_refunds(1, 2)
      local timing, details = page.work().timing, page.get("timings", { of = "refunds" })
      truthy(timing.error_rate > 0 and timing.rate > timing.error_rate and timing.p99_ms >= timing.p50_ms)
      equal({ #details.step, details.step[1].name, details.slowest[1].child:match "^refunds/" }, { 1, "pay_back", "refunds/" })
    end)
  end)

  it("counts the stuck workflows of each supervisor", function()
    with_refunds(function(page)
      for n = 1, 3 do dozor.ref("refunds", "r" .. n):start { is_patient = true } end
      wait_until(function() return page.work().workflows.stuck == 3 and #problems_of(page, "workflows_stuck") == 3 end)
    end)
  end)

  it("runs no query on the records of entities, and counts their failing messages", function()
    with_accounts(function(page)
      dozor.ref("accounts", "ann"):deposit(1)
      dozor.queue("accounts", "bob"):crash()
      local store, queries = require "dozor.store.client", {}
      local query = store.query
      function store.query(name, args)
        if args.where[1] or args.limit ~= 1 then queries[#queries + 1] = name end
        return query(name, args)
      end
      wait_until(function() return (page.work().messages or {}).failing == 1 end)
      store.query = query
      equal(queries, {})
      local id = page.get("why", { of = "accounts/bob" }).found.queue.messages[1].id
      equal(page.get("message", { of = "accounts/bob", id = id }).body, '"crash"')
      truthy(require("dozor.dashboard.commands").change("queue", { "discard", "accounts/bob", id }).ok)
    end)
  end)

  it("counts wakes and sleeps, and lists other events", function()
    with_accounts(function(page)
      local socket = page.live()
      for n = 1, 3 do dozor.ref("accounts", "a" .. n):deposit(1) end
      require("dozor.control.serve").audit("ann", "shell")
      local seen = { starts = 0, sleeps = 0, rows = {} }
      repeat
        local news = dozor.json.decode(socket:receive("}\n"):match '{".*')
        seen.starts, seen.sleeps = seen.starts + news.starts, seen.sleeps + news.sleeps
        for _, row in ipairs(news.rows) do table.insert(seen.rows, row.type) end
      until seen.rows[1] and seen.sleeps >= 3
      equal(seen, { starts = 3, sleeps = 3, rows = { "operator" } })
      socket:close()
    end)
  end)

  it("counts normal exits, and does not list them", function()
    with_accounts(function(page)
      local sup = S.start { name = "chores", children = {
        { id = "job", behavior = "counter", restart = "temporary" }, { id = "poller", behavior = "counter" } } }
      local socket, exits = page.live(), 0
      for _, child in ipairs(S.children(sup)) do dozor.stop(child.pid, "normal") end
      repeat
        local news = dozor.json.decode(socket:receive("}\n"):match '{".*')
        equal(#news.rows, 0)
        exits = exits + news.exits
      until exits == 2
      equal(dozor.json.encode(page.get "events"):match "poller", nil)
      socket:close()
      S.stop(sup)
    end)
  end)
end)

describe("the dashboard's page of an entity", function()
  it("has its state, its alarms and its history in pages, and does not wake it", function()
    with_accounts(function(page)
      local ann = dozor.ref("accounts", "ann")
      ann:remind()
      for n = 1, 30 do ann:deposit(n) end
      put_to_sleep()
      local events = collect_events { "child_started" }
      local reply = wait_until(function()
        local reply = page.get("why", { of = "accounts/ann" })
        return reply.found.child.status == "sleeping" and reply
      end)
      equal({ reply.saved.state, reply.saved.alarms[1].name }, { '{ api_token = "<redacted>", balance = 465, owner = "" }', "remind" })
      local newest = page.get("history", { of = "accounts/ann" })
      equal({ #newest.rows, newest.rows[1].title, newest.rows[1].changes }, { 25, "deposit 30", { { name = "balance", old = "435", new = "465" } } })
      local older = page.get("history", { of = "accounts/ann", after = newest.after })
      equal({ older.rows[1].title, older.after }, { "deposit 5", nil })
      contains(page.get("history", { of = "accounts/ann", after = "nan" }).text, "seq")
      for _, of in ipairs { "accounts/ann", "ann", dozor.address("accounts", "ann") } do
        for name in pairs(require("dozor.dashboard.server").queries) do
          if name ~= "pulse" then page.get(name, { of = of, text = of }) end
        end
      end
      equal(events(), {})
    end)
  end)

  it("cuts a large value without losing the other fields", function()
    with_accounts(function(page)
      dozor.ref("accounts", "ann"):rename(("x"):rep(200000))
      local saved = page.get("why", { of = "accounts/ann" }).saved
      equal({ saved.is_truncated, #saved.state < 20000 }, { true, true })
      contains(saved.state, '  api_token = "<redacted>",\n  balance = 0,')
      local row = page.get("entities", { of = "accounts" }).rows[1]
      equal({ #row.state <= 400, row.state:find "hunter2" }, { true, nil })
    end)
  end)

  it("have no credentials in the reasons of their exits", function()
    with_accounts(function(page)
      local ann = dozor.ref("accounts", "ann")
      truthy(not pcall(ann.log_in, ann, { user = "ann", password = "hunter3" }))
      local reply = wait_until(function()
        local text = dozor.json.encode(page.get("why", { of = "accounts/ann" }))
        return text:find '"user":"ann"' and text
      end)
      equal(reply:find "hunter3", nil)
    end)
  end)
end)

describe("the dashboard's redaction", function()
  local function check(reply)
    local text = type(reply) == "string" and reply or dozor.json.encode(reply)
    contains(text, "<redacted>")
    equal(text:match "HIDDEN.*", nil)
  end

  dozor.behaviors.register("purchase", dozor.workflow { signals = { email = true, shipped = true },
    history = { redact = { "card", "email", "title" } }, run = function(flow) flow.wait "email" flow.wait "shipped" end })

  it("covers the fields of history.redact, but not the dashboard's own fields of that name", function()
    with_supervisor({ name = "purchases", child_template = { behavior = "purchase" } }, function(page)
      dozor.ref("purchases", "p"):start { card = { number = "HIDDEN" }, seats = 2 }
      dozor.ref("purchases", "p"):email "HIDDEN"
      for name, of in pairs { history = "purchases/p", why = "purchases/p", entities = "purchases" } do check(page.get(name, { of = of })) end
      local first = table.remove(page.get("history", { of = "purchases/p" }).rows)
      equal({ first.title, first.notes }, { "start", { "input { card = <redacted>, seats = 2 }" } })
      contains(page.ids { of = "purchases", where = "card.number>4" }, "is redacted")
      contains(page.post("workflows/cancel", { to = "purchases", where = "card.number>4", dry_run = 1 }).text, "is redacted")
    end)
  end)

  it("covers errors, also where they are cut, the events, the log and its search", function()
    with_accounts(function(page)
      local socket, ann = page.live(), dozor.ref("accounts", "ann")
      truthy(not pcall(ann.raise, ann, { message = "smtp://shop:" .. ("HIDDEN"):rep(30) .. "@mail", card = "HIDDEN" }))
      check(wait_until(function() return socket:receive("}\n"):match ".*smtp.*" end))
      socket:close()
      check(page.get "events")
      wait_until(function() return page.get("why", { of = "accounts/ann" }).found.past[1] end)
      check(page.get("why", { of = "accounts/ann" }))
      local queries = require "dozor.inspect.queries"
      local log = queries.log -- the specs run without a log
      function queries.log() return { lines = { "cannot reach smtp://shop:HIDDEN@mail card=HIDDEN" }, times = { dozor.wall_ms() } } end
      check(page.get("log", { of = "smtp://shop:" }))
      equal(page.get("log", { of = "smtp://shop:H" }).count, 0)
      queries.log = log
    end)
  end)
end)

describe("the dashboard's search", function()
  it("finds a sleeping entity by its id or its path, and by conditions", function()
    with_accounts(function(page)
      for n = 1, 27 do dozor.ref("accounts", ("a%02d"):format(n)):deposit(n) end
      dozor.ref("accounts", "x/y=1"):rename 'Ann "A" Lee'
      put_to_sleep()
      for text, path in pairs { a07 = "accounts/a07", ["accounts/a07"] = "accounts/a07", ["x/y=1"] = "accounts/x%2Fy=1" } do
        local found = page.get("search", { text = text }).found
        equal({ #found, found[1].path, found[1].is_entity }, { 1, path, true })
      end
      equal({ page.get("search", { text = "a99" }).found, page.get("search", { text = "accounts/a99" }).found }, { {}, {} })
      equal(page.ids { of = "accounts", where = " balance>24  balance<=26" }, "a25 a26")
      equal(page.ids { of = "accounts", where = 'balance > 23 balance <26 balance>= 25 owner = "" owner= balance>0' }, "a25")
      equal(page.ids { of = "accounts", where = 'owner="Ann \\"A\\" Lee" balance=0' }, "x/y=1")
      equal(page.ids { of = "accounts", after = select(2, page.ids { of = "accounts" }) }, "a26 a27 x/y=1")
      equal(page.ids { of = "accounts", where = "where balance > 24 and balance < 26" }, "a25")
      equal(page.ids { of = "accounts", where = 'owner = Ann "A" Lee' }, "x/y=1")
      equal(page.ids { of = "accounts", where = "balance >" }, "balance >: a value must follow >")
      contains(page.ids { of = "accounts", where = "balance" }, "as in status=held")
      contains(page.ids { of = "accounts", where = "api_token>h" }, "is redacted")
      contains(page.ids { of = "accounts", where = "owner>=postgres://u:h" }, "compares text only with =")
    end)
  end)
end)

describe("the dashboard's view of a failure", function()
  dozor.behaviors.register("fuse", { init = function() return {} end, handle_call = function(text) error(text) end })

  it("finds a child whose supervisor has given up, with its last error and traceback", function()
    with_accounts(function(page)
      dozor.spawn(function()
        S.start { name = "panel", restart_intensity = { max_restarts = 0 }, children = { { id = "f1", behavior = "fuse" } } }
        dozor.call(S.child("panel", "f1").pid, "blown")
      end)
      wait_until(function() return (page.get("search", { text = "panel" }).found[1] or {}).status == "gone" end)

      for _, text in ipairs { "f1", "panel/f1" } do
        local found = page.get("search", { text = text }).found
        equal({ #found, found[1].path, found[1].status }, { 1, "panel/f1", "gone" })
        contains(found[1].last_crash.reason, "blown")
      end
      local last = page.get("why", { of = "panel/f1" }).found.past[1]
      contains(last.reason, "blown")
      contains(last.crash.traceback, "dashboard_spec.lua")
      require("dozor.inspect.queries").dismiss_root "panel"
    end)
  end)

  it("finds a healthy child whose supervisor has given up for a sibling's crash", function()
    with_accounts(function(page)
      local inner = { restart_intensity = { max_restarts = 0 }, children = { { id = "f1", behavior = "fuse" }, { id = "f2", behavior = "fuse" } } }
      dozor.spawn(function()
        S.start { name = "house", restart_intensity = { max_restarts = 0 }, children = { { id = "hall", supervisor = inner } } }
        dozor.call(S.child(S.child("house", "hall").pid, "f1").pid, "blown")
      end)
      wait_until(function() return (page.get("search", { text = "house" }).found[1] or {}).status == "gone" end)

      for _, text in ipairs { "f2", "house/hall/f2" } do
        local found = page.get("search", { text = text }).found
        equal({ #found, found[1].path, found[1].status, found[1].gave_up.path }, { 1, "house/hall/f2", "gone", "house" })
        contains(found[1].gave_up.reason, "blown")
      end
      contains(page.get("search", { text = "hall" }).found[1].last_crash.reason, "blown")
      contains(require("dozor.dashboard.commands").read("why", { "f2" }).text, "supervisor `house` gave up")
      require("dozor.inspect.queries").dismiss_root "house"
    end)
  end)

  it("has the restarts and the last crash of a child in the results of a search", function()
    with_accounts(function(page)
      S.start { name = "panel", children = { { id = "spare", behavior = "fuse" } } }
      for restarts = 1, 2 do
        truthy(not pcall(dozor.call, S.child("panel", "spare").pid, "blown"))
        wait_until(function() return S.child("panel", "spare").restart_count == restarts end)
      end
      local found = page.get("search", { text = "spare" }).found
      equal({ #found, found[1].status, found[1].restarts }, { 1, "running", 2 })
      contains(found[1].last_crash.reason, "blown")
      S.stop "panel"
    end)
  end)

  it("marks a pool whose members keep crashing, with their errors", function()
    with_accounts(function(page)
      dozor.behaviors.register("bulb", { init = function() return {} end, handle_call = function(text) error(text) end })
      local sup = S.start { name = "lamps", children = { { id = "pool", behavior = "pool", args = { { behavior = "bulb", size = 2 } } } } }
      for _ = 1, 6 do truthy(not pcall(dozor.call, S.child(sup, "pool").pid, "burnt out")) end

      equal(wait_until(function() return problems_of(page, "work_failing")[1] end).children, { "lamps/pool" })
      local found = page.get("why", { of = "lamps/pool" }).found
      contains(found.child.last_crash.reason, "burnt out")
      contains(found.part_crashes[1].crash.traceback, "dashboard_spec.lua")
      S.stop(sup)
    end)
  end)

  it("has the init error for which a supervisor has given up, after an earlier crash", function()
    with_accounts(function(page)
      local has_started = false
      local link = { handle_call = function(text) error(text) end, init = function()
        if has_started then error "no database" end
        has_started = true
        return {}
      end }
      dozor.spawn(function()
        local child = { id = "db", behavior = link, backoff = { first_ms = 1, max_ms = 1 } }
        S.start { name = "cellar", restart_intensity = { max_restarts = 2 }, children = { child } }
        dozor.call(S.child("cellar", "db").pid, "lost link")
      end)

      local gave_up = wait_until(function() return (page.get("search", { text = "db" }).found[1] or {}).gave_up end)
      equal(gave_up.path, "cellar")
      contains(gave_up.reason, "no database")
      local line = gave_up.reason:match "dashboard_spec.lua:%d+:"
      contains(page.get("why", { of = "cellar/db" }).found.traceback, line)
      contains(require("dozor.dashboard.commands").read("why", { "cellar/db" }).text, line .. " in ")
      require("dozor.inspect.queries").dismiss_root "cellar"
    end)
  end)

  it("marks each pool whose members exit without a crash report", function()
    with_accounts(function(page)
      local program = { command = { "sh", "-c", "read call; exit 3" }, protocol = "jsonrpc" }
      local function pool(id) return { id = id, behavior = "pool", args = { { behavior = "program", args = { program }, size = 1 } } } end
      local sup = S.start { name = "office", children = { pool "pdf", pool "mail", pool "fax" } }
      for _, id in ipairs { "pdf", "pdf", "mail" } do
        truthy(not pcall(dozor.behaviors.get("program").call, S.child(sup, id).pid, "render", {}))
      end

      local function counts(children) return { children[1].member_crashes, children[2].member_crashes, children[3].member_crashes } end
      local tree = wait_until(function()
        for _, tree in ipairs(page.get("now").supervisors) do
          if tree.path == "office" and tree.children[1].member_crashes == 2 and tree.children[2].member_crashes then return tree end
        end
      end)
      equal({ counts(tree.children), tree.children[3].last_crash }, { { 2, 1 }, nil })
      equal(counts(page.get("children", { of = tree.pid, path = "office" }).children), { 2, 1 })
      contains(tree.children[1].last_crash.reason, "exited with code 3")
      contains(page.get("search", { text = "mail" }).found[1].last_crash.reason, "exited with code 3")
      equal(page.get("why", { of = "office/pdf" }).found.member_crashes.count, 2)
      contains(require("dozor.dashboard.commands").read("why", { "office/pdf" }).text, "2 crashes of members, the last at")
      S.stop(sup)
    end)
  end)

  it("counts each child of a row once, also across batches, and says where children have moved", function()
    local function batch(fields)
      local events = {}
      for i, id in ipairs { "a", "b", "a" } do
        events[i] = { supervisor_id = "s", child_id = id, path = "s/" .. id, timestamp = i, to_node = id .. "@h:1" }
        for name, value in pairs(fields) do events[i][name] = value end
      end
      return events
    end

    local rows_of = require("dozor.control.timeline").rows
    for text, fields in pairs {
      ["6 restarts of 2 children: killed"] = { type = "child_restarted", reason = "killed" },
      ["2 children stopped: killed (6 times)"] = { type = "child_stopped", reason = "killed" },
      ["2 children moved from c to a, b (6 times)"] = { type = "child_migrated", from_node = "c@h:1" },
    } do
      local rows = rows_of(batch(fields), select(2, rows_of(batch(fields))))
      equal({ #rows, rows[1].text, rows[1].is_continued }, { 1, text, true })
    end
  end)

  it("encodes any bytes as UTF-8, and restores them", function()
    local bytes = require "dozor.dashboard.bytes"
    equal(bytes.encode "Zoë 😀 %FF", "Zoë 😀 %FF")
    for _, id in ipairs { "a\xff\x80", "é\xa9", "\xed\xa0\x80", "\xf4\x8f", bytes.encode "\xff" } do
      equal(bytes.decode(dozor.json.decode(dozor.json.encode(bytes.encode(id)))), id)
    end
  end)
end)

describe("the dashboard's workflows", function()
  it("have a timeline with attempts, errors, signals and children", function()
    with_refunds(function(page)
      local refund = dozor.ref("refunds", "r1")
      refund:start { needs_approval = true, has_child = true }
      refund:remark {}
      refund:approval {}
      wait_until(function() return count "failed" == 1 end)
      local workflow = page.get("why", { of = "refunds/r1" }).found.workflow
      local _, child, last = unpack(workflow.steps)
      equal({ workflow.taken_signals[1].name, workflow.signals[1].name, workflow.can_retry }, { "approval", "remark", true })
      equal({ last.name, last.status, last.attempts }, { "pay_back", "failed", 2 })
      contains(last.error, "the bank is closed")
      equal(page.get("why", { of = child.to }).found.workflow.parent, "refunds/r1")
    end)
  end)

  it("are marked among the children if they have failed while their processes run", function()
    with_refunds(function(page)
      fail_refunds(1, 1)
      local tree = wait_until(function()
        for _, tree in ipairs(page.get("now").supervisors) do
          if tree.path == "refunds" and tree.children[2].workflow then return tree end
        end
      end)
      equal({ tree.children[1].workflow, tree.children[2].status, tree.children[2].workflow }, { nil, "running", "failed" })
      equal(page.get("children", { of = tree.pid, path = "refunds", workflows = 1 }).children[2].workflow, "failed")
    end)
  end)

  it("name the exit reason of a process that a step has called", function()
    local records = require "dozor.inspect.workflow_records"
    local cause = { code = "call_failed", message = "it exited", reason = { message = "RuntimeError" } }
    local err = { code = "step_failed", message = "the step has failed: it exited", cause = cause }
    equal(records.cause_of { step = "render", error = err }, "step render: it exited: RuntimeError")
    equal(records.error_text(err, 100), "the step has failed: it exited: RuntimeError")
  end)

  it("are not cancelled beyond the count that was confirmed", function()
    with_refunds(function(page)
      dozor.ref("refunds", "r1"):start { needs_approval = true }
      local counted = page.post("workflows/cancel", { to = "refunds", dry_run = 1 })
      local counted_at = dozor.wall_ms()
      wait_until(function() return dozor.wall_ms() > counted_at + 2 end)
      dozor.ref("refunds", "r2"):start { needs_approval = true }
      contains(page.post("workflows/cancel", { to = "refunds", counted = 1 }).text, "nothing was changed, because 2 workflows match")
      equal(page.post("workflows/cancel", { to = "refunds", bound = counted.bound, counted = counted.matched }).text, "cancelled 1 workflow\n")
    end)
  end)

  it("are counted by the conditions that list them", function()
    with_refunds(function(page)
      for id, note in pairs { r1 = "late", r2 = "late", r3 = "late," } do
        dozor.ref("refunds", id):start { needs_approval = true, note = note }
      end
      for where, matches in pairs { ["note=late,"] = 1, ["note='late'"] = 2, ["note=late and"] = 0 } do
        local rows = page.get("entities", { of = "refunds", where = where }).rows
        equal({ where, #rows, page.post("workflows/cancel", { to = "refunds", where = where, dry_run = 1 }).matched }, { where, matches, matches })
      end
    end)
  end)

  it("are listed by status, and retried or cancelled one by one or all that match", function()
    with_refunds(function(page)
      fail_refunds(1, 5)
      for n = 6, 8 do dozor.ref("refunds", "r" .. n):start { n = n, needs_approval = true } end
      wait_until(function() return page.ids { of = "refunds", status = "waiting" } == "r6 r7 r8" end)
      equal(page.get("workflows", { of = "refunds" }).counts.failed, 5)
      is_bank_open = true
      local events, filter = collect_events { "operator" }, { to = "refunds", status = "failed", where = "n>2", dry_run = 1 }
      equal({ page.post("workflows/retry", filter).matched, count "failed", #events() }, { 3, 5, 0 })
      filter.dry_run = nil
      equal(page.post("workflows/retry", filter), { ok = true, text = "retried 3 workflows\n" })
      equal(page.post("workflows/retry", { to = "refunds/r1" }).ok, true)
      local rows = page.get("entities", { of = "refunds", status = "failed", workflows = 1 }).rows
      equal({ #rows, rows[1].id, rows[1].status, rows[1].state }, { 1, "r2", "failed", "{ n = 2 }" })
      contains(rows[1].error, "the bank is closed")
      wait_until(function() return page.work().workflows.failed == 1 end)
      equal(page.post("workflows/cancel", { to = "refunds/r6" }).ok, true)
      equal(page.post("workflows/cancel", { to = "refunds", status = "waiting", where = "n=8" }).text, "cancelled 1 workflow\n")
      wait_until(function() return page.ids { of = "refunds", status = "cancelled" } == "r6 r8" and count "done" == 5 end)
      equal(page.post("workflows/cancel", { to = "refunds", dry_run = 1 }).matched, 1)
      equal(page.post("workflows/cancel", { to = "refunds", where = "n" }).ok, false)
      equal((ask(page.port, "POST /do/workflows/abort?to=refunds")), 404)
      equal({ events()[1].user, events()[1].command, events()[1].input }, { "the dashboard", "workflows retry", "--failed --where n>2" })
    end)
  end)
end)

describe("the dashboard's read-only key", function()
  local READER = "Authorization: Bearer r\r\n"

  it("allows reading, and refuses every action and every query that is not listed", function()
    with_refunds(function(page)
      fail_refunds(1, 1)
      is_bank_open = true
      local queries = require("dozor.dashboard.server").queries
      for name in pairs(queries) do
        if name ~= "pulse" then equal({ name, (ask(page.port, ("GET /query/%s?of=refunds"):format(name), READER)) }, { name, 200 }) end
      end
      equal({ select(3, ask(page.port, "GET /query/now", READER)).is_read_only, page.get("now").is_read_only }, { true, false })
      function queries.new() return { is_new = true } end
      for _, request in ipairs { "POST /do/stop?to=refunds/r1", "POST /do/workflows/retry?to=refunds/r1", "POST /do/workflows/retry?to=refunds",
        "GET /do/stop?to=refunds/r1", "POST /query/now", "GET /query/new", "GET /query/now/../new" } do
        equal({ request, (ask(page.port, request, READER)) }, { request, 403 })
      end
      equal({ page.get("new").is_new, count "failed" }, { true, 1 })
      queries.new = nil
    end)
  end)

  it("cannot change anything through a query that runs a command", function()
    with_refunds(function()
      fail_refunds(1, 1)
      local reply = require("dozor.dashboard.commands").read("workflows", { "retry", "refunds/r1" })
      equal({ reply.ok, reply.text, count "failed" }, { false, "a query of the dashboard cannot run workflows retry\n", 1 })
    end)
  end)

  it("takes precedence if both keys are equal, and works without the other", function()
    for _, options in ipairs { { key = "r", read_key = "r" }, { read_key = "r" } } do
      local server, port = start(options)
      equal({ (ask(port, "GET /query/now", READER)), (ask(port, "POST /do/kill?to=x", READER)), (ask(port, "GET /query/now")) }, { 200, 403, 403 })
      dozor.stop(server)
    end
  end)
end)
