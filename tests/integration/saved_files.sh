#!/usr/bin/env bash
# saved_files.sh DOZOR - files and values as people write and save them give the right result, or an error that names the cause.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$work" || exit 1
export XDG_RUNTIME_DIR="$work"
port="$(free_port 2)"
node="a@127.0.0.1:$port"
mark=$'\xef\xbb\xbf'
no_break=$'\xc2\xa0'
stray="begins or ends with a space, a line end, a byte order mark"

write stop.lua <<<'require("dozor").shutdown()'

# script CODE: main.lua has the code in its second line, and then shuts down.
script() { printf 'local dozor = require "dozor"\n%s\ndozor.shutdown()\n' "$1" | write main.lua; }

# config FIELDS: cluster.lua has the fields in its second line.
config() { printf 'return { nodes = { { id = "%s", script = "stop.lua" } },\n%s\n}\n' "$node" "$1" | write cluster.lua; }

# A busy machine can make any turn a long one.
has_no_warning() { awk '/warn/ && !/running for a long time/ { exit 1 }' err.log || fail "it prints a warning"; }

# --- undefined variables ---

a_config_cannot_use_an_undefined_variable() {
  local field command
  for field in "host = { workers = TWO }" "host = { workers = tonumber(TWO) or 2 }" "host = { workers = os.getenv 'UNSET_IN_THIS_TEST' or TWO }"; do
    config "$field"
    for command in check up; do
      run 1 "$dozor" "$command" cluster.lua
      expect err "cluster.lua:2: 'TWO' is not defined; put a string in quotes, or write _G.TWO"
    done
  done

  config "cluster = { insecure = True }"
  run 1 "$dozor" check cluster.lua
  expect err "'True' is not defined; did you mean true?"

  config 'host = { store = “data” }'
  run 1 "$dozor" check cluster.lua
  expect err '“data”'"' is not defined; put a string in straight quotes"

  config "host = os.getenv 'UNSET_IN_THIS_TEST' and { workers = TWO } or {}"
  run 0 "$dozor" check cluster.lua
  expect err "cluster.lua:2: warning: 'TWO' is not defined"
}

code_cannot_put_an_undefined_variable_into_a_table() {
  local file code
  write options.lua <<<'return { user = nobody }'
  write behaviors/tree.lua <<<'return { children = {}, strategy = nobody }'
  write behaviors/late.lua <<<'return { init = function() return { nobody } end }'

  while read -r file code; do
    script "$code"
    run 1 "$dozor" run main.lua
    expect err "$file: 'nobody' is not defined"
  done <<'CASES'
main.lua:2 local options = { user = nobody }
options.lua:1 require "options"
options.lua:1 dofile "options.lua"
options.lua:1 loadfile "options.lua" ()
tree.lua:1 dozor.behaviors.get "tree"
late.lua:1 dozor.spawn "late"
CASES

  write a_test.lua <<<'require "dozor.test" ("starts", function() return { user = nobody } end)'
  run 1 "$dozor" test a_test.lua
  expect out "'nobody' is not defined"
}

a_file_that_a_config_includes_is_guarded_wherever_it_is() {
  local code
  write share/lua-apps/who.lua <<<'return { function() end, user = nobody }'
  for code in "loadfile '../who.lua' ()" "dofile '../who.lua'" "dofile '$work/share/lua-apps/who.lua'" \
    "package.path = '$work/share/lua-apps/?.lua' require 'who'"; do
    write share/lua-apps/app/cluster.lua <<<"$code return { nodes = { { id = '$node' } } }"
    run 1 env -C share/lua-apps/app "$dozor" check cluster.lua
    expect err "who.lua:1: 'nobody' is not defined"
  done
}

data_that_a_config_includes_is_as_strict_as_the_config_but_a_library_is_not() {
  local code include
  for code in 'local count = TWO return { workers = count }' 'return { workers = tonumber(TWO) }'; do
    write part.lua <<<"$code"
    for include in 'require "part"' 'dofile "part.lua"' '{ workers = require("part").workers }'; do
      config "host = $include"
      run 1 "$dozor" check cluster.lua
      expect err "part.lua:1: 'TWO' is not defined"
    done
  done

  write library.lua <<<'local ngx, kind = ngx, type(love) return { count = function() return 1, err end }'
  write part.lua <<<'local big = true return { utf8 = utf8, count = big and COUNT or 1, rest = not big and tonumber(REST) }'
  config 'host = { workers = require("library").count() + require("part").count }'
  run 0 "$dozor" check cluster.lua
  has_no_warning
}

