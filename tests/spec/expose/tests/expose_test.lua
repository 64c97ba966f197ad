--- expose_test.lua - dozor.http.expose, with hostile clients.

local dozor = require "dozor"
local test = require "dozor.test"
local http = dozor.http

dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" } }
dozor.supervisor.start_shared { name = "jobs", child_template = { behavior = "job" } }
dozor.supervisor.start_shared { name = "batches", child_template = { behavior = "batch" } }

--- A header that is false is not sent.
local function post(path, body, headers)
  local all = { user = "ann", ["content-type"] = "application/json" }
  for name, value in pairs(headers or {}) do all[name] = value or nil end
  return test.request("office", "POST " .. (path:find "^/" and path or "/api/" .. path), { body = body, headers = all })
end

local function outcome(...)
  local response = post(...)
  return { response.status, response.json }
end

test("the body is the argument, and every reply is JSON", function()
  test.equal(outcome("accounts/a/add", '{"cents":5}'), { 200, 5 })
  for body, reply in pairs { ['"text"'] = '"text"', ["false"] = "false", null = "null", [""] = "null", ['{"a":null}'] = "{}" } do
    local response = post("accounts/a/echo", body)
    test.equal({ response.status, response.headers["content-type"], response.body }, { 200, "application/json", reply })
  end
  test.equal(post("accounts/a/echo", '"response"').status, 200)
end)

test("an operation without an argument treats {} like no body", function()
  for _, body in ipairs { "{}", "", " {\n}\n" } do
    test.equal(post("accounts/a/open", body, { ["idempotency-key"] = "same" }).status, 200)
  end
end)

test("a client without a name learns nothing", function()
  for _, user in ipairs { false, "" } do
    for _, path in ipairs { "accounts/a/add", "accounts/a/wipe", "nothing/a/get" } do
      test.equal(outcome(path, "{", { user = user }), { 401, { code = "unauthenticated" } })
    end
  end
end)

test("only the listed operations can be reached", function()
  post("accounts/a/add", '{"cents":5}')
  for _, path in ipairs { "accounts/a/wipe", "accounts/a/wpie", "accounts/a/get%00", "accounts/a/get%2F..%2Fwipe", "accounts/a/start",
    "accounts/a/__index", "accounts%2Fa/b/get", "jobs/a/forget", "nothing/a/get" } do
    test.equal(outcome(path), { 404, { code = "not_found", message = "there is no such operation" } })
  end
  post("accounts/a/echo", '{"wipe":true}')
  test.equal(test.request("office", "GET /api/accounts/a/get", { headers = { user = "ann" } }).status, 405)
  test.equal(post("accounts/a/get").json.balance, 5)
end)

test("only the content type of JSON is accepted, even without a body", function()
  for _, type in ipairs { false, "text/plain", "application/x-www-form-urlencoded", "text/plain; application/json", "text/plain,a+json" } do
    test.equal(post("accounts/a/open", nil, { ["content-type"] = type }).status, 415)
  end
  test.equal(dozor.count "accounts", 0)
  test.equal(post("accounts/a/open", nil, { ["content-type"] = "Application/JSON; charset=utf-8" }).status, 200)
end)

test("a bad request gets a 400 that names the field, and leaves no record", function()
  for _, case in ipairs {
    { "accounts/a/add", '{"cents":"5"}', "cents" }, { "accounts/a/add", '{"cnets":5}', "cnets" },
    { "accounts/a/add", '{"cents":null}', "cents" }, { "accounts/a/add", '{"cents":5,"balance":9}', "balance" },
    { "accounts/a/add", "" }, { "accounts/a/add", "{" }, { "accounts/a/note", "{}" }, { "accounts/a/open", "[]" },
    { "accounts/a/open", '{"a":1}' },
    { "accounts/a/open", "null" }, { "accounts/a%00/open", "", "id" }, { "accounts/" .. ("a"):rep(256) .. "/open", "", "id" },
    { "jobs/a/start", '{"fails":1}', "fails" }, { "jobs/a/start", '{"workflow":{"status":"done"}}', "workflow" },
  } do
    local response = post(case[1], case[2], { ["idempotency-key"] = "k" })
    test.equal({ case, response.status, response.json.code, response.json.field }, { case, 400, "invalid_input", case[3] })
  end
  test.equal(post("accounts/a/open", nil, { ["idempotency-key"] = ("k"):rep(256) }).json.field, "Idempotency-Key")
  test.equal({ dozor.count "accounts", (dozor.count "jobs") }, { 0, 0 })
end)

local function check_invalid_ids(template, field)
  post("accounts/giver/add", '{"cents":5}')
  for _, id in ipairs { "", "a\\u0000", ("é"):rep(128) } do
    local response = post("accounts/giver/give", template:format(id))
    test.equal({ response.status, response.json.code, response.json.field }, { 400, "invalid_input", field })
  end
  test.equal({ post("accounts/giver/get").json.balance, (dozor.count "accounts") }, { 5, 1 })
  test.equal(post("accounts/giver/give", template:format(("a"):rep(255))).status, 200)
end

test("the format entity-id refuses an invalid id without a crash", function()
  check_invalid_ids('{"to":"%s"}', "to")
  test.raises("bad_argument", dozor.validate, "", { type = "string", format = "email" })
end)

test("without that format, an invalid id is a crash, but the client still learns the field", function()
  test.expect_crash "id must be a string of 1 to 255 bytes"
  check_invalid_ids('{"memo":"\\u0000","unchecked":["%s"]}', "unchecked[0]")
end)

test("an escaped slash stays in the id", function()
  post "accounts/..%2Fjobs%2Fa/open"
  test.equal(post("accounts/..%2Fjobs%2Fa/get").json.id, "../jobs/a")
end)

