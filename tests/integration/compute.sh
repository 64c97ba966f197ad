#!/usr/bin/env bash
# compute.sh DOZOR - dozor.compute and the rest of a node: reloads, health, shutdown and the simulator.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work"
port=$(free_port 2)

write_project() {
  write project/rates.lua <<<'return { rate = 1 }'
  write project/jobs.lua <<'LUA'
local dozor, rates = require "dozor", require "rates"
-- at the top
return {
  price = function() return "old" .. rates.rate end,
  spin = function()
    dozor.log.info "spinning"
    while true do end
  end,
}
LUA
  write project/behaviors/till.lua <<'LUA'
local dozor = require "dozor"
return {
  init = function()
    -- in init
    return {}
  end,
  handle_call = function(name)
    if name == "price" then return dozor.compute("jobs", name) end
    dozor.spawn(function() dozor.compute("jobs", name, {}, { timeout_ms = "infinity" }) end)
    return true
  end,
}
LUA
  write project/cluster.lua <<LUA
return {
  host = { workers = 2, max_turn_ms = 400 },
  nodes = { { id = "a@127.0.0.1:$port" } },
  supervisors = { { name = "shop", children = { { id = "till", behavior = "till" } } } },
}
LUA
}

price_is() { [ "$(timeout 30 "$dozor" call shop/till '"price"' 2>&1 | tr -d '"')" = "$1" ]; }
expect_price() { price_is "$1" || fail "the price is not $1"; }

# Starts a node, one of whose compute threads is busy for ever.
start_node() {
  write_project
  start node "$dozor" up --node a "$work/project/cluster.lua"
  wait_until price_is old1 || fail "the node has not started"
  run 0 "$dozor" call shop/till '"spin"'
  wait_until says node spinning || fail "the job has not begun"
  expect_price old1
}

a_reload_takes_a_module_that_only_jobs_use() {
  start_node
  sed -i 's/"old"/"new"/' "$work/project/jobs.lua"
  expect_price old1
  run 0 "$dozor" reload --dry-run
  expect out jobs.lua
  run 0 "$dozor" reload
  expect_price new1

  sed -i 's/rate = 1/rate = 2/' "$work/project/rates.lua"
  run 0 "$dozor" reload
  expect_price new2

  sed -i 's/-- at the top/error "broken at the top"/' "$work/project/jobs.lua"
  run 2 "$dozor" reload
  expect err "broken at the top"
  expect_price new2
}

an_undone_reload_restores_the_old_module() {
  start_node
  sed -i 's/"old"/"new"/' "$work/project/jobs.lua"
  sed -i 's/-- in init/error("init has computed " .. dozor.compute("jobs", "price"))/' "$work/project/behaviors/till.lua"
  run 1 "$dozor" reload
  expect err "init has computed new1"
  expect_price old1
}

# The worker's turn begins after the job, so the job is older than the turn limit once that turn has been ended.
a_long_turn_is_reported_and_a_longer_job_is_not() {
  start_node
  run 0 "$dozor" shell <<<'dozor.spawn(function() dozor.sleep(1) while true do end end)'
  wait_until says node "runaway process killed" || fail "the turn was not ended"
  expect node "use dozor.compute for a long computation"
  run 0 "$dozor" dump
  grep -q '^compute thread .* busy for' "$work/out.log" || fail "the dump lacks the job"
  expect_healthy --json
  expect out '"problems":[]'
  ! says node "jobs.lua" || fail "the job was reported"
}

# A hidden caller outlives the shutdown's steps, so only the scheduler can end its job.
a_node_stops_while_jobs_are_running() {
  write_project
  write project/main.lua <<'LUA'
local dozor = require "dozor"
local function spin() dozor.compute("jobs", "spin", {}, { timeout_ms = "infinity" }) end
dozor.cluster.start { node_name = "a", host = "127.0.0.1", port = tonumber((...)), secret = ("s"):rep(32) }
dozor.spawn(spin)
require("dozor.runtime.spawn").hidden(spin)
LUA
  start node "$dozor" run --workers 2 "$work/project/main.lua" "$port"
  both_spin() { [ "$(grep -c spinning "$work/node.log")" = 2 ]; }
  wait_until both_spin || fail "the jobs have not begun"
  kill -TERM "$started"
  wait_until has_exited "$started" || fail "the node has not stopped"
  wait "$started" || fail "the exit code is $?"
  ! grep -qE " (warn|error) " "$work/node.log" || fail "the stop was not graceful"
}

blocked_threads_are_kept_until_the_node_stops() {
  write blocking/library.lua <<<'return { block = require("dozor").uv.sleep }'
  write blocking/behaviors/driver.lua <<'LUA'
return { init = function() return {} end, handle_call = function(ms) require("library").block(ms) return true end }
LUA
  write blocking/main.lua <<'LUA'
local dozor = require "dozor"
local pool = dozor.spawn("pool", { { behavior = "driver", size = 1, own_worker = true } })
dozor.compute("library", "block", { 0 })
assert(not pcall(dozor.compute, "library", "block", { 1e9 }, { timeout_ms = 300 }))
assert(not pcall(dozor.call, pool, 2000, 300))
assert(dozor.call(pool, 0, 30000))
assert(not pcall(dozor.call, pool, 1e9, 300))
dozor.log.info "both are blocked"
dozor.shutdown()
LUA
  run 0 "$dozor" run "$work/blocking/main.lua"
  expect err "both are blocked"
  ! sed '/both are blocked/q' "$work/err.log" | grep "worker lost" || fail "a blocked thread was lost"
  ! says err "shutdown_timeout_ms" || fail "the shutdown was late"
}

a_node_rejoins_while_a_job_is_running() {
  write_project
  write project/main.lua <<LUA
local dozor, name = require "dozor", ...
local port = name == "a" and $port or $((port + 1))
for _ = 1, 2 do
  dozor.cluster.start { node_name = name, host = "127.0.0.1", port = port, secret = ("s"):rep(32), seeds = { "a@127.0.0.1:$port" } }
  if name == "a" then dozor.compute("jobs", "spin", {}, { timeout_ms = "infinity" }) end
  assert(dozor.info { name = "main", node = "a@127.0.0.1:$port" })
  dozor.cluster.stop()
end
dozor.shutdown()
LUA
  start node "$dozor" run "$work/project/main.lua" a
  wait_until says node spinning || fail "the job has not begun"
  run 0 "$dozor" run "$work/project/main.lua" b
}

the_first_jobs_of_a_node_start_in_order() {
  write counting.lua <<<'local count = 0 return { next = function() count = count + 1 return count end }'
  write first.lua <<'LUA'
local dozor = require "dozor"
local me = dozor.self()
for i = 1, 300 do dozor.spawn(function() dozor.send(me, { i, dozor.compute("counting", "next") }) end) end
for _ = 1, 300 do
  local asked, started = unpack(dozor.receive())
  assert(asked == started, ("job %d has started as number %d"):format(asked, started))
end
LUA
  run 0 "$dozor" run --workers 1 "$work/first.lua"
}

a_simulation_repeats_its_jobs() {
  write_project
  write project/script.lua <<'LUA'
local dozor = require "dozor"
for i = 1, 3 do
  dozor.spawn(function()
    local _, err = pcall(dozor.compute, "jobs", "spin", {}, { timeout_ms = 10 })
    assert(err.code == "timeout", err)
    print(i, dozor.now(), dozor.compute("jobs", "price"))
  end)
end
LUA
  write project/sim.lua <<<'return { nodes = { { id = "a@127.0.0.1:4001", script = "script.lua" } } }'
  run 0 "$dozor" sim --seed 7 --trace "$work/project/sim.lua"
  expect out old1
  run 0 "$dozor" sim --seed 7 --replay "$work/project/sim.lua"
}

run_tests \
  a_reload_takes_a_module_that_only_jobs_use \
  an_undone_reload_restores_the_old_module \
  a_long_turn_is_reported_and_a_longer_job_is_not \
  a_node_stops_while_jobs_are_running \
  blocked_threads_are_kept_until_the_node_stops \
  a_node_rejoins_while_a_job_is_running \
  the_first_jobs_of_a_node_start_in_order \
  a_simulation_repeats_its_jobs
