--- trials.lua - how each benchmark is run. A trial runs one contender once, in fresh OS processes, and returns
--- its measurements by name. rows.lua assigns the measurements to rows.
local dozor = require "dozor"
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

local postgres, databases = nil, 0

local function sql(url, statement) return shell.run { "psql", "-XAtq", "-c", statement, url } end

--- Starts a server with the default settings. The server stops when this process closes the server's standard input.
---@return string|false url
function M.postgres()
  if postgres == nil then
    local command = { here .. "/../support/with_postgres.sh", "sh", "-c", 'echo "URL $POSTGRES"; cat' }
    local ok, program, url = pcall(shell.start, command, "URL (%S+)\n")
    postgres = ok and { program = program, url = url }
  end
  return postgres and postgres.url
end

function M.close()
  if postgres then shell.stop(postgres.program, true) end
end

--- Calls fn(url) with an empty database. It is dropped afterwards, so that vacuuming it slows no later trial.
local function with_database(fn)
  databases = databases + 1
  local name = "bench" .. databases
  sql(M.postgres(), "CREATE DATABASE " .. name)
  local figures = fn((M.postgres():gsub("/postgres%?", "/" .. name .. "?")))
  sql(M.postgres(), ("DROP DATABASE %s WITH (FORCE)"):format(name))
  return figures
end

-- The accounts service

---@class bench.Service
---@field load fun(kind: string, accounts: integer, seconds: number): table<string, number> runs accounts/load.c
---@field is_settled? fun(sum: number): boolean true once all credits are saved; absent if they are saved before the reply

local RIVAL_ACCOUNTS = 5000 -- workerd keeps three files open for each

local function load_on(port)
  return function(kind, accounts, seconds) return shell.figures { accounts_load(), port, accounts, seconds, kind } end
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
    local function load(kind, accounts, seconds)
      return shell.figures(inside(accounts_load(), port, accounts, seconds, kind, "restate"))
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

--- Starts the accounts service with an empty store, and calls fn.
---@param fn fun(service: bench.Service): table
local function with_accounts(contender, fn)
  if contender.name == "Restate" then return with_restate(fn) end
  if contender.name == "workerd" then return with_workerd(fn) end
  return with_database(function(url)
    local command = contender.dozor and dozor_run(contender, "--store", url, here .. "/accounts/main.lua")
      or { "node", here .. "/accounts/server.js", url }
    local function is_settled() return sql(url, "SELECT 1 FROM dozor_message LIMIT 1") == "" end
    return shell.with_server(command, function(_, port)
      return fn { load = load_on(port), is_settled = contender.dozor and is_settled }
    end)
  end)
end

--- Measures writes and reads, each after a warm-up. Returns the figures, and the balances after checking them.
---@param paid number the sum of the balances at the start
local function measure_requests(service, accounts, scale, paid)
  local figures = {}
  local function load(kind, count, seconds)
    local found = service.load(kind, count, seconds * scale)
    if kind:find "^pay" then paid = paid + found.requests end
    return found
  end
  local function phase(name, kind, count)
    load(kind, count, 0.3)
    local found = load(kind, count, 2)
    figures[name .. "_per_s"] = found.per_s
    figures[name .. "_p99_ms"] = found.p99_ms
  end
  phase("write", "pay", accounts)
  phase("read", "read", accounts)
  phase("once", "pay_once", accounts)
  phase("hot", "pay", 1)
  phase("hot_once", "pay_once", 1)
  local balances = load("sum", accounts, 0)
  assert(balances.sum == paid, "the balances do not add up to the payments")
  return figures, balances
end

--- Returns the transfers per second, after a warm-up. dozor and Restate reply when the debit is saved, so the clock runs on until
--- the last credit is saved too.
---@param before table<string, number> the result of the load `sum`
local function measure_transfers(service, accounts, scale, before)
  local weighted = before.weighted
  local function transfer(seconds)
    local began = dozor.now()
    local found = service.load("transfer", accounts, seconds * scale)
    while service.is_settled and not service.is_settled(before.sum) do
      assert(dozor.now() - began < 90000, "some credits were never saved")
      dozor.sleep(20)
    end
    weighted = weighted + found.weighted
    return found.requests / (dozor.now() - began) * 1000
  end
  transfer(1)
  local per_s = transfer(5)
  local after = service.load("sum", accounts, 0)
  assert(after.sum == before.sum, "the transfers have changed the sum of the balances")
  assert(after.weighted == weighted, "the balances do not match the transfers")
  return per_s
end

-- Trials

--- The accounts service. The first load fills the empty database.
function M.accounts(contender, scale)
  local accounts = math.ceil(10000 * scale)
  return with_accounts(contender, function(service)
    local first = service.load("pay", accounts, 15 * scale)
    local figures = measure_requests(service, accounts, scale, first.requests)
    figures.new_per_s = first.per_s
    return figures
  end)
end

function M.transfers(contender, scale)
  local accounts = math.ceil(10000 * scale)
  return with_accounts(contender, function(service)
    service.load("fund", accounts, 0)
    return { per_s = measure_transfers(service, accounts, scale, service.load("sum", accounts, 0)) }
  end)
end

--- The loads of `accounts` and `transfers` in one trial with fewer accounts, because workerd is slow to create them.
function M.rivals(contender, scale)
  local accounts = math.ceil(RIVAL_ACCOUNTS * scale)
  return with_accounts(contender, function(service)
    local funds = service.load("fund", accounts, 0).sum
    local figures, balances = measure_requests(service, accounts, scale, funds)
    figures.transfer_per_s = measure_transfers(service, accounts, scale, balances)
    return figures
  end)
end

--- Returns a trial that runs programs/NAME.lua, or its counterpart in erlang/.
---@param options? { flush?: boolean, workers?: integer } with `flush`, each commit waits for the disk
function M.program(name, options)
  local flush, workers = tostring(options and options.flush or false), options and options.workers or 0
  return function(contender, scale)
    scale = ("%.6f"):format(scale)
    if not contender.dozor then
      return shell.figures {
        "erl", "-noshell", "-pa", beams(), "-start_epmd", "false", "-epmd_module", "bench_epmd", "-bench_dir", work,
        "-bench_flush", flush, "-kernel", "inet_dist_use_interface", "{127,0,0,1}", "logger_level", "none",
        "-run", "bench", "main", name:upper(), scale,
      }
    end
    local store, script = work .. "/store", ("%s/programs/%s.lua"):format(here, name)
    shell.run { "rm", "-rf", store }
    return shell.figures(dozor_run(contender, "--store", store, "--store-flush", flush, "--workers", workers, script, scale))
  end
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
