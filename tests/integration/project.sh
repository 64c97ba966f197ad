#!/usr/bin/env bash
# project.sh DOZOR - a project as a new user meets it: made, checked, run, tested, on one node and on three.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work" # otherwise a command would also find the nodes of other tests
declarations="$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../lua/dozor/_meta")"
packaged_unit="$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../packaging/dozor@.service")"
cd "$work" || exit 1

a_new_project_is_valid_and_its_tests_pass() {
  run 0 "$dozor" new shop
  cd shop || exit 1
  run 0 "$dozor" check cluster.lua behaviors/*.lua tests/*.lua
  run 0 "$dozor" test
  expect out "4 passed, 0 failed"
  run 0 "$dozor" sim --runs 3 cluster.lua
  expect out "3 seeds, 0 failed"
  NODES="a@one.example:4369 b@two.example:4369" run 0 "$dozor" check cluster.lua
  HTTP_HOST=:: NODES=a@one.example:4369 run 0 "$dozor" check cluster.lua
  NODES=a run 1 "$dozor" check cluster.lua
  expect err "NODES: expected NAME@HOST:PORT, got 'a'"
  grep -q '^ExecStart=dozor ' shop.service || fail "its service names a build, which ProtectHome may hide"
  grep -qx 'LimitNOFILE=65536' shop.service || fail "its service has systemd's default limit of open files"
  grep -qx dozor-state/ .dockerignore || fail "its image would begin with what was saved here"
  grep -qx secret .gitignore && grep -qx secret .dockerignore || fail "the cluster's secret would be published"
}

the_tests_find_their_project_however_their_directory_is_named() {
  run 0 "$dozor" new kiosk
  cd kiosk || exit 1
  run 0 "$dozor" test tests/
  expect out "4 passed, 0 failed"
  cd tests || exit 1
  run 0 "$dozor" test --coverage
  expect out "4 passed, 0 failed"
  grep -q '^SF:.*behaviors/page.lua$' lcov.info || fail "the coverage lacks the project's behaviours"
}

# tests/release/kubernetes.sh runs the manifest.
the_manifest_has_valid_names_and_sets_only_options_that_exist() {
  local variable options
  run 0 "$dozor" new My_Shop_
  [ "$(grep -cx '  name: "my-shop"' My_Shop_/kubernetes.yaml)" = 3 ] || fail "its objects are not named my-shop"
  options="$("$dozor" run --help)"
  grep -o 'DOZOR_[A-Z_]*' My_Shop_/kubernetes.yaml >variables || fail "it sets no option"
  while read -r variable; do
    [[ "$options" == *"  --$(tr A-Z_ a-z- <<<"${variable#DOZOR_}") "* ]] || fail "$variable is not an option"
  done <variables
}

the_next_steps_quote_a_path_with_a_space() {
  mkdir "my projects"
  run 0 "$dozor" new "my projects/shop"
  expect out "cd 'my projects/shop'"
}

a_copied_program_gives_a_project_the_public_declarations() {
  copy_program copy/of
  run 0 copy/of/bin/dozor new edited
  diff -r -x core.lua "$declarations" edited/dozor-types || fail "the declarations differ"
  grep -qF '["dozor-types"]' edited/.luarc.json || fail "it names: $(cat edited/.luarc.json)"
}

invalid_name_and_existing_directory_are_rejected() {
  run 2 "$dozor" new '9shop!x'
  expect err "'9shop!x' is not a valid project name: use up to 64 letters, digits, _ and -"
  expect err "for example 'shop-x'"
  mkdir taken
  run 1 "$dozor" new taken
  expect err "taken already exists"
  run 1 "$dozor" new nowhere/shop
  expect err "no such file or directory"
  run 2 "$dozor" new
  expect err "missing project name;"
  run 2 "$dozor" new one two
}

# Creates another project, on free ports. $web, $node and $metrics are those of its first node.
enter_project() {
  web="$(free_port 3)" node="$(free_port 3)" metrics="$(free_port 3)"
  run 0 "$dozor" new "$1"
  cd "$1" || exit 1
  sed -i "s/\b8080\b/$web/; s/\b9464\b/$metrics/; s/:\(7001\|4369\)/:$node/; s/:7002/:$((node + 1))/; s/:7003/:$((node + 2))/" \
    cluster.lua Dockerfile "$1.service"
  url="localhost:$web" second_url="localhost:$((web + 1))"
}

greets() { curl -s "$url/news?visitor=Ann" | grep -q "Hello ANN, you are visitor $1 of news"; }
visit() { curl -s -w '%{http_code}' -H "$2" "$url/news?visitor=$1"; }
post() { curl -s -w '%{http_code}' --json "$1" "$url/news"; }
answers() { [ "$(curl -s -o /dev/null -w '%{http_code}' "$url/$1")" = "$2" ]; }
stop_last() { kill -TERM "$started" && wait "$started" || fail "exit code $?"; }

new_project_survives_a_crash_and_runs_until_stopped() {
  enter_project single
  NODES="a@127.0.0.1:$node" start shop "$dozor" up --node a cluster.lua
  wait_until 10 greets 1 || fail "nobody greets"
  greets 2 || fail "visitors are not counted"
  answers favicon.ico 404 || fail "a file name is taken for a page"
  for _ in $(seq 20); do answers news 500 || fail "the page has not crashed"; done
  greets 3 || fail "it does not count on after bad requests"
  expect shop "attempt to index field 'visitor'"
  [[ "$(visit Ann 'Idempotency-Key: 1')" == *"ANN, you are visitor 4"* ]] || fail "a visit with a key is not counted"
  [[ "$(visit Eve 'Idempotency-Key: 1')" == *"EVE, you are visitor 5"* ]] || fail "visitors share their keys"
  [[ "$(visit Ann 'Idempotency-Key: 1')" == *"ANN, you are visitor 4"* ]] || fail "a repeated visit is counted again"
  [[ "$(visit Ann 'Idempotency-Key;')" == *400 ]] || fail "an empty key is not refused"
  [[ "$(visit Ann "Idempotency-Key: $(printf %0300d 0)")" == *400 ]] || fail "a long key is not refused"
  answers "news?visitor=$(printf %015000d 0)" 400 || fail "a long name is not refused"
  [[ "$(post '{"visitor":"Ben"}')" == *"BEN, you are visitor 6"*200 ]] || fail "a posted visit is not counted"
  for body in '{}' '{"visitor":5}' '{"visitor":""}'; do
    [[ "$(post "$body")" == *'"field":"visitor"'*400 ]] || fail "the field of $body is not named"
  done
  [[ "$(curl -s "$url/favicon.ico")" == *'"code":"no_such_page"'* ]] || fail "the error of an invalid page has no code"
  stop_last
}

new_project_runs_on_three_nodes() {
  enter_project triple
  start cluster "$dozor" up cluster.lua
  wait_until 10 answers favicon.ico 404 || fail "the first node does not serve"
  url="$second_url" wait_until 10 answers favicon.ico 404 || fail "the second node does not serve"
  greets 1 && url="$second_url" greets 2 || fail "the nodes do not share the page"
  stop_last
}

# Sets `unit_command` to a line of a unit, with the unit's variables, followed by those of an options file. It also creates the
# unit's directories. All units share $work/run, as they share /run. tests/release/package.sh uses a real systemd.
prepare_unit() { # prepare_unit UNIT KEY [VARIABLE=VALUE...]
  local unit variables command name="${PWD##*/}"
  unit="$(sed "s|%S|$PWD/state|g; s|%t|$work/run|g; s|%[in]|$name|g; s,/\(opt\|etc/dozor\)/$name/,$PWD/,g" "$1")"
  read -ra variables <<<"$(sed -n 's/^Environment=//p' <<<"$unit" | xargs)"
  command="$(sed -n "s/^$2=dozor //p" <<<"$unit")"
  [ -n "$command" ] || fail "$1 has no $2"
  mkdir -p state/dozor "$work/run/credentials/$name" "$work/run/$(sed -n 's/^RuntimeDirectory=//p' <<<"$unit")"
  printf '%032d' 7 >"$work/run/credentials/$name/secret"
  unit_command=(env "${variables[@]}" "${@:3}" bash -c "exec \"\$0\" $command" "$dozor")
}

