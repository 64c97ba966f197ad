--- A `program` on the simulated clock.

local dozor = require "dozor"
local test = require "dozor.test"

local function child(id, ready, restart)
  local options = { command = { "/no/such/program" }, cwd = "no/such/directory", ready = ready }
  return { id = id, behavior = "program", restart = restart, args = { options } }
end

test("a program is ready at once, replies to calls and stops", function()
  local program = dozor.behaviors.get "program"
  for _, ready in ipairs { { line = "up" }, { port = 1 }, { command = { "/no/such/probe" } }, { http = "http://127.0.0.1:1/" } } do
    local sup = dozor.supervisor.start { children = { child("server", ready) } }
    local pid = dozor.supervisor.child(sup, "server").pid
    test.equal(program.signal(pid, "sighup"), true)
    dozor.sleep(60000)
    test.equal(program.status(pid).pid, nil)
    assert(program.status(pid).uptime_ms >= 60000)

    local before = dozor.now()
    dozor.supervisor.stop(sup)
    assert(dozor.now() - before < 100, "the stop has waited for the program")
  end
end)

test("a program with ready.exit finishes successfully", function()
  local sup = dozor.supervisor.start { children = { child("migrate", { exit = 3 }, "transient") } }
  test.eventually(function() return dozor.supervisor.child(sup, "migrate").status == "stopped" end)
  test.equal(dozor.supervisor.stats(sup).total_restarts, 0)
end)

test("a program is neither probed nor measured", function()
  local options = { command = "x", alive = { http = "http://127.0.0.1:1/" }, max_memory_mb = 1 }
  local pid = dozor.spawn("program", { options })
  dozor.sleep(600000)
  assert(dozor.alive(pid))
end)

test("a program's options are still validated", function()
  for field, options in pairs { command = {}, ["ready.http"] = { command = "x", ready = { http = "x" } } } do
    test.expect_crash(field)
    local ok, err = pcall(dozor.spawn, "program", { options })
    assert(not ok and tostring(err):find(field, 1, true), tostring(err))
  end
end)
