--- real.lua - the world of one row with real nodes: its directory, its programs and its database. The views are those of the node "a".

local dozor = require "dozor"
local pg = require "dozor.pg"
local util = require "dozor.runtime.util"
local views = require "views"

local uv = dozor.uv

local M = {}

local HERE = uv.fs_realpath(arg[0]):match "^(.*)/"
M.IN_CONTAINER = HERE .. "/../support/in_container.sh"
local NUMBERS = { a = 1, b = 2, c = 3 } -- a row with "c" cannot use PORT
local PROMPT_MS = 450 -- below every timeout of a request to the store or to a peer

-- The long timeouts keep a slow or frozen node in the cluster.
local PRELUDE = [[dozor = require "dozor"
function join(seed, tls, secret, accepted_secret)
  dozor.cluster.start { node_name = %q, port = %d, seeds = { seed }, tls = tls, suspect_after_ms = 200000, down_after_ms = 300000,
    reconnect_max_delay_ms = 1000, secret = secret, accepted_secret = accepted_secret }
end
function share() dozor.supervisor.start_shared { name = "devices", child_template = { behavior = "device" } } end
A, B, URL, PORT = %q, %q, %q, %d
]]

local await = views.waiter(1000, 90000)

local function add_programs(w)
  --- Starts a program in the row's directory. The result collects its `output`, and gets its exit `code`.
  function w.spawn(...)
    local program, pipe, exit_code, is_read = { output = "" }, uv.new_pipe(false), nil, false
    local function finish()
      program.code = is_read and exit_code or nil
      if program.code and program.on_exit then program.on_exit() end
    end
    local args = { "-c", 'exec env "$@" 2>&1', "sh", "XDG_RUNTIME_DIR=" .. w.directory, "DOZOR_DASHBOARD_KEY=key", ... }
    program.handle = assert(uv.spawn("sh", { args = args, cwd = w.directory, stdio = { nil, pipe } }, function(code, signal)
      exit_code = signal == 0 and code or 128 + signal
      finish()
    end))
    pipe:read_start(function(_, bytes)
      program.output = program.output .. (bytes or "")
      is_read = not bytes
      finish()
    end)
    function program.wait()
      if not program.code then dozor.await(function(done) program.on_exit = done end, 200000) end
      return program.code, program.output
    end
    function program.kill()
      if not program.code then program.handle:kill "sigkill" end
      program.wait()
    end
    table.insert(w.programs, program)
    return program
  end

  function w.shell(line, ...)
    local code, output = w.spawn("sh", "-ec", line, "sh", ...).wait()
    assert(code == 0, output)
    return output
  end

  function w.write(name, contents)
    local file = assert(io.open(w.directory .. "/" .. name, "w"))
    file:write(contents)
    file:close()
  end
end

local function add_nodes(w, row)
  local function id(name) return ("%s@127.0.0.1:%d"):format(name, w.port + NUMBERS[name]) end

  --- Starts the node "a", "b" or "c", after killing its predecessor. The script can use the globals of PRELUDE.
  function w.start(name, script, ...)
    if w[name] then w[name].kill() end
    uv.fs_mkdir(w.directory .. "/" .. name, tonumber("700", 8))
    local prelude = PRELUDE:format(name, w.port + NUMBERS[name], id "a", id "b", w.url or "", w.port + 3)
    w.write(name .. ".lua", prelude .. script .. '\nio.stderr:write "the script has run\\n" dozor.set_ready(true) dozor.sleep "infinity"')
    local words = { "DOZOR_WORKERS=1", "DOZOR_SPIN_US=0", "DOZOR_STORE=" .. (w.url or "memory"), uv.exepath(), "run", ... }
    if row.container_mb then
      table.insert(words, 4, M.IN_CONTAINER)
      table.insert(words, 5, tostring(row.container_mb))
    end
    if name == "a" then util.append(words, { "--dashboard", "127.0.0.1:" .. w.port }) end
    if name ~= "a" then table.insert(words, 1, "XDG_RUNTIME_DIR=" .. w.directory .. "/" .. name) end -- as on another machine
    w[name] = w.spawn(unpack(util.append(words, { "--behaviors", HERE .. "/behaviors", name .. ".lua" })))
    views.waiter(50, 90000)(function() assert(w[name].output:find "the script has run" or w[name].code, "the node does not start") end)
    assert(not w[name].code, "the node has exited")
  end

  function w.command(...) return w.spawn(uv.exepath(), ...).wait() end

  function w.get(path) return dozor.http.request { url = ("http://127.0.0.1:%d%s"):format(w.port, path) } end

  function w.check_promptness()
    for _, path in ipairs { "/readyz", "/metrics" } do
      local began = dozor.now()
      w.get(path)
      assert(dozor.now() - began < PROMPT_MS, path .. " has waited")
    end
  end