a_global_with_a_pasted_character_cannot_be_read_or_assigned() {
  local code
  # shellcheck disable=SC1112 # the curly quotes are the mistake under test
  for code in 'local user = “nobody”' 'local user = ‘nobody’ or 1' "local user; $no_break${no_break}user = 1" \
    "local user; ${mark}user = 1" $'print(user\xe2\x80\x8b)'; do
    script "$code"
    run 1 "$dozor" run main.lua
    expect err "main.lua:2: '"
    expect err "replace any no-break space"
  done

  write cluster.lua <<<"local count; ${no_break}count = 1 return { nodes = { { id = '$node' } }, host = { workers = count } }"
  run 1 "$dozor" check cluster.lua
  expect err "cluster.lua:1: '${no_break}count' is not defined"

  script "if not dozor then ${no_break}x = 1 end počet = 1 print(_G.počet, loadfile('stop.lua', 't', {}) ~= nil)"
  run 0 "$dozor" run main.lua
  expect out $'1\ttrue'
}

check_fails_in_code_that_it_runs_and_warns_of_the_rest() {
  write options.lua <<<'return { user = nobody }'
  write behaviors/nested.lua <<<'return { name = "s", children = { { id = "c", behavior = "cache", args = { require "options" } } } }'
  config 'supervisors = { "nested" }'
  run 1 "$dozor" check cluster.lua
  expect err "options.lua:1: 'nobody' is not defined"

  write behaviors/late.lua <<<'return { init = function() return { nobody } end }'
  script $'local options = { user = nobody, args = arg }\noptions.group = nobody'
  run 0 "$dozor" check main.lua behaviors/late.lua
  expect err "main.lua:2: warning: 'nobody' is not defined"
  expect err "late.lua:1: warning: 'nobody' is not defined"
  [ "$(wc -l <err.log)" = 2 ] || fail "not exactly two warnings"
}

a_global_that_may_be_nil_or_is_defined_later_keeps_working() {
  write settings.lua <<<'REGION = "eu"'
  write sandbox.lua <<<'return { utf8 = utf8, rawlen = rawlen }'
  write lua_modules/share/lua/5.1/rock.lua <<<'return { server = ngx }'
  write .luarocks/share/lua/5.1/home_rock.lua <<<'return { server = ngx }'
  script 'require "settings" require "sandbox" require "rock" require "home_rock"
    local function pass(ok) return ok, err end
    local all = { region = REGION, port = PORT or 80, rack = _G.RACK, debug = DEBUG, later = LATER, pass(true) }
    if DEBUG == "yes" then LATER = 1 end
    written = 1
    print(all.region, all.port, getfenv(1) == _G, getmetatable(_G), rawget(_G, "written"))'
  run 0 env HOME="$work" "$dozor" run main.lua
  expect out $'eu\t80\ttrue\tnil\t1'

  config 'host = { workers = WORKERS or 1, store = _G.STORE }, cluster = { insecure = not SECURE }'
  run 0 "$dozor" check cluster.lua
  has_no_warning
}

a_behaviour_with_a_late_global_still_cannot_create_one() {
  write behaviors/leaky.lua <<<'return { init = function() count = #{ LIMIT } return {} end }'
  script 'dozor.behaviors.get "leaky" _G.LIMIT = 1 dozor.spawn "leaky"'
  run 1 "$dozor" run --workers 1 main.lua
  expect err "leaky.lua:1: assignment to undeclared global 'count'"
}

# --- encodings ---