start_unit() { prepare_unit "$1" ExecStart "${@:2}" && start unit "${unit_command[@]}"; } # start_unit UNIT [VARIABLE=VALUE...]
reload_unit() { prepare_unit "$2" ExecReload "${@:3}" && run "$1" "${unit_command[@]}"; } # reload_unit CODE UNIT [VARIABLE=VALUE...]

the_units_run_the_config_and_keep_its_state() {
  local count
  enter_project served
  for count in 1 2; do
    start_unit served.service
    wait_until 10 curl -sf -o /dev/null "127.0.0.1:$metrics/readyz" || fail "the project's unit is not ready"
    greets "$count" || fail "the project's unit does not count visit $count"
    stop_last
  done
  [ ! -e dozor-state ] || fail "the state is not in the unit's directory"

  start_unit "$packaged_unit" "DOZOR_COMMAND=up --node b" DOZOR_FILE=cluster.lua "NODES=b@127.0.0.1:$node"
  wait_until 10 greets 1 || fail "the packaged unit does not run the config"
  ! says unit "unknown variable" || fail "the unit's variables cause a warning"
  stop_last
}

welcomes() { curl -s "$url/news?visitor=Ann" | grep -q "Welcome ANN"; }

# Both nodes are called `a`, so only the units' directories tell them apart.
a_unit_reloads_its_own_node_and_no_other() {
  local own_url options
  enter_project own
  own_url="$url"
  start_unit own.service
  wait_until 10 greets 1 || fail "the project's unit does not run"

  cd "$work" && enter_project packaged
  options=("DOZOR_COMMAND=up --node a" DOZOR_FILE=cluster.lua "NODES=a@127.0.0.1:$node")
  start_unit "$packaged_unit" "${options[@]}"
  wait_until 10 greets 1 || fail "the packaged unit does not run"

  sed -i s/Hello/Welcome/ "$work"/{own,packaged}/behaviors/page.lua
  reload_unit 0 "$packaged_unit" "${options[@]}"
  welcomes || fail "the packaged unit runs the old code"
  url="$own_url" greets 2 || fail "the other unit was reloaded too"

  cd "$work/own" && reload_unit 0 own.service
  url="$own_url" welcomes || fail "the project's unit runs the old code"
  echo "not Lua" >>behaviors/page.lua
  reload_unit 2 own.service
}