end

local function add_database(w, name)
  local server = os.getenv "POSTGRES"
  local admin = pg.new(server)
  admin:query(("CREATE ROLE %s LOGIN IN ROLE pg_read_all_stats"):format(name))
  admin:query(("CREATE DATABASE %s OWNER %s"):format(name, name), {}, 90000)
  admin:close()
  w.url = server:gsub("dozor@/postgres", name .. "@/" .. name)
  w.session = pg.new((server:gsub("@/postgres", "@/" .. name)))

  --- Runs statements in one session of the superuser. $ROLE is the nodes' role.
  function w.sql(...)
    for _, statement in ipairs { ... } do w.session:query((statement:gsub("%$ROLE", name))) end
  end

  --- Makes later nodes connect through a proxy. Returns a function that freezes or thaws it.
  function w.add_proxy()
    local listener, held = uv.new_pipe(false), nil
    local function forward(from, to)
      from:read_start(function(_, bytes)
        local function pass() return bytes and to:write(bytes) or to:shutdown() end
        if held then table.insert(held, pass) else pass() end
      end)
    end
    assert(listener:bind(w.directory .. "/.s.PGSQL.5432"))
    listener:listen(64, function()
      local near, far = uv.new_pipe(false), uv.new_pipe(false)
      listener:accept(near)
      far:connect(server:match "host=(.*)" .. "/.s.PGSQL.5432", function()
        forward(near, far)
        forward(far, near)
      end)
    end)
    w.url = w.url:gsub("host=.*", "host=" .. w.directory)
    return function(is_frozen)
      for _, pass in ipairs(held or {}) do pass() end
      held = is_frozen and {} or nil
    end
  end
end

local function describe_failure(w, err)
  local parts = { tostring(err), w.a and select(2, w.command "status") }
  for _, name in ipairs { "a", "b", "c" } do
    if w[name] then table.insert(parts, ("the log of %s:\n%s"):format(name, w[name].output:sub(-1000))) end
  end
  return table.concat(parts, "\n")
end

local function play_simulated(w, row)
  local code, output = w.spawn("ROW=" .. row.name, uv.exepath(), "test", HERE .. "/simulated.lua").wait()
  assert(code == 0, output)
end

--- Plays a row of any kind in a new directory. Returns nil, or the description of its failure.
function M.play(row)
  local w = { directory = assert(uv.fs_mkdtemp "/tmp/dozor-health-XXXXXX"), programs = {}, await = await }
  add_programs(w)
  add_nodes(w, row)
  function w.prepare()
    w.port = tonumber(w.shell('"$1" 4', HERE .. "/../free_ports"))
    if row.needs == "postgres" then add_database(w, "row" .. w.port) end
  end
  local ok, err = pcall(row.needs and views.play or play_simulated, w, row)
  local failure = not ok and describe_failure(w, err) or nil
  for _, program in ipairs(w.programs) do program.kill() end
  if w.session then w.session:close() end
  w.shell('rm -r "$1"', w.directory)
  return failure
end

return M