test("a key makes a repeat harmless, and belongs to one client", function()
  local function add(user, key, cents)
    return post("accounts/a/add", ('{"cents":%d}'):format(cents or 1), { user = user, ["idempotency-key"] = key })
  end
  test.equal({ add("ann", "ak").json, add("ann", "ak").json, add("bob", "ak").json, add("anna", "k").json }, { 1, 1, 2, 3 })
  test.equal({ add("ann", false).json, add("ann", false).json }, { 4, 5 })
  test.equal(add("ann", "ak", 2).status, 422)
end)

test("a refusal has a status without configuration, and shows only its code and message", function()
  local response = post("accounts/a/add", '{"cents":-1}')
  test.equal({ response.status, response.json.code, response.json.secret }, { 409, "insufficient_funds" })
  test.equal(post("accounts/a/add", '{"cents":1001}').status, 403)
  test.equal({ post("accounts/a/get").status, post("jobs/a/get").status }, { 404, 404 })
end)

test("a list of the class is a list again after it has been filled, restored and emptied", function()
  post "accounts/a/open"
  post("accounts/a/note", '["x"]')
  dozor.sleep(120000) -- the entity goes to sleep
  post("accounts/a/note", "[]")
  assert(post("accounts/a/get").body:find('"notes":[]', 1, true))
end)

test("of a workflow's own field, a client sees only the status, the step and an error's code", function()
  test.expect_crash "the step 'work' of the workflow jobs/bad"
  post("jobs/good/start", "{}")
  post("jobs/bad/start", '{"fails":true}')
  test.equal(post("jobs/good/await").json, { workflow = { status = "done" } })
  local failing = { fails = true, workflow = { status = "waiting", step = "work", error = { code = "upstream" } } }
  test.equal({ post("jobs/bad/await").json, post("jobs/bad/get").json }, { failing, failing })
end)

test("a second start with another input gets a 409", function()
  for _ = 1, 2 do
    test.equal(outcome("jobs/a/start", '{"fails":false}'), { 200, true })
  end
  local response = post("jobs/a/start", '{"fails":true}')
  test.equal({ response.status, response.json.code, post("jobs/a/get").json.fails }, { 409, "already_started", false })
end)

test("a signal takes its value as the body, and a client sees the progress of a list", function()
  post "batches/a/start"
  test.equal(post("batches/a/await").json, { workflow = { status = "waiting", step = "approve" } })
  for _, body in ipairs { "", "{}", '{"verdict":1}', '{"verdict":"go","by":"me"}' } do
    test.equal({ body, post("batches/a/approve", body).status }, { body, 400 })
  end
  test.equal({ post("batches/a/poke", "1").status, post("batches/a/poke").status }, { 400, 200 })
  test.equal(outcome("batches/a/approve", '{"verdict":"list"}'), { 200, true })
  local items = { total = 2, done = 1, running = 1, failed = 0, cancelled = 0 }
  local progress = { status = "waiting", step = "send", items = items, error = { code = "upstream" } }
  test.equal(post("batches/a/await").json, { workflow = progress })
  test.equal({ post("batches/a/pause").json, post("batches/a/get").json.workflow.status }, { true, "paused" })
  test.equal({ post("batches/a/resume").json, post("batches/a/cancel").json }, { true, true })
  test.equal(outcome "batches/a/result", { 409, { code = "cancelled" } })
end)

test("result gives a client the whole result, but only the code of a failure", function()
  local function result(verdict)
    post(("batches/%s/start"):format(verdict))
    post(("batches/%s/approve"):format(verdict), ('{"verdict":"%s"}'):format(verdict))
    return outcome(("batches/%s/result"):format(verdict))
  end
  test.equal(result "go", { 200, { workflow = { name = "mine" } } })
  for code, status in pairs { declined = 409, over_limit = 403, timeout = 409, outcome_unknown = 409 } do
    test.equal(result(code), { status, { code = code } })
  end
  test.equal(outcome "batches/unknown/result", { 404, { code = "not_started" } })
end)

test("a query on a field that no workflow has is refused", function()
  test.raises("did you mean 'status'?", dozor.count, "batches", { { "workflow.staus", "=", "done" } })
  test.raises("'pasued' is not a status", dozor.count, "batches", { { "workflow.status", "in", { "done", "pasued" } } })
  test.raises("workflow has no field 'created'", dozor.query, "batches", { order_by = "workflow.created" })
  test.equal(dozor.count("batches", { { "workflow.error.code", "=", "none" } }), 0)
end)

test("a workflow checks its input for any caller", function()
  test.raises("fails must be a boolean", dozor.call, dozor.address("jobs", "a"), { start = { fails = 1 } })
end)

test("an operation that cannot be checked is not called", function()
  for _, text in ipairs { "did you mean 'wipe'?", "schema.properties.lines.items describes an object", "has not started" } do
    test.expect_crash(text)
  end
  test.equal(post("/wrong/accounts/a/loose", '{"lines":[]}').status, 500)
  test.equal(post("/wrong/accounts/a/wpie").status, 404)
  test.equal(post("/wrong/missing/a/get").status, 500)
  test.equal(dozor.count "accounts", 0)
end)

test("the routes are refused without before, POST or the three parameters", function()
  local exposed = http.expose { accounts = { "get" } }
  test.raises("request.client", http.routes, { ["POST /:supervisor/:id/:operation"] = exposed })
  test.raises("POST /api/", http.routes, { before = print, ["GET /:supervisor/:id/:operation"] = exposed })
  test.raises("POST /api/", http.routes, { before = print, ["POST /:supervisor/:ident/:operation"] = exposed })
  test.raises("operations.accounts must be a list", http.expose, { accounts = "get" })
  test.raises("lists of operations by supervisor", http.expose, { "get" })
end)