a_reload_follows_the_link_to_a_new_release() {
  local unit options
  enter_project linked
  options=("DOZOR_COMMAND=up --node a" DOZOR_FILE=cluster.lua "NODES=a@127.0.0.1:$node" "DOZOR_STORE=$work/linked-state")
  cd "$work" && mv linked release1 && cp -r release1 release2
  sed -i s/Hello/Welcome/ release2/behaviors/page.lua
  sed -i 's/^  nodes = nodes,/& supervisors = { { name = "added", children = {} } },/' release2/cluster.lua
  for unit in linked.service "$packaged_unit"; do
    ln -sfn release1 "$work/linked" && cd "$work/linked" || exit 1
    start_unit "$unit" "${options[@]}"
    wait_until 10 greets 1 || fail "$unit does not run"
    ln -sfn release2 "$work/linked"
    reload_unit 0 "$unit" "${options[@]}"
    expect out "+ added"
    welcomes || fail "$unit runs the old release"
    stop_last
    rm -rf "$work/linked-state"
  done
}

the_packaged_unit_runs_a_script_by_default() {
  write scripted/main.lua <<<'print "the script has run"'
  cd scripted || exit 1
  start_unit "$packaged_unit"
  wait "$started" || fail "exit code $?"
  expect unit "the script has run"
}

# tests/release/image.sh builds and runs the image.
the_dockerfile_runs_the_config() {
  local variables arguments
  enter_project contained
  read -ra variables <<<"$(sed -n 's/0\.0\.0\.0/127.0.0.1/; s/^ENV //p' Dockerfile)"
  read -ra arguments <<<"$(sed -n 's/^CMD //p' Dockerfile | tr -d '[]",')"
  start container env "${variables[@]}" "$dozor" "${arguments[@]}"
  wait_until 10 greets 1 || fail "nobody greets"
  expect_healthy
  [ -d dozor-state ] || fail "the state is not on the volume"
  stop_last
}

