--- trials.lua - how each benchmark is run. A trial runs one contender once, in fresh OS processes, and returns
--- its measurements by name. rows.lua assigns the measurements to rows.
local dozor = require "dozor"
local loads = require "loads"
local shell = require "shell"

local M = {}

local here = arg[0]:match "^(.*)/[^/]*$" or "."
local work = arg[1]

---@class bench.Contender
---@field name string
---@field dozor? string the path of its binary, if it is a build of dozor

local THIS_BUILD = { dozor = dozor.uv.exepath() }

--- Wraps a function without arguments so that it runs once.
local function once(fn)
  local result
  return function()
    result = result or fn()
    return result
  end
end

local function compiled(folder)
  return once(function()
    local program = work .. "/load-" .. folder
    shell.run { "cc", "-O2", "-o", program, here .. "/" .. folder .. "/load.c" }
    return program
  end)
end

local server_load, accounts_load = compiled "servers", compiled "accounts"

local beams = once(function()
  shell.run { "sh", "-c", 'erlc -o "$0" "$1"/erlang/*.erl "$1"/servers/server.erl', work, here }
  return work
end)

local function dozor_run(contender, ...) return { contender.dozor, "run", "--log-level", "error", ... } end

-- PostgreSQL

local function sql(url, statement) return shell.run { "psql", "-XAtq", "-c", statement, url } end

--- Calls fn(url) with a new server that has the default settings. On a shared server, only the first run
--- would pay for creating the log files, which stalls the commits for about 20 ms each time.
local function with_database(fn)
  local command = { here .. "/../support/with_postgres.sh", "sh", "-c", 'sync; echo "URL $POSTGRES"; cat' }
  local options = { pattern = "URL (%S+)\n", is_gentle = true } -- closing its standard input stops it
  return shell.with_server(command, function(_, url) return fn(url) end, options)
end

--- Returns nil if PostgreSQL is not installed, and raises if its server does not start.
function M.postgres_version()
  local script = [["$0" sh -c 'psql -XAtq -c "SHOW server_version" "$POSTGRES"' || test $? = 77]]
  return shell.run({ "sh", "-c", script, here .. "/../support/with_postgres.sh" }):match "^%d%S*"
end

-- The accounts service

local RIVAL_ACCOUNTS = 5000 -- workerd keeps three files open for each

local function load_on(port)
  return function(kind, accounts, seconds, rate)
    return shell.figures { accounts_load(), port, accounts, seconds, kind, rate }
  end
end

local function empty_directory(name)
  shell.run { "sh", "-c", 'rm -rf "$0" && mkdir "$0"', work .. "/" .. name }
  return work .. "/" .. name
end

--- Restate tries to connect out, so its server, its service and its clients run in a network namespace that has only loopback.
local function isolated(...) return { "unshare", "--map-root-user", "--net", "--pid", "--kill-child", ... } end

local function with_restate(fn)
  return shell.with_server(isolated("node", here .. "/accounts/restate.js", empty_directory "restate"), function(pid, port)
    local function inside(...) return { "nsenter", "--target", pid, "--user", "--net", "--preserve-credentials", ... } end
    local function load(kind, accounts, seconds, rate)
      return shell.figures(inside(accounts_load(), port, accounts, seconds, kind, rate, "restate"))
    end
    local function is_settled(sum)
      local query = '{"query": "SELECT sum(CAST(value_utf8 AS bigint)) AS sum FROM state"}'
      local reply = shell.run(inside("curl", "-fsS", "--json", query, "http://127.0.0.1:9070/query"))
      return dozor.json.decode(reply).rows[1].sum == sum
    end
    return fn { load = load, is_settled = is_settled }
  end, { is_gentle = true })
end

local function with_workerd(fn)
  local program = shell.run({ "node", "-p", 'require("workerd").default' }):match "[^\n]+"
  local command = {
    "setpriv", "--pdeathsig", "KILL", program, "serve", here .. "/accounts/workerd.capnp",
    "--directory-path", "data=" .. empty_directory "workerd", "--control-fd", 1,
  }
  return shell.with_server(command, function(_, port) return fn { load = load_on(port) } end, { pattern = '"port":(%d+)}' })
