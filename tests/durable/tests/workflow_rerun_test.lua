--- workflow_rerun_test.lua - `retry { from = step }`.

local command = require "support.command"
local dozor = require "dozor"
local test = require "dozor.test"
local W = require "workflows"

local function retry_from(name) return W.ref():retry { from = name } end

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
  retry_from "grant" -- its last use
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
  retry_from "go"
  dozor.sleep(3600000)
  W.signal "go"
  test.equal(W.ended().workflow.result, "kept")
end)

test("the commands advise --from, and apply it", function()
  local repair = fail_after(function() end)
  W.ended()
  local function expect(text, ...)
    local _, output = command(...)
    assert(output:find(text, 1, true), output)
  end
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