a_failing_test_shows_the_line_and_both_values() {
  write failing_test.lua <<'LUA'
local dozor = require "dozor"
local test = require "dozor.test"

test("sums are right", function()
  test.equal({ sum = 2, list = { 1, 2 } }, { sum = 2, list = { 1, 3 } })
end)

test("a server that crashes is told of", function()
  local server = dozor.spawn { init = function() return {} end, handle_call = function(msg) return msg.a.b end }
  dozor.call(server, {})
end)

test("what a test has started is gone behind it", function()
  test.equal(#dozor.processes(), 2)
end)
LUA
  run 1 "$dozor" test failing_test.lua
  sed -E 's/<[^>]*>/PID/g' "$work/out.log" | diff - <(cat <<'TEXT'
failing_test.lua
  FAIL sums are right
       failing_test.lua:5:  test.equal({ sum = 2, list = { 1, 2 } }, { sum = 2, list = { 1, 3 } })
       expected  { list = { 1, 3 }, sum = 2 }
       got       { list = { 1, 2 }, sum = 2 }
       first difference at .list[2]
  FAIL a server that crashes is told of
       failing_test.lua:10:  dozor.call(server, {})
       call_failed: the process exited before replying (destination: PID): failing_test.lua:9: attempt to index field 'a' (a nil value)
       logged during the test:
         process crashed process=PID behavior=(table) in=handle_call message={} reason="failing_test.lua:9: attempt to index field 'a' (a nil value)"
             source: local server = dozor.spawn { init = function() return {} end, handle_call = function(msg) return msg.a.b end }
             stack traceback:
               failing_test.lua:9: in function PID
  ok   what a test has started is gone behind it
1 passed, 2 failed
TEXT
) || fail "it printed something else"
}

test_can_start_and_crash_other_nodes() {
  write nodes_test.lua <<'LUA'
local dozor = require "dozor"
local test = require "dozor.test"

test("a child of a crashed node runs again on another", function()
  local node = test.start_node()
  local sup = dozor.supervisor.start { node_selector = "round_robin", children = { { id = "a", behavior = "cache" }, { id = "b", behavior = "cache" } } }
  test.equal(dozor.supervisor.child(sup, "b").node_id, node)
  test.crash_node(node)
  test.eventually(function() return dozor.supervisor.child(sup, "b").status == "running" end)
  test.equal(dozor.supervisor.child(sup, "b").node_id, dozor.node())
end)

test("a crashed node comes back with the next test", function()
  test.equal(#dozor.cluster.nodes(), 1)
  test.start_node()
  test.equal(#dozor.cluster.nodes(), 2)
end)
LUA
  run 0 "$dozor" test nodes_test.lua
}

a_node_gets_its_lease_whenever_the_test_starts_it() {
  write behaviors/lamp.lua <<<'return { init = function() return {} end }'
  for ms in 0 7 130 499 900; do
    write joins_test.lua <<LUA
local dozor = require "dozor"
local test = require "dozor.test"
test("a child moves to the new node", function()
  dozor.supervisor.start_shared { name = "site", children = { { id = "a", behavior = "lamp" } } }
  dozor.sleep($ms)
  local node = test.start_node()
  test.equal(dozor.node_of(dozor.supervisor.restart_child("site", "a", node)), node)
end)
LUA
    run 0 "$dozor" test joins_test.lua
  done
}

simulated_time_costs_nothing_after_the_other_node_has_left() {
  write behaviors/lamp.lua <<<'return { init = function() return {} end }'
  write behaviors/quit.lua <<<'return { init = function() require("dozor").shutdown(0) return {} end }'
  write leaves_test.lua <<'LUA'
local dozor = require "dozor"
local test = require "dozor.test"
test("the lease needs no renewals", function()
  dozor.supervisor.start_shared { name = "site", children = { { id = "a", behavior = "lamp" } } }
  pcall(dozor.spawn, "quit", {}, { node = test.start_node() })
  test.eventually(function() return #dozor.cluster.nodes() == 1 end)
  test.eventually(require("dozor.store.client").is_exclusive)
  dozor.sleep(24 * 3600 * 1000)
end)
LUA
  run 0 "$dozor" test leaves_test.lua
}

tests_skipped_by_a_host_shutdown_are_reported() {
  for last in "os.exit(0)" "require('dozor').shutdown(0)"; do
    write early_test.lua <<LUA
local test = require "dozor.test"
test("one that ends all", function() $last end)
test("one that fails", function() error "wrong" end)
LUA
    for clock in "" --real-time; do
      run 1 "$dozor" test $clock early_test.lua
      expect err "the host exited before all tests had run"
    done
  done
}

saved_state_is_cleared_between_tests() {
  write till/behaviors/till.lua <<'LUA'
return {
  durable = { "sum" },
  init = function() return { sum = 0 } end,
  handle_call = function(more, till)
    till.sum = till.sum + more
    return till.sum
  end,
}
LUA
  write till/till_test.lua <<'LUA'
local dozor = require "dozor"
local test = require "dozor.test"

for _, time in ipairs { "once", "twice" } do
  test("a till that crashes knows its sum: " .. time, function()
    local sup = dozor.supervisor.start { name = "tills", children = { { id = "one", behavior = "till", name = "one" } } }
    test.equal(dozor.call("one", 5), 5)
    dozor.kill "one"
    test.eventually(function()
      local child = dozor.supervisor.child(sup, "one")
      return child.restart_count == 1 and child.status == "running"
    end)
    test.equal(dozor.call("one", 5), 10)
  end)
end
LUA
  run 0 "$dozor" test till
  run 0 "$dozor" test --real-time till
  [ ! -e till/dozor-state ] || fail "it was saved on the disk"
}

every_worker_finds_modules_of_luarocks_and_of_the_scripts_own_path() {
  write rocks/lua_modules/share/lua/5.1/in_tree.lua <<<'return "project"'
  write home/.luarocks/share/lua/5.1/in_home.lua <<<'return "user"'
  write rocks/extra/own.lua <<<'return "script"'
  write rocks/behaviors/reader.lua <<'LUA'
return {
  init = function() return table.concat({ require "in_tree", require "in_home", require "own" }, " ") end,
  handle_call = function(_, found) return found end,
}
LUA
  write rocks/main.lua <<'LUA'
package.path = package.path .. ";rocks/extra/?.lua"
local dozor = require "dozor"
local children = {}
for i = 1, 6 do children[i] = { id = "reader " .. i, behavior = "reader" } end
local sup = dozor.supervisor.start { children = children }
for _, child in ipairs(dozor.supervisor.children(sup)) do print(dozor.call(child.pid, "found")) end
dozor.supervisor.stop(sup)
LUA
  HOME="$work/home" run 0 "$dozor" run --workers 3 rocks/main.lua
  [ "$(sort "$work/out.log" | uniq -c | xargs)" = "6 project user script" ] || fail "not all have found them"
}

a_check_that_fails_in_another_process_fails_the_test() {
  write apart_test.lua <<'LUA'
local dozor, test = require "dozor", require "dozor.test"
test("fails", function()
  dozor.spawn(function() test.equal(1, 2) end, {}, { monitor = true })
  dozor.receive()
end)
test("passes", function() test.raises("expected", test.equal, 1, 2) end)
LUA
  run 1 "$dozor" test "$work/apart_test.lua"
  expect out "apart_test.lua:3"
  expect out "1 passed, 1 failed"
}

write_crashing_order() {
  mkdir -p "$work/orders/behaviors"
  write orders/behaviors/order.lua <<'LUA'
local dozor = require "dozor"
return {
  durable = { "status" },
  init = function(id) return { id = assert(id ~= "bad" and id, "a bad id") } end,
  handle_call = function() dozor.set_alarm("tidy", 10) return true end,
  handle_info = function() error "untidy" end,
}
LUA
  write orders/pay.lua <<'LUA'
local dozor = require "dozor"
if os.getenv "EXPECTED" then require("dozor.test").expect_crash(os.getenv "EXPECTED") end
dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "order" } }
pcall(dozor.call, dozor.address("orders", os.getenv "ID" or "1"), "pay")
LUA
}

an_unexpected_crash_fails_its_test_and_no_other() {
  write_crashing_order
  write orders/order_test.lua <<'LUA'
local dozor, test = require "dozor", require "dozor.test"
local function crash(err) dozor.spawn(function() error(err) end, {}, { monitor = true }) dozor.receive() end
test.expect_crash "in every test"
test("expected", function() test.expect_crash "planned" crash "as planned" crash "in every test" end)
test("no longer expected", function() crash "as planned" crash "as planned" end)
test("a timeout without a fault", function() crash { code = "timeout" } end)
test("no crashes", function()
  dozor.kill(dozor.spawn(function() dozor.receive() end))
  dozor.spawn(function() dozor.exit "on purpose" end)
  test.raises("a bad id", dozor.spawn, "order", { "bad" })
  crash "in every test"
end)
LUA
  for clock in "" --real-time; do
    run 1 "$dozor" test $clock "$work/orders"
    expect out "FAIL no longer expected"
    expect out "2 unexpected crashes"
    expect out "FAIL a timeout without a fault"
    expect out "2 passed, 2 failed"
  done
}

a_waiting_test_is_stopped_after_an_unexpected_crash() {
  write_crashing_order
  write orders/loop_test.lua <<'LUA'
local dozor, test = require "dozor", require "dozor.test"
local function pay_and_wait(ms)
  dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "order" } }
  dozor.call(dozor.address("orders", "1"), "pay")
  dozor.sleep(ms)
  print("waited for " .. ms)
end
test("unexpected", function() pay_and_wait(180000) end)
test("expected", function() test.expect_crash "untidy" pay_and_wait(240000) end)
LUA
  run 1 "$dozor" test "$work/orders/loop_test.lua"
  expect out "the test was stopped while it was still waiting"
  expect out "order.lua:6: untidy"
  ! says out "waited for 180000" || fail "the failed test has continued"
  expect out "waited for 240000"
  expect out "1 passed, 1 failed"
  rm "$work/orders/loop_test.lua"
}