end

--- Returns the reason why an installed rival cannot run on this machine, if there is one.
function M.obstacle(name, scale)
  if name == "Restate" and not shell.try(isolated("sh", "-c", "ip link set lo up && command -v nsenter && command -v curl")) then
    return "needs unshare, nsenter, ip and curl, and permission to create a network namespace"
  end
  if name == "workerd" then
    local needed = 3 * math.ceil(RIVAL_ACCOUNTS * scale) + 200
    local limit = tonumber((shell.run { "sh", "-c", "ulimit -n" }))
    if limit < needed then return ("needs %d open files, but the limit is %d; raise `ulimit -H -n`"):format(needed, limit) end
  end
end

local function with_postgres_service(contender, fn)
  return with_database(function(url)
    local script = contender.name == "DBOS" and "/accounts/dbos.js" or "/accounts/server.js"
    local main = here .. "/accounts/main.lua"
    local command = contender.dozor and dozor_run(contender, "--store", url, main)
      or { "node", here .. script, url }
    return shell.with_server(command, function(_, port)
      local service = { name = contender.name, load = load_on(port) }
      function service.sql(statement) return sql(url, statement) end
      if contender.dozor then
        function service.is_settled() return service.sql "SELECT 1 FROM dozor_message LIMIT 1" == "" end
      else
        function service.resize_pool(size)
          local request = { method = "PUT", url = ("http://127.0.0.1:%d/pool/%d"):format(port, size) }
          assert(dozor.http.request(request).status == 200, "the pool was not resized")
        end
      end
      return fn(service)
    end)
  end)
end

--- Starts the service with an empty store, and calls fn.
---@param fn fun(session: bench.Session): table?
local function with_session(contender, accounts, scale, fn)
  local function run(service) return fn(loads.session(service, math.ceil(accounts * scale), scale)) end
  if contender.name == "Restate" then return with_restate(run) end
  if contender.name == "workerd" then return with_workerd(run) end
  return with_postgres_service(contender, run)
end

-- Trials

--- The accounts service. The first load fills the empty database.
function M.accounts(contender, scale)
  if not contender.dozor then
    with_session(contender, 10000, scale, function(session) session:choose_pool "write" end)
  end
  return with_session(contender, 10000, scale, function(session)
    session:measure_first_writes()
    session:measure { "write", "read", "paced_write", "paced_read", "once", "hot", "hot_once" }
    return session:check_balances()
  end)
end

--- Returns a trial that measures these loads of loads.lua on accounts that have funds.
local function funded(accounts, names)
  return function(contender, scale)
    return with_session(contender, accounts, scale, function(session)
      session:fund()
      session:measure(names)
      return session:check_balances()
    end)
  end
end

M.transfers = funded(10000, { "transfer", "transfer_once", "transfer_confirmed" })

--- This trial has fewer accounts, because workerd is slow to create them.
M.rivals = funded(RIVAL_ACCOUNTS, { "write", "read", "once", "hot", "hot_once", "transfer" })

local STEPS = 10 -- of the workflow in accounts/behaviors/job.lua and accounts/dbos.js

local SAVED_STEPS = {
  dozor = [[SELECT sum((state ->> 'steps')::int) FROM dozor_state
    WHERE state -> 'workflow' ->> 'status' = 'done']],
  DBOS = [[SELECT count(*) FROM dbos.operation_outputs JOIN dbos.workflow_status USING (workflow_uuid)
    WHERE status = 'SUCCESS']],
}

function M.workflows(contender, scale)
  return with_session(contender, 1, scale, function(session)
    session:measure { "workflow", "paced_workflow" }
    local figures = session.figures
    local saved = tonumber((session.service.sql(SAVED_STEPS[contender.dozor and "dozor" or contender.name])))
    assert(session.totals.sum == STEPS * session.totals.requests, "a reply has the wrong number of steps")
    assert(saved == session.totals.sum, "the saved steps do not match the replies")
    figures.workflow_per_s = figures.workflow_per_s * STEPS
    return figures
  end)