a_lua_file_in_utf16_is_named() {
  local file code
  for file in wide.lua wide_test.lua behaviors/wide.lua; do echo 'return {}' | iconv -t UTF-16 | write "$file"; done
  for code in 'require "wide"' 'dofile "wide.lua"' 'dozor.spawn "wide"'; do
    script "$code"
    run 1 "$dozor" run main.lua
    expect err "wide.lua: it is not a text file in UTF-8"
  done

  for code in run check up; do
    run 1 "$dozor" "$code" wide.lua
    expect err "wide.lua: it is not a text file in UTF-8"
  done
  run 1 "$dozor" test wide_test.lua
  expect out "wide_test.lua: it is not a text file in UTF-8"
}

a_script_with_a_mark_and_windows_line_ends_is_checked_but_not_run() {
  printf '%s#!/usr/bin/env dozor\r\nprint "it runs"\r\n' "$mark" | write main.lua
  run 0 "$dozor" check main.lua
  [ "$(cat out.log)" = "main.lua: ok (script; compiled but not run)" ] || fail "it is not taken for a script"
}

a_no_break_space_in_code_is_named() {
  write behaviors/pasted.lua <<<"return { init = function() end, $no_break${no_break}durable = { 'total' } }"
  run 1 "$dozor" check behaviors/pasted.lua
  expect err "did you mean 'durable', without an invisible character?"

  script "print(1 ${no_break}+ 2)"
  run 1 "$dozor" run main.lua
  expect err "replace any no-break space"
}

# --- options ---

a_store_with_stray_characters_is_refused() {
  local store
  for store in $'data\r' $'data\n' 'data ' ' data' "${mark}data" "data$no_break" $'data\xe2\x80\xaf' $'data\xe3\x80\x80' \
    $'data\xe2\x81\xa0' $'memory\r' $'postgresql://db/a\r'; do
    run 2 env DOZOR_STORE="$store" "$dozor" run stop.lua
    expect err "DOZOR_STORE: the value $stray"
    expect err "rename any directory"
  done

  # shellcheck disable=SC2016 # the reference must stay unexpanded
  for store in '"data"' "'data'" '“data”' '$(URL)' 'host=db' 'db:5432'; do
    run 2 "$dozor" run --store "$store" stop.lua
    expect err "write ./ in front"
    run 0 "$dozor" run --store "./$store" stop.lua
  done

  for store in 'data  # the disk' 'data #prod' $'data\t# prod' './a/data #' 'data #a/b' "$work/data # was /srv"; do
    run 2 env DOZOR_STORE="$store" "$dozor" run stop.lua
    expect err "DOZOR_STORE: the value has a comment"
  done
  mkdir 'C # x' 'issue #2'
  for store in './C # x/data' "$work/issue #2/data" 'C#'; do
    run 0 "$dozor" run --store "$store" stop.lua
  done

  config 'host = { store = "data\r" }'
  run 1 "$dozor" check cluster.lua
  expect err "host.store: the value $stray"
}

the_folder_of_a_config_may_have_any_name() {
  config 'host = { store = "data" }'
  mkdir "a:b=c # d"
  cp cluster.lua stop.lua "a:b=c # d"
  run 0 "$dozor" up "a:b=c # d/cluster.lua"
}

an_attribute_with_stray_characters_is_refused_but_a_list_may_have_spaces() {
  local attribute
  script 'local all = dozor.cluster.nodes()[1].attributes print(all.role .. "|" .. all.zone)'
  run 0 env DOZOR_ATTRIBUTE='role=core,  zone=eu west, ' DOZOR_SEEDS="$node, b@127.0.0.1:$((port + 1))" "$dozor" run --node "$node" main.lua
  expect out "core|eu west"

  for attribute in $'role=core\r' 'role =core' 'role= core'; do
    run 2 env DOZOR_ATTRIBUTE="$attribute" "$dozor" run --node "$node" stop.lua
    expect err "DOZOR_ATTRIBUTE: the key or the value of 'role"
  done

  for attribute in '"role=core"' "'role=core,zone=eu'" '“role=core”'; do
    run 2 env DOZOR_ATTRIBUTE="$attribute" "$dozor" run --node "$node" stop.lua
    expect err "role has a quote"
  done

  config 'cluster = { attributes = { rack = 1, role = "core\r" } }'
  run 1 "$dozor" check cluster.lua
  expect err "cluster.attributes: the key or the value of 'role' $stray"

  write cluster.lua <<<"return { nodes = { { id = '$node', attributes = { ['role '] = 1 } } } }"
  run 1 "$dozor" check cluster.lua
  expect err "nodes[1].attributes: the key or the value of 'role ' $stray"
}