a_message_for_a_misspelt_supervisor_names_its_sender() {
  write misdirected_test.lua <<'LUA'
local dozor, test = require "dozor", require "dozor.test"
dozor.behaviors.register("dock", dozor.entity { put = function() dozor.queue("dokcs", "2"):put() end })
test("sends", function()
  dozor.supervisor.start_shared { name = "docks", child_template = { behavior = "dock" } }
  dozor.ref("docks", "1"):put()
end)
LUA
  run 1 "$dozor" test misdirected_test.lua
  expect out "the test has left a message from docks/1 for the unknown receiver dokcs/2; did you mean 'docks'?"
}

an_unexpected_crash_fails_a_simulation() {
  write_crashing_order
  local sim=("$dozor" sim --nodes 1 --runs 1 --time-ms 2000 --calm-ms 2000 "$work/orders/pay.lua")
  run 1 "${sim[@]}"
  expect out "unexpected crash"
  expect out "order.lua:6: untidy"
  ID=bad run 1 "${sim[@]}"
  expect out "a bad id"
  EXPECTED=untidy run 0 "${sim[@]}"
  write orders/behaviors/order.lua <<<"return {"
  run 1 "${sim[@]}"
  expect out "failed to load"
}

ending_with_a_failing_step_fails_a_test_and_a_simulation() {
  write mail/behaviors/letter.lua <<'LUA'
local dozor = require "dozor"
return dozor.workflow {
  run = function(flow, letter)
    flow.step("send", function()
      if dozor.wall_ms() < letter.fails_until then error { code = "mail_down", message = "status 503" } end
    end)
  end,
}
LUA
  write mail/post.lua <<'LUA'
local dozor = require "dozor"
if os.getenv "EXPECTED" then require("dozor.test").expect_crash(os.getenv "EXPECTED") end
dozor.supervisor.start_shared { name = "letters", child_template = { behavior = "letter" }, idle_timeout_ms = 100 }
dozor.ref("letters", "1"):start { fails_until = dozor.wall_ms() + tonumber(os.getenv "OUTAGE_MS") }
if os.getenv "CHECK" then dozor.sim.check("the letter has arrived", function() return false, "no letter" end) end
LUA
  write mail/tests/letter_test.lua <<'LUA'
local dozor, test = require "dozor", require "dozor.test"
dozor.behaviors.register("stamp", dozor.entity { is_used = false, use = function(self) self.is_used = true end })
dozor.supervisor.start_shared { name = "letters", child_template = { behavior = "letter" }, idle_timeout_ms = 100 }
local letter = dozor.ref("letters", "1")
local function post(outage_ms)
  letter:start { fails_until = dozor.wall_ms() + outage_ms }
  dozor.sleep(10000)
end
test("asleep", function() post(60000) end)
test("paused", function() post(60000) letter:pause() end)
test("on another node", function()
  local node = test.start_node()
  post(60000)
  dozor.supervisor.restart_child("letters", "1", node)
end)
test("after many entities", function()
  dozor.supervisor.start_shared { name = "franks", child_template = { behavior = "stamp" } }
  for i = 1, 1001 do dozor.ref("franks", tostring(i)):use() end
  post(60000)
end)
test("expected by its code", function() test.expect_crash "mail_down" post(60000) end)
test("expected by its message", function() test.expect_crash "503" post(60000) end)
test("recovered", function() post(2000) end)
test("cancelled", function() post(60000) letter:cancel() end)
LUA
  local report="the step 'send' of the workflow letters/1 is still failing at the end: mail_down: status 503" name
  run 1 "$dozor" test "$work/mail"
  for name in asleep paused "on another node" "after many entities"; do expect out "FAIL $name"; done
  expect out "$report"
  expect out "4 passed, 4 failed"
  local sim=("$dozor" sim --nodes 2 --seed 1 --faults none --time-ms 1000 --calm-ms 1000 "$work/mail/post.lua")
  OUTAGE_MS=60000 run 1 "${sim[@]}"
  expect out "$report"
  OUTAGE_MS=60000 CHECK=1 run 1 "${sim[@]}"
  expect out "the letter has arrived: no letter"
  expect out "also, $report"
  OUTAGE_MS=60000 EXPECTED=503 run 0 "${sim[@]}"
  OUTAGE_MS=5000 run 0 "${sim[@]}"
}

