#!/usr/bin/env bash
# loading.sh DOZOR - a file that loads under `dozor run` also loads under `check`, `test` and `sim`.
dozor="$1"
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
root="$(cd "$here/../.." && pwd)"
source "$here/lib.sh"
cd "$work" || exit 1

# in_every_host CODE: runs the code as a script, as a test and in a simulation.
in_every_host() {
  write script.lua <<<"$1 require('dozor').shutdown()"
  write load_test.lua <<<"require('dozor.test')('loads', function() $1 end)"
  write sim.lua <<<"$1 require('dozor').sim.check('loaded', function() end)"
  run 0 "$dozor" run script.lua
  run 0 "$dozor" test load_test.lua
  expect out "1 passed, 0 failed"
  run 0 "$dozor" sim --seed 1 --faults none --time-ms 100 --nodes 1 sim.lua
}

# greeter.lua needs a module of the C program that embeds it.
# plugin.sh checks plugin/cluster.lua, which needs its compiled plug-in.
every_example_passes_the_check_from_another_directory() {
  local files
  # The configs that need a built plug-in are checked by their examples' tests.
  mapfile -t files < <(find "$root/examples" "$root/behaviors" -name '*.lua' ! -path '*/plugin/cluster.lua' ! -path '*/factory/cluster.lua' \
    ! -path '*/fleet/cluster.lua' ! -path '*/embed/greeter.lua')
  run 0 "$dozor" check "${files[@]}"
  expect out "webhooks/behaviors/customer.lua: ok (behaviour)"
}

every_behaviour_of_the_examples_loads_in_every_host() {
  local file code=""
  while read -r file; do
    code+="package.path = '${file%behaviors/*}?.lua;' .. package.path assert(dofile '$file') "
  done < <(find "$root/examples" "$root/behaviors" -path '*/behaviors/*.lua')
  [ -n "$code" ] || fail "no behaviours were found"
  mkdir -p public # examples/tickets serves the folder beside its script
  in_every_host "$code"
}

every_function_that_needs_no_process_works_at_the_top_of_a_file() {
  write behaviors/sibling.lua <<<'return { init = function() end, answer = 42 }'
  write helper.lua <<<'return { answer = 42 }'
  write public/index.html <<<'hello'
  cp "$here/load_time.lua" behaviors/
  in_every_host "
    local request = { method = 'GET', path = '/static/', query = {}, headers = {}, body = '' }
    assert(require('dozor').call(require('dozor').spawn 'load_time', request).body == 'hello\n')"
  run 0 "$dozor" check behaviors/load_time.lua
  expect out "ok (behaviour)"
}

static_files_are_found_beside_the_script_before_the_working_directory() {
  write app/public/index.html <<<'beside'
  write public/index.html <<<'working'
  write other/index.html <<<'only working'
  write app/main.lua <<<'local dozor = require "dozor"
    local request = { method = "GET", path = "/", headers = {} }
    for _, folder in ipairs { "public", "other" } do io.write(folder, ": ", dozor.http.files(folder)(request).body) end
    dozor.shutdown()'
  run 0 "$dozor" run app/main.lua
  expect out "public: beside"
  expect out "other: only working"
}

check_finds_the_project_of_a_behaviour() {
  write shop/prices.lua <<<'return { tea = 3 }'
  write shop/behaviors/stock.lua <<<'return { init = function() end }'
  write shop/behaviors/till/init.lua <<<'require "prices" return { init = require("dozor").behaviors.get("stock").init }'
  run 0 "$dozor" check shop/behaviors/till/init.lua shop/prices.lua
  expect out "prices.lua: ok (module"
}

check_survives_a_call_of_any_function() {
  write everything.lua <<'LUA'
local dozor = require "dozor"
local function call_all(module)
  for name, value in pairs(module) do
    if type(value) == "table" and name ~= "uv" then call_all(value) end
    if type(value) == "function" then
      for _, args in ipairs { {}, { "x" }, { "x", "y" }, { { port = 0, behavior = "cache" } }, { "http://127.0.0.1:1/" } } do
        pcall(value, unpack(args))
      end
    end
  end
end
call_all { dozor, dozor.http, dozor.listener, dozor.metrics, require "dozor.pg", require "dozor.pool", dozor.uv.new_tcp }
return {}
LUA
  run 0 "$dozor" check everything.lua
}

an_error_in_the_options_names_the_file_and_if_possible_the_line() {
  write typos/behaviors/dock.lua <<<'return require("dozor").entity({}, { acepts = {} })'
  write typos/behaviors/web.lua <<'LUA'
local dozor = require "dozor"
return { init = print, handle_call = dozor.http.routes { befor = print } }
LUA
  write typos/main.lua <<<'require("dozor").spawn(arg[1])'
  run 1 "$dozor" check typos/behaviors/dock.lua
  expect err "typos/behaviors/dock.lua: bad_argument: options: unknown key 'acepts'"
  run 1 "$dozor" run typos/main.lua dock
  expect err "did you mean 'accepts'? (in typos/behaviors/dock.lua)"
  run 1 "$dozor" run typos/main.lua web
  expect err "(in typos/behaviors/web.lua:2)"
}

a_misspelt_behaviour_gets_a_suggestion() {
  write names/behaviors/bike.lua <<<'return { init = print }'
  write names/main.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "bikes", child_template = { behavior = "bkie" } }
print(pcall(dozor.spawn, "bikes"))
print(pcall(dozor.spawn, "car"))
dozor.shutdown()
LUA
  run 0 "$dozor" run --store memory names/main.lua
  expect err "only on other nodes; did you mean 'bike'?"
  expect out "names/behaviors/bikes/init.lua; behaviors/bikes.lua; behaviors/bikes/init.lua; the built-in behaviours; did you mean 'bike'?"
  grep -q "'car' .* the built-in behaviours$" out.log || fail "a distant name gets a suggestion"
}

run_tests \
  a_misspelt_behaviour_gets_a_suggestion \
  an_error_in_the_options_names_the_file_and_if_possible_the_line \
  every_example_passes_the_check_from_another_directory \
  every_behaviour_of_the_examples_loads_in_every_host \
  every_function_that_needs_no_process_works_at_the_top_of_a_file \
  static_files_are_found_beside_the_script_before_the_working_directory \
  check_finds_the_project_of_a_behaviour \
  check_survives_a_call_of_any_function
