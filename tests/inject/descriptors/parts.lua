--- The parts of a node that start on demand. `prepare` runs while descriptors are plentiful, and `use` while they are scarce, and
--- again afterwards. `use` may raise any error, but one that contains "WRONG" fails the test.

local dozor = require "dozor"
local ffi = require "ffi"

ffi.cdef "int pthread_mutex_lock(void *mutex);"

local M = {}

local function expect(got, wanted)
  if got ~= wanted then error(("WRONG: %s instead of %s"):format(tostring(got), tostring(wanted))) end
end

--- Calls `fn`, whose error must not claim that something is missing.
local function deny_absence(claim, fn, ...)
  local ok, result = pcall(fn, ...)
  if ok then return result end
  error((tostring(result):find(claim) and "WRONG: " or "") .. tostring(result))
end

--- Creates a file after the node has taken its snapshot, so that the node must read it from the disk.
local function write(path, text)
  local file = assert(io.open(path, "w"))
  file:write(text)
  file:close()
end

-- ------------------------------------------------------------------------------------------------------------------ processes --

M.address = { use = function() expect(dozor.call(dozor.address("app", "price"), "cents"), 100) end }

M.groups = { use = function() dozor.groups.join "readers" end }

M.compute = { use = function() expect(dozor.compute("string", "upper", { "a" }), "A") end }

--- Returns a part in which a supervised child calls `use`, and crashes if that raises. The supervisor allows no counted restart.
local function from_child(use)
  local behavior = { init = function() return {} end, handle_call = function() return use() or true end }
  local sup

  local function running_child()
    local child = deny_absence("", dozor.supervisor.child, sup, "user")
    return child.status == "running" and dozor.alive(child.pid) and child.pid
  end

  return {
    prepare = function()
      sup = dozor.supervisor.start { restart_intensity = { max_restarts = 0 }, children = { { id = "user", behavior = behavior } } }
    end,
    use = function()
      while not running_child() do dozor.sleep(10) end
      dozor.call(running_child(), "use", "infinity")
    end,
  }
end

M.child_broadcast = from_child(function() dozor.groups.send("readers", "news") end)

M.child_compute = from_child(M.compute.use)

M.program = {
  use = function()
    dozor.stop(dozor.spawn("program", { { command = "echo up; exec sleep 3600", ready = { line = "up" } } }))
  end,
}

local programs, first_program

--- A supervisor must not give up because its program cannot start again. Before the use, descriptors.sh kills the program.
M.program_again = {
  prepare = function()
    local program = { id = "sleep", behavior = "program", args = { { command = { "sleep", "3600" } } } }
    programs = dozor.supervisor.start { children = { program } }
    first_program = dozor.supervisor.child(programs, "sleep").pid
  end,
  use = function()
    repeat
      dozor.sleep(10)
      local child = deny_absence("", dozor.supervisor.child, programs, "sleep")
    until child.status == "running" and child.pid ~= first_program
  end,
}

--- descriptors.sh stops the node while descriptors are scarce. That is the first use of the handover.
M.shutdown = {}

--- The first use gets the shared worker stuck in C, so that the watchdog abandons it. Later uses run on its replacement.
M.lost_worker = {
  use = function()
    local is_first = dozor.uv.fs_mkdir("stuck", 448)
    if not is_first then return end

    local mutex = ffi.new "uint64_t[16]"
    ffi.C.pthread_mutex_lock(mutex)
    ffi.C.pthread_mutex_lock(mutex)
  end,
}

-- ---------------------------------------------------------------------------------------------------------------------- store --

local is_shared, last_count = false, 0

local function save()
  if not is_shared then dozor.supervisor.start_shared { name = "counters", child_template = { behavior = "counter" } } end
  is_shared = true

  local count = dozor.ref("counters", "one"):add()
  expect(count > last_count, true)
  last_count = count
  expect(dozor.count "counters", 1)
end

M.sqlite, M.memory, M.postgres = { use = save }, { use = save }, { use = save }

--- Before the use, descriptors.sh kills the store's agents.
M.sqlite_again, M.postgres_again = { prepare = save, use = save }, { prepare = save, use = save }

M.sql = {
  use = function()
    local pool = dozor.whereis "db" or dozor.spawn("postgres", { { url = os.getenv "POSTGRES", size = 1 } }, { name = "db" })
    expect(dozor.behaviors.get("postgres").query(pool, "SELECT 1 AS n")[1].n, 1)
  end,
}

-- -------------------------------------------------------------------------------------------------------------------- network --

local port = os.getenv "NODE_PORT" + 1

local function serve()
  if not dozor.whereis "web" then dozor.spawn("http_server", { { port = port, behavior = "web" } }, { name = "web" }) end
end

--- The error `io` would count towards a restart limit.
M.server = { use = function() deny_absence("%f[%w]io: ", serve) end }

M.http = {
  prepare = serve,
  use = function()
    local response = dozor.http.request { url = ("http://localhost:%d/hello.txt"):format(port) }
    assert(response.status < 500, response.status)
    expect(response.body, "hello\n")
  end,
}

-- ---------------------------------------------------------------------------------------------------------------------- files --

M.module = {
  prepare = function() write("late.lua", "return 7") end,
  use = function() expect(deny_absence("not found", require, "late"), 7) end,
}

--- The project's file takes precedence over the built-in behaviour of that name.
M.behavior = {
  prepare = function() write("behaviors/cache.lua", "return { init = function() return {} end, is_ours = true }") end,
  use = function() expect(dozor.behaviors.get("cache").is_ours, true) end,
}

--- A reload must not take a folder that it cannot read for an empty one.
M.snapshot = {
  use = function()
    local paths = require("dozor.runtime.release.snapshot").open():add_folders { "behaviors" }
    expect(#paths > 0, true)
  end,
}

--- Commands would otherwise report that there is no saved state.
M.store_file = {
  prepare = function()
    dozor.uv.fs_mkdir("dozor-state", 448)
    write(require("dozor.store.location").shared_file() .. ".db", "")
    write(require("dozor.store.location").shared_file() .. ".db.here", "")
  end,
  use = function() expect(require("dozor.store.client").may_exist(), true) end,
}

--- A note that cannot be opened must not be taken for a missing or an empty one, in the answer to a peer or in the node's own decision.
M.file_notes = {
  prepare = function()
    dozor.uv.fs_mkdir("dozor-state", 448)
    write(require("dozor.store.location").shared_file() .. ".db.here", "opened\n")
    write(require("dozor.store.location").shared_file() .. ".db.elsewhere", "b@127.0.0.1:1\n")
  end,
  use = function()
    local facts = dozor.call(require("dozor.runtime.spawn").hidden "@file_facts", { creator = "c@127.0.0.1:1" }, "infinity")
    expect(facts.holder, "b@127.0.0.1:1")
    expect(require("dozor.routing.home_process").claim("app").cause:match "was on %S+", "was on b@127.0.0.1:1,")
  end,
}

M.zone = { use = function() deny_absence("tzdata", require("dozor.durable.zones").get, "zone", "Europe/Prague") end }

return M