a_simulation_writes_each_line_at_once() {
  write blocked.lua <<'LUA'
require("dozor").sim.note "before the pipe"
io.open(os.getenv "FIFO"):close() -- blocks until the test opens the other end
LUA
  mkfifo "$work/fifo"
  FIFO="$work/fifo" start blocked "$dozor" sim --seed 1 --trace --faults none --nodes 1 "$work/blocked.lua"
  wait_until 10 says blocked "before the pipe" || fail "the line was held back"
  : >"$work/fifo"
  wait "$started" || fail "the simulation failed"
}

simulated_random_bytes_depend_only_on_the_seed() {
  write random.lua <<'LUA'
local crypto = require("dozor").crypto
print("random " .. crypto.hex_encode(crypto.random_bytes(20)))
LUA
  local seed bytes=()
  for seed in 1 1 2; do
    run 0 "$dozor" sim --seed "$seed" --trace --faults none --nodes 1 random.lua
    bytes+=("$(grep -oE 'random [0-9a-f]{40}' "$work/out.log")") || fail "no bytes were printed"
  done
  [ "${bytes[0]}" = "${bytes[1]}" ] || fail "one seed gave different bytes"
  [ "${bytes[0]}" != "${bytes[2]}" ] || fail "two seeds gave the same bytes"
}