an_invisible_character_in_any_other_variable_is_named() {
  local assignment
  for assignment in "DOZOR_NODE=$node" DOZOR_WORKERS=2 DOZOR_WATCH=false; do
    run 2 env "$assignment"$'\r' "$dozor" run stop.lua
    expect err "${assignment%=*}: the value $stray"
  done

  run 0 env "${mark}DOZOR_STORE=data" "$dozor" run stop.lua
  expect err "warning: DOZOR_STORE is ignored, because its name begins with a byte order mark"
}

a_secret_with_stray_characters_causes_a_warning() {
  local text
  printf 'dummy\r\n' >secret
  run 0 "$dozor" run --node "$node" --secret-file secret stop.lua
  has_no_warning

  for text in "${mark}dummy" 'dummy ' $'\ndummy'; do
    echo "$text" >secret
    run 0 "$dozor" run --node "$node" --secret-file secret stop.lua
    expect err "warning: secret: the secret $stray"
  done

  config 'cluster = { secret = "dummy\r" }'
  run 0 "$dozor" up cluster.lua
  grep -qF "the cluster's secret $stray" out.log err.log || fail "the node does not warn"
}

a_dashboard_key_loses_only_its_final_line_ends() {
  script "local ok, response
    repeat
      dozor.sleep(1)
      ok, response = pcall(dozor.http.request, { url = 'http://127.0.0.1:$port/query/none?key=dummy' })
    until ok
    print('status', response.status)"
  export no_proxy='*'

  run 0 env DOZOR_DASHBOARD_KEY=$'dummy\r\n' "$dozor" run --dashboard "127.0.0.1:$port" main.lua
  expect out $'status\t404'
  has_no_warning

  run 0 env DOZOR_DASHBOARD_KEY="${mark}dummy" "$dozor" run --dashboard "127.0.0.1:$port" main.lua
  expect out $'status\t403'
  expect err "the key $stray"
}

# --- programs ---

# A start that times out before it has launched its program has no pattern to name, so each attempt gets more time.
a_start_that_times_out_names_the_pattern_of_ready_line() {
  script 'local options = { command = "echo start-up complete; exec sleep 100", ready = { line = "start-up complete" } }
    dozor.supervisor.start { children = { { id = "p", behavior = "program", start_timeout_ms = tonumber(...), args = { options } } } }'
  local ms
  for ms in 100 1000 $((10000 * time_scale)); do
    run 1 "$dozor" run main.lua "$ms"
    ! says err "no line of output has matched the Lua pattern 'start-up complete'" || return 0
  done
  fail "the error does not name the pattern"
}

run_tests \
  a_config_cannot_use_an_undefined_variable \
  code_cannot_put_an_undefined_variable_into_a_table \
  a_file_that_a_config_includes_is_guarded_wherever_it_is \
  data_that_a_config_includes_is_as_strict_as_the_config_but_a_library_is_not \
  a_global_with_a_pasted_character_cannot_be_read_or_assigned \
  check_fails_in_code_that_it_runs_and_warns_of_the_rest \
  a_global_that_may_be_nil_or_is_defined_later_keeps_working \
  a_behaviour_with_a_late_global_still_cannot_create_one \
  a_lua_file_in_utf16_is_named \
  a_script_with_a_mark_and_windows_line_ends_is_checked_but_not_run \
  a_no_break_space_in_code_is_named \
  a_store_with_stray_characters_is_refused \
  the_folder_of_a_config_may_have_any_name \
  an_attribute_with_stray_characters_is_refused_but_a_list_may_have_spaces \
  an_invisible_character_in_any_other_variable_is_named \
  a_secret_with_stray_characters_causes_a_warning \
  a_dashboard_key_loses_only_its_final_line_ends \
  a_start_that_times_out_names_the_pattern_of_ready_line
