--- workflow_rerun_test.lua - `retry { from = step }`.

local command = require "support.command"
local dozor = require "dozor"
local test = require "dozor.test"
local W = require "workflows"

local function retry_from(name, signals) return W.ref():retry { from = name, signals = signals } end

local function counts()
  local by_id = {}
  for _, row in ipairs(dozor.query "counters") do by_id[row.id] = row.state.count end
  return by_id
end

--- Runs `work(flow, state)`, and then a step that fails until the test calls the result. After that failure,
--- the workflow cleans up.
local function fail_after(work, definition)
  local is_broken = true
  W.start(function(flow, state)
    local result = work(flow, state)
    local ok, err = flow.try(flow.step, "index", function() assert(not is_broken, "503") end, { max_attempts = 1 })
    if ok then return result end
    state.is_reported = flow.step("report", function() return true end)
    flow.fail(err)
  end, {}, definition)
  return function() is_broken = false end
end

test("earlier results are kept, and the later steps get all their attempts and new keys", function()
  local names, keys, failures = {}, {}, 3
  local function work(name)
    return function(key)
      table.insert(names, name)
      keys[key] = true
      failures = failures - (name == "convert" and 1 or 0)
      assert(name ~= "convert" or failures < 0, "no such font")
      return key
    end
  end

  W.start(function(flow, state)
    state.extracted = flow.step("extract", work "extract")
    local ok, err = flow.try(flow.step, "convert", work "convert", { max_attempts = 2 })
    if ok then return end
    state.is_reported = flow.step("report", work "report")
    flow.fail(err)
  end)
  local extracted = W.ended().extracted
  test.raises("retry it from a step", dozor.call, W.address(), "retry")

  retry_from "convert"
  test.equal(W.ended(), { extracted = extracted, workflow = { status = "done" } })
  test.equal(table.concat(names, " "), "extract convert convert report convert convert")
  test.equal(#require("dozor.runtime.util").sorted_keys(keys), 4)
  local second_run = "end failed, start, step extract done, retry, step convert done, end done"
  test.equal(W.summary():sub(-#second_run), second_run)
end)

test("entities are changed again, by a call step and from inside a step", function()
  test.expect_crash "changes another entity"
  W.start_shared("counters", dozor.entity { count = 0, add = function(self) self.count = self.count + 1 end })
  local repair = fail_after(function(flow)
    flow.ref("counters", "a"):add()
    flow.step("count", function() dozor.ref("counters", "b"):add() end)
  end)
  W.ended()
  repair()
  retry_from "add"
  test.equal(W.ended().workflow.status, "done")
  test.equal(counts(), { a = 2, b = 2 })
end)

test("an attempt that a restart has interrupted does not change an entity twice", function()
  test.expect_crash "changes another entity"
  local ms = W.DAY_MS
  W.start_shared("counters", dozor.entity { count = 0, add = function(self) self.count = self.count + 1 end })
  W.start(function(flow)
    local function count() dozor.sleep(ms, dozor.ref("counters", "a"):add()) end
    flow.step("count", count, { max_attempts = 2 })
  end)
  dozor.sleep(500)
  ms = 0
  command("restart", "orders/1")
  test.equal({ W.ended().workflow.status, counts() }, { "done", { a = 1 } })
end)

test("a child that has failed is replaced", function()
  local is_broken = true
  local function part(flow) return flow.step("work", function() return assert(not is_broken) end, { max_attempts = 1 }) end
  W.start_shared("parts", dozor.workflow { run = part })
  W.start(function(flow) return flow.child("part", "parts") end)
  W.ended()

  is_broken = false
  retry_from "part"
  test.equal({ W.ended().workflow.result, #dozor.query "parts" }, { true, 2 })
end)

test("items, taken signals and the version survive a replay, and a repeated wait needs a new signal", function()
  local item_count = 0
  local function double(item)
    item_count = item_count + 1
    return 2 * item
  end
  local repair = fail_after(function(flow)
    local doubled = flow.map("double", { 1, 2 }, double)
    return { doubled[2], flow.wait "grant", flow.wait "grant", flow.wait "note", flow.version }
  end)
  for _, signal in ipairs { { "grant", "a" }, { "grant", "b" }, { "note", "c" }, { "note", "d" } } do
    W.signal(unpack(signal))
  end
  W.ended()

  repair()
  test.raises("the signal 'grant' and 1 more", retry_from, "grant") -- the retry begins at the last step of that name
  retry_from("grant", "drop")
  dozor.sleep(5000)
  test.equal(W.get().workflow, { status = "waiting", step = "grant" })
  W.signal("grant", "e")
  test.equal({ W.ended().workflow.result, item_count }, { { 4, "a", "e", "d", 1 }, 2 })
end)

for from, expected in pairs { approval = "raised again", index = "kept" } do
  test("a cancellation is " .. expected, function()
    local repair = fail_after(function(flow)
      local is_approved = flow.try(flow.wait, "approval")
      flow.sleep("settle", 1000)
      return is_approved
    end)
    W.ref():cancel()
    dozor.sleep(100)
    W.signal "approval"
    W.ended()

    repair()
    retry_from(from)
    test.equal(W.ended().workflow, { status = "done", result = false, cancellation = "raised" })
  end)
end

-- ------------------------------------------------------------------------------------------------ signals --

test("a retry that would discard a payment is refused, and each retry with 'again' gets it once", function()
  local repair = fail_after(function(flow)
    flow.step("reserve", function() end)
    return { flow.wait("payment", 1000) or "expired", flow.wait("payment", 0) or "nothing" }
  end)
  W.signal("payment", "card")
  W.ended()

  local summary = W.summary()
  test.raises("would discard the signal 'payment', which", retry_from, "reserve")
  test.equal(W.summary(), summary)

  retry_from("reserve", "again")
  test.equal(W.ended().workflow.status, "failed")
  command("restart", "orders/1")
  repair()
  test.raises("would discard the signal 'payment', which", retry_from, "reserve")
  retry_from("reserve", "again")
  test.equal(W.ended().workflow.result, { "card", "nothing" })
end)

test("with 'again', taken and waiting signals keep the order in which they came", function()
  local is_fixed = false
  local repair = fail_after(function(flow)
    flow.sleep("gather", 1000)
    if not is_fixed then return { flow.wait "b", flow.wait "a" } end

    local values = {}
    for i = 1, 4 do values[i] = flow.wait { "a", "b", "c" } end
    return values
  end)
  for i, name in ipairs { "a", "c", "b", "a" } do W.signal(name, i) end
  W.ended()

  repair()
  is_fixed = true
  retry_from("gather", "again")
  test.equal(W.ended().workflow.result, { 1, 2, 3, 4 })
end)

test("with 'again', a repeated cancellation is raised between the signals that came before and after it", function()
  local repair = fail_after(function(flow)
    flow.step("begin", function() end, { cancellable = false })
    local before = flow.wait "note"
    local was_approved = flow.try(flow.wait, "note")
    return { before, was_approved, (flow.wait "note") }
  end)
  W.signal("note", "before")
  dozor.sleep(100)
  W.ref():cancel()
  dozor.sleep(100)
  W.signal("note", "after")
  W.ended()

  repair()
  retry_from("begin", "again")
  test.equal(W.ended().workflow, { status = "done", result = { "before", false, "after" }, cancellation = "raised" })
end)

test("a signal that came before a second cancellation still precedes it after a retry", function()
  local is_broken = true
  W.start(function(flow, state)
    if state.is_next then return flow.wait "note" end
    flow.try(flow.wait, "approval")
    flow.sleep("settle", 1000)
    if flow.step("check", function() return is_broken end) then flow.fail "broken" end
    flow.continue_as_new { is_next = true }
  end)
  W.ref():cancel()
  dozor.sleep(100)
  W.signal("note", "in time")
  W.ref():cancel()
  W.ended()

  is_broken = false
  retry_from "check"
  test.equal(W.ended().workflow.result, "in time")
end)

test("the signals that are taken again count towards the limit of a retry", function()
  local repair = fail_after(function(flow)
    flow.step("begin", function() end)
    for _ = 1, 18 do flow.wait "page" end
  end)
  for _ = 1, 18 do W.signal("page", ("x"):rep(500000)) end
  W.ended()

  repair()
  test.raises("too_large", retry_from, "begin", "again")
  retry_from("begin", "drop")
  test.equal(W.await().workflow, { status = "waiting", step = "page" })
end)

-- ------------------------------------------------------------------------------------------------ batches --

--- Starts the supervisors "counters" and "payouts". A payout to an account in the returned set fails.
local function start_payouts(...)
  local is_closed = {}
  for _, account in ipairs { ... } do is_closed[account] = true end

  local function payout(flow, input)
    if flow.step("check", function() return is_closed[input.to] end) then flow.fail "the account is closed" end
    flow.ref("counters", input.to):add()
    return input.to
  end
  W.start_shared("counters", dozor.entity { count = 0, add = function(self) self.count = self.count + 1 end })
  W.start_shared("payouts", dozor.workflow { run = payout })
  return is_closed
end

local function pay(flow, accounts, options)
  local inputs = {}
  for account in accounts:gmatch "." do table.insert(inputs, { to = account }) end
  return flow.children("pay", "payouts", inputs, options)
end

test("a batch that is retried twice, with restarts, pays each account once", function()
  local is_closed = start_payouts("b", "d")
  W.start(function(flow) return table.concat((pay(flow, "abcde", { max_concurrency = 1 }))) end)
  W.ended()
  test.raises("retry it from the step 'pay', which keeps the children", dozor.call, W.address(), "retry")

  is_closed.b = nil
  retry_from "pay"
  command("restart", "orders/1")
  test.equal({ W.ended().workflow.status, counts() }, { "failed", { a = 1, b = 1, c = 1 } })

  is_closed.d = nil
  command("restart", "orders/1")
  retry_from "pay"
  test.equal({ W.ended().workflow.result, counts() }, { "abcde", { a = 1, b = 1, c = 1, d = 1, e = 1 } })

  W.ref():forget()
  test.eventually(function() return dozor.count "payouts" == 0 end)
end)

test("a batch whose failures run has tolerated, and then reported, also keeps its successful children", function()
  local is_closed = start_payouts "b"
  W.start(function(flow)
    local paid, failures = pay(flow, "abc", { max_failures = math.huge })
    return failures[1] and flow.fail "some payouts have failed" or table.concat(paid)
  end)
  W.ended()

  is_closed.b = nil
  retry_from "pay"
  test.equal({ W.ended().workflow.result, counts() }, { "abc", { a = 1, b = 1, c = 1 } })
end)

test("a batch with a successful child cannot continue with another list", function()
  test.expect_crash "another list"
  local is_closed, accounts = start_payouts "b", "ab"
  W.start(function(flow) return table.concat((pay(flow, accounts))) end)
  W.ended()

  accounts, is_closed.b = "ba", nil
  retry_from "pay"
  test.equal({ W.get().workflow.error.code, counts() }, { "history_mismatch", { a = 1 } })

  accounts = "ab"
  W.ref():retry()
  test.equal({ W.ended().workflow.result, counts() }, { "ab", { a = 1, b = 1 } })
end)

test("a batch without a successful child runs again with another list", function()
  start_payouts("x", "y")
  local accounts = "xy"
  W.start(function(flow) return table.concat((pay(flow, accounts))) end)
  W.ended()

  accounts = "abc"
  retry_from "pay"
  test.equal(W.ended().workflow.result, "abc")
end)

test("a batch that a later step may have compensated repeats all its children", function()
  local is_closed = start_payouts "b"
  W.start(function(flow)
    local ok, err = flow.try(pay, flow, "ab")
    if ok then return end
    flow.step("refund", function() end)
    flow.fail(err.code)
  end)
  W.ended()

  is_closed.b = nil
  retry_from "pay"
  test.equal({ W.ended().workflow.status, counts() }, { "done", { a = 2, b = 1 } })
end)

test("a retry from a batch keeps an earlier signal, and one from an earlier step repeats all children", function()
  local is_closed = start_payouts "b"
  W.start(function(flow) return { flow.wait "approval", table.concat((pay(flow, "ab"))) } end)
  W.signal("approval", "ann")
  W.ended()

  retry_from "pay"
  test.equal({ W.ended().workflow.status, counts() }, { "failed", { a = 1 } })
  command("restart", "orders/1")

  is_closed.b = nil
  test.raises("the signal 'approval'", retry_from, "approval")
  retry_from("approval", "again")
  test.equal({ W.ended().workflow.result, counts() }, { { "ann", "ab" }, { a = 2, b = 1 } })
end)

test("the results of the kept children count towards the limit of a retry", function()
  local function part(flow, input) return input.fails and flow.fail "broken" or ("x"):rep(250000) end
  W.start_shared("parts", dozor.workflow { run = part })
  W.start(function(flow)
    local inputs = {}
    for i = 1, 36 do inputs[i] = { fails = i == 36 } end
    flow.children("parts", "parts", inputs)
  end)
  W.ended()
  test.raises("too_large", retry_from, "parts")
end)

-- ----------------------------------------------------------------------------------- refusals and commands --

local function expect(text, ...)
  local _, output = command(...)
  assert(output:find(text, 1, true), output)
end

test("a refusal changes nothing", function()
  fail_after(function(flow)
    flow.wait "go"
    flow.map("large", { 1, 2, 3, 4, 5, 6, 7, 8, 9 }, function() return ("x"):rep(1000000) end)
  end)
  test.raises("only a failed workflow", retry_from, "go")
  W.signal "go"
  W.ended()

  local summary = W.summary()
  test.raises("no step 'indx'; it has go, index, large, report", retry_from, "indx")
  test.raises("too_large", retry_from, "index")
  for _, argument in ipairs { "index", {}, { from = 1 }, { from = "index", to = "report" } } do
    test.raises("invalid_input", dozor.call, W.address(), { retry = argument })
  end
  for _, argument in ipairs { { signals = "again" }, { from = "go", signals = "keep" }, { from = "go", signals = false } } do
    test.raises("must be { from =", dozor.call, W.address(), { retry = argument })
  end
  test.equal({ W.get().workflow.status, W.summary() }, { "failed", summary })
end)

test("the new run outlives the failed run's history", function()
  local repair = fail_after(function(flow)
    local first = flow.step("first", function() return "kept" end)
    flow.wait "go"
    return first
  end, { history = { keep_ms = 60000 } })
  W.signal "go"
  W.ended()

  repair()
  retry_from("go", "drop")
  dozor.sleep(3600000)
  W.signal "go"
  test.equal(W.ended().workflow.result, "kept")
end)

test("the commands advise --from, and apply it", function()
  local repair = fail_after(function() end)
  W.ended()
  expect("dozor workflows retry orders --failed --from STEP", "workflows")
  expect("dozor workflows retry orders/1 --from STEP", "why", "orders/1")
  for _, words in ipairs { { "retry", "orders", "--all" }, { "cancel", "orders/1" } } do
    local _, err = pcall(command, "workflows", "--from=index", unpack(words))
    assert(err.message:find "^%-%-from is valid only", err.message)
  end

  repair()
  expect("retried 1 workflow", "workflows", "retry", "orders", "--failed", "--from=index")
  test.equal(W.ended().workflow.status, "done")
  expect("from the step index", "history", "orders/1")
end)

test("the commands advise --signals, and apply it", function()
  local step, signal = ("s"):rep(100), ("p"):rep(100)
  local repair = fail_after(function(flow)
    flow.step(step, function() end)
    return flow.wait(signal)
  end)
  W.signal(signal, "card")
  W.ended()
  expect("add --signals again or --signals drop", "why", "orders/1")
  expect('"again" or "drop" (--signals)', "workflows", "retry", "orders", "--failed", "--from=" .. step)
  local function refusal(...) return select(2, pcall(command, "workflows", "retry", "orders/1", ...)).message end
  test.equal(refusal "--signals=drop", "--signals is valid only with --from")
  test.equal(refusal("--from=index", "--signals=keep"), "--signals must be again or drop")

  repair()
  expect("retried 1 workflow", "workflows", "retry", "orders/1", "--from=" .. step, "--signals=again")
  test.equal(W.ended().workflow.result, "card")
  expect("signals: again", "history", "orders/1")
end)

test("dozor why names the batch from which a retry keeps the successful children", function()
  local is_closed = start_payouts "b"
  W.start(function(flow) pay(flow, "ab") end)
  W.ended()
  expect("only the children that have not succeeded: dozor workflows retry orders/1 --from pay\n", "why", "orders/1")

  is_closed.b = nil
  expect("retried 1 workflow", "workflows", "retry", "orders/1", "--from=pay")
  test.equal({ W.ended().workflow.status, counts() }, { "done", { a = 1, b = 1 } })
end)