the_units_leave_programs_to_their_supervisors() {
  local unit
  enter_project ordered
  for unit in ordered.service "$packaged_unit"; do
    grep -qx KillMode=mixed "$unit" || fail "$unit signals all programs at once"
    grep -qx OOMPolicy=continue "$unit" || fail "$unit stops when one program runs out of memory"
    ! grep -q ^SystemCallFilter= "$unit" || grep -qx SystemCallErrorNumber=EPERM "$unit" ||
      fail "$unit kills a program that only probes for a system call"
  done
}

run_tests \
  the_units_leave_programs_to_their_supervisors \
  simulated_random_bytes_depend_only_on_the_seed \
  a_simulation_writes_each_line_at_once \
  an_unexpected_crash_fails_its_test_and_no_other \
  a_waiting_test_is_stopped_after_an_unexpected_crash \
  a_message_for_a_misspelt_supervisor_names_its_sender \
  an_unexpected_crash_fails_a_simulation \
  ending_with_a_failing_step_fails_a_test_and_a_simulation \
  a_check_that_fails_in_another_process_fails_the_test \
  a_new_project_is_valid_and_its_tests_pass \
  the_tests_find_their_project_however_their_directory_is_named \
  the_manifest_has_valid_names_and_sets_only_options_that_exist \
  the_next_steps_quote_a_path_with_a_space \
  a_copied_program_gives_a_project_the_public_declarations \
  invalid_name_and_existing_directory_are_rejected \
  new_project_survives_a_crash_and_runs_until_stopped \
  new_project_runs_on_three_nodes \
  the_units_run_the_config_and_keep_its_state \
  a_unit_reloads_its_own_node_and_no_other \
  a_reload_follows_the_link_to_a_new_release \
  the_packaged_unit_runs_a_script_by_default \
  the_dockerfile_runs_the_config \
  a_failing_test_shows_the_line_and_both_values \
  test_can_start_and_crash_other_nodes \
  a_node_gets_its_lease_whenever_the_test_starts_it \
  simulated_time_costs_nothing_after_the_other_node_has_left \
  every_worker_finds_modules_of_luarocks_and_of_the_scripts_own_path \
  tests_skipped_by_a_host_shutdown_are_reported \
  saved_state_is_cleared_between_tests