end

--- Returns a trial that runs programs/NAME.lua, or its counterpart in erlang/.
---@param options? { workers?: integer, dozor_flags?: string[], erl_flags?: string[] }
function M.program(name, options)
  options = options or {}
  local workers = options.workers or 0
  return function(contender, scale)
    scale = ("%.6f"):format(scale)
    if not contender.dozor then
      return shell.figures {
        "erl", "-noshell", "-pa", beams(), "-start_epmd", "false", "-epmd_module", "bench_epmd", "-bench_dir", work,
        "-kernel", "inet_dist_use_interface", "{127,0,0,1}", "logger_level", "none",
        "-bench_programs", here .. "/programs", "-run", "bench", "main", name, scale, unpack(options.erl_flags or {}),
      }
    end
    local store, script = work .. "/store", ("%s/programs/%s.lua"):format(here, name)
    shell.run { "rm", "-rf", store }
    local command = dozor_run(contender, "--store", store, "--store-flush", "true", "--workers", workers, unpack(options.dozor_flags or {}))
    table.insert(command, script)
    table.insert(command, scale)
    return shell.figures(command)
  end
end

--- Returns why a contender cannot call the Python worker of `program-calls`, or nil.
function M.obstacle_to_program_calls(contender)
  if not shell.try { "sh", "-c", "command -v python3" } then return "python3 is not installed" end

  if contender.dozor then
    local script = [[echo 'assert(require("dozor").behaviors.get("program").call)' | "$0" run /dev/stdin 2>&1]]
    return not shell.try { "sh", "-c", script, contender.dozor } and "this build cannot call a program" or nil
  end
  local has_json = shell.try { "erl", "-noshell", "-eval", "halt(case code:which(json) of non_existing -> 1; _ -> 0 end)." }
  return not has_json and "it needs OTP 27" or nil
end

--- Returns a trial that runs programs/NAME.lua with an empty PostgreSQL database as its store.
---@param options? { delay_ms?: integer, commit_ms?: integer } delay the store's traffic in each direction, or each flushed commit
function M.on_postgres(name, options)
  local delay_ms, commit_ms = options and options.delay_ms, options and options.commit_ms
  return function(contender, scale)
    return with_database(function(url)
      local database, directory = url:match "/(%w+)%?host=(.*)"
      if commit_ms then
        sql(url, ("ALTER DATABASE %s SET commit_delay = %d"):format(database, commit_ms * 1000))
        sql(url, ("ALTER DATABASE %s SET commit_siblings = 0"):format(database))
      end
      local function run(store)
        return shell.figures(dozor_run(contender, "--store", store, "--behaviors", here .. "/accounts/behaviors",
          ("%s/programs/%s.lua"):format(here, name), scale, url))
      end
      if not delay_ms then return run(url) end
      local proxy = dozor_run(THIS_BUILD, "--workers", 1, here .. "/servers/delay.lua", directory .. "/.s.PGSQL.5432", delay_ms)
      return shell.with_server(proxy, function(_, port)
        return run(("postgresql://dozor@127.0.0.1:%d/%s"):format(port, database))
      end)
    end)
  end
end

--- Returns a trial of programs/operations.lua. It counts CPU time, so idle threads must not busy-wait.
function M.operation(name, workers)
  return function(contender, scale)
    return with_database(function(url)
      return shell.figures(dozor_run(contender, "--store", url, "--workers", workers or 0, "--spin-us", 0,
        "--behaviors", here .. "/accounts/behaviors", here .. "/programs/operations.lua", scale, url, name))
    end)
  end
end

--- Returns a trial that also runs `trial` at a fraction of its size. Each figure X gains small_X, and X_growth = X / small_X.
function M.at_two_sizes(trial, fraction)
  return function(contender, scale)
    local large, figures = trial(contender, scale), {}
    local small = scale < 0.05 and large or trial(contender, scale * fraction) -- a quick run shows only that the trial works
    for name, value in pairs(large) do
      figures[name] = value
      figures["small_" .. name] = small[name]
      figures[name .. "_growth"] = value / small[name]
    end
    return figures
  end
