--- main.lua - the differential test of `dozor reload`: after random edits, a reloaded cluster answers as one that was started from
--- the same files. After a dry run, a refusal or an undo, it answers as before.
---
---     dozor run tests/reload/main.lua FIRST_SEED [SEEDS [STEPS]]
---
--- A seed fixes the project and its edits, but not the timing. The first failure ends the run, and keeps its files and logs.

local dozor = require "dozor"
local Cluster = require "cluster"
local model = require "model"
local wait = require "support.wait"
local uv = dozor.uv

local first_seed = assert(tonumber(arg[1]), "usage: main.lua FIRST_SEED [SEEDS [STEPS]]")
local seed_count, step_count = tonumber(arg[2] or 1), tonumber(arg[3] or 8)

local EXIT_CODES = { applied = 0, unchanged = 0, planned = 0, undone = 1, refused = 2 }
local FIRST_OUTCOMES = { "applied", "planned", "undone", "refused" } -- the steps take these in turn

local function expect_none(title, problems)
  table.sort(problems)
  if #problems > 0 then error(title .. ":\n  " .. table.concat(problems, "\n  ", 1, math.min(#problems, 10)), 0) end
end

local function check_answers(answers, expected)
  local problems = {}
  local function add(question)
    table.insert(problems, ("%s\n    is        %s\n    should be %s"):format(question, answers[question], expected[question]))
  end
  for question in pairs(expected) do
    if answers[question] ~= expected[question] then add(question) end
  end
  for question in pairs(answers) do
    if not expected[question] then add(question) end
  end
  expect_none("the cluster differs from a fresh one", problems)
end

local function is_restarted_by(plan, path)
  if plan.outcome ~= "applied" and plan.outcome ~= "undone" then return false end
  for _, change in ipairs(plan.changes) do
    if change.action ~= "apply" and (path .. "/"):find(change.path .. "/", 1, true) == 1 then return true end

    -- An undo takes siblings along as the old strategy says, whereas the plan follows the new one.
    local is_undone_below = plan.outcome == "undone" and path:find(change.path .. "/", 1, true) == 1
    for _, field in ipairs(change.fields) do
      if is_undone_below and field.field == "strategy" and not field.old:find "one_for_one" then return true end
    end
  end
  return false
end

local function check_pids(before, after, plan)
  local problems = {}
  for path, pid in pairs(before) do
    local is_planned, is_same = is_restarted_by(plan, path), after[path] == pid
    if not is_planned and not is_same then table.insert(problems, path .. " has lost its process") end
    if is_planned and is_same and plan.outcome == "applied" then table.insert(problems, path .. " has kept its process") end
  end
  expect_none("the reload has not followed its plan", problems)
end

--- Starts clients on kept-alive connections. They call the children that both projects have, and visit and crash the entities.
--- Returns a function that stops them, and returns their failures.
local function start_clients(cluster, old, new)
  local calls, new_paths = {}, model.paths(new)
  for path in pairs(model.paths(old)) do
    local call = { "call" }
    for id in path:gmatch "[^/]+" do table.insert(call, id) end
    if new_paths[path] then table.insert(calls, call) end
  end
  local visits, crashes = { { "visit", "1" }, { "visit", "2" }, { "visit", "3" } }, { { "crash", "1" }, { "crash", "2" } }

  local clients, failures, is_stopping = {}, {}, false
  local function run_client(node_index, requests)
    local connection = cluster:connect(node_index, "web")
    repeat
      local ok, answer = pcall(connection.request, unpack(requests[math.random(#requests)]))
      if not ok or requests == crashes and not answer:find "a bad request" then table.insert(failures, tostring(answer)) end
      dozor.sleep(requests == crashes and 100 or 10) -- limits the load
    until is_stopping or not ok
    connection.close()
  end
  for i, requests in ipairs { calls, calls, calls, calls, visits, visits, crashes } do
    clients[i] = dozor.spawn(function() run_client(i % 2 + 1, requests) end, {}, { link = true })
  end

  return function()
    is_stopping = true
    for _, pid in ipairs(clients) do
      wait.wait_until(function() return not dozor.alive(pid) end, { what = "a client has its response", limit_ms = 150000 })
    end
    return failures
  end
end

local function run_seed(seed, folder)
  local running = model.new(seed)
  local live, expected, pids = Cluster.start(folder .. "/live", running)

  -- Reloads the files of `project` under load, and checks the result. It does not wait: the promise holds when the command exits.
  local function reload(project, outcome)
    live:write(project)
    local stop_clients = start_clients(live, running, project)
    local plan, exit_code = live:reload(outcome == "planned" and "--dry-run" or "")
    local failures = stop_clients()

    local is_expected = plan.outcome == outcome or plan.outcome == "unchanged" -- edits may have no effect
    assert(is_expected and exit_code == EXIT_CODES[outcome],
      ("the reload is %s with exit code %d: %s"):format(plan.outcome, exit_code, dozor.json.encode(plan.errors or {})))
    expect_none("requests have failed", failures)
    if outcome == "applied" then running = project end

    local answers, new_pids = live:observe(running)
    check_answers(answers, expected)
    check_pids(pids, new_pids, plan)
    pids = new_pids
  end

  local function expect_no_work()
    live:write(running)
    local plan = live:reload "--dry-run"
    assert(plan.outcome == "unchanged", "a dry run of the running files finds " .. dozor.json.encode(plan))
  end

  for step = 1, step_count do
    local edited, outcome = model.copy(running), FIRST_OUTCOMES[(seed + step) % #FIRST_OUTCOMES + 1]
    print(("seed %d, step %d: %s"):format(seed, step, model.edit(edited)))

    if outcome ~= "applied" then
      local attempt = model.copy(edited)
      model.spoil_text_data(attempt)
      print(("  should be %s: %s"):format(outcome, outcome == "planned" and "dry run" or model.spoil(attempt, outcome)))
      reload(attempt, outcome)
      expect_no_work()
    else
      model.edit_text_data(edited)
    end

    -- Some edits are abandoned, so that later steps would show what the attempt has left behind.
    if outcome == "applied" or model.pick { true, true, false } then
      print "  should be applied"
      local fresh
      fresh, expected = Cluster.start(folder .. "/fresh" .. step, edited)
      fresh:stop()
      reload(edited, "applied")
      expect_no_work()
    end
  end
  live:stop()
end

for seed = first_seed, first_seed + seed_count - 1 do
  local folder = assert(uv.fs_mkdtemp(uv.os_tmpdir() .. "/dozor-reload-XXXXXX"))
  local ok, err = pcall(run_seed, seed, folder)
  if not ok then
    print(("FAILED: seed %d: %s"):format(seed, err))
    print(("The files, the logs and the last plan are in %s/live. To replay:\n  %s run %s %d 1 %d")
      :format(folder, uv.exepath(), arg[0], seed, step_count))
    return dozor.shutdown(1)
  end
  os.execute(("rm -rf '%s'"):format(folder))
end
dozor.shutdown(0)