end

--- nginx sends a fixed body. It cannot report a port that the kernel has picked, so we pick one for it.
local function with_nginx(fn)
  local probe = dozor.uv.new_tcp()
  assert(probe:bind("127.0.0.1", 0))
  local port = probe:getsockname().port
  probe:close()
  local config = ([[
    daemon off; master_process off; pid $work/nginx.pid; error_log stderr crit;
    events { worker_connections 1024; }
    http {
      access_log off; keepalive_requests 1000000000; client_body_temp_path $work; proxy_temp_path $work;
      fastcgi_temp_path $work; uwsgi_temp_path $work; scgi_temp_path $work;
      server {
        listen 127.0.0.1:$port;
        location / { default_type application/json; return 200 '{"path":"/meters/17","unit":"kwh"}'; }
      }
    }]]):gsub("%$(%a+)", { work = work, port = port })
  shell.write(work .. "/nginx.conf", config)
  local nginx = shell.start { "nginx", "-p", work, "-c", work .. "/nginx.conf" }
  for _ = 1, 500 do
    local client = dozor.uv.new_tcp()
    local err = dozor.await(function(done) client:connect("127.0.0.1", port, done) end)
    client:close()
    if not err then break end
    dozor.sleep(20)
  end
  local ok, figures = pcall(fn, nginx.pid, port)
  shell.stop(nginx)
  return assert(ok and figures, figures)
end

local function server_command(contender, kind, workers)
  if contender.dozor then return dozor_run(contender, "--workers", workers or 0, here .. "/servers/server.lua", kind) end
  if contender.name == "Node.js" then return { "node", here .. "/servers/server.js", kind } end
  -- These rows count CPU time, so the schedulers must not busy-wait.
  return {
    "erl", "+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none", "-noshell", "-noinput", "-pa", beams(),
    "-env", "ERL_MAX_PORTS", "65536", "-run", "server", "main", kind,
  }
end

--- Returns a trial that runs a server under the load of servers/load.c.
---@param load "lines"|"http"|"idle"
function M.server(load, connections, pipelined, workers)
  return function(contender, scale)
    local function measure(pid, port)
      local count = math.max(50, math.ceil(connections * scale))
      return shell.figures { server_load(), pid, port, count, pipelined, scale, load }
    end
    if contender.name == "nginx" then return with_nginx(measure) end
    return shell.with_server(server_command(contender, load == "http" and "http" or "lines", workers), measure)
  end
end

--- The load generator shares the cores with the server, so requests per second would be misleading. The speedup is derived from CPU
--- time instead: two workers without contention need the same CPU time per request as one worker.
function M.two_workers(contender, scale)
  local one, two = M.server("lines", 1000, 16, 1)(contender, scale), M.server("lines", 1000, 16, 2)(contender, scale)
  return { speedup = 2 * one.cpu_us / two.cpu_us }
end

function M.http_client(contender, scale)
  return shell.with_server(server_command(THIS_BUILD, "http", 1), function(_, port)
    local url, crowd = ("http://127.0.0.1:%d/meters/17?unit=kwh"):format(port), math.max(50, 1000 * scale)
    if not contender.dozor then
      return shell.figures { "node", here .. "/clients/fetch.js", url, crowd, 3 }
    end
    return shell.figures(dozor_run(contender, "--workers", 1, "--behaviors", here .. "/programs/behaviors",
      here .. "/clients/request.lua", url, crowd, 3))
  end)
end

function M.socket_client(contender, scale)
  return shell.with_server(server_command(THIS_BUILD, "lines", 1), function(_, port)
    return shell.figures(dozor_run(contender.dozor and contender or THIS_BUILD, "--workers", 1,
      here .. "/clients/round_trip.lua", contender.dozor and "waiting" or "blocking", port, 10000 * scale))
  end)
end

return M
