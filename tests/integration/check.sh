#!/usr/bin/env bash
# check.sh DOZOR - the names in a cluster config are resolved before any node starts.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
sources="$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")"
cd "$work" || exit 1
port="$(free_port 2)"

# project: a new folder with a behaviour, a spec function and a selector.
project() {
  rm -rf app
  write app/behaviors/meter.lua <<<'return { init = function(id) print("started", id, require("dozor").node()) return {} end }'
  write app/behaviors/collectors.lua <<<'return function(site)
    return { children = { { id = assert(site, "no site"), behavior = "meter", args = { site } } } }
  end'
  write app/behaviors/by_site.lua <<<'return function(nodes, id)
    for _, node in ipairs(nodes) do if node.attributes.site == id then return node.id end end
  end'
}

# config FIELDS [FIELDS OF NORTH] [FIELDS OF SOUTH]
config() {
  write app/cluster.lua <<LUA
io.stderr:write "the config is evaluated\n"
local function one(child) child.id = "x" return { name = "one", children = { child } } end
local function placed(selector) return one { behavior = "meter", node_selector = selector } end
return {
  nodes = {
    { id = "north@127.0.0.1:$port", attributes = { role = "core", site = "north" }, ${2:-} },
    { id = "south@127.0.0.1:$((port + 1))", attributes = { role = "edge", site = "south" }, ${3:-} },
  },
  $1
}
LUA
}

# refused TEXT...: every command reports the texts once, and starts no node.
refused() {
  local command text
  for command in check up "up --node north" "sim --runs 2"; do
    # shellcheck disable=SC2086 # the command has several words
    run 1 "$dozor" $command app/cluster.lua
    for text in "app/cluster.lua: " "$@"; do expect err "$text"; done
    [ "$(grep -c 'is evaluated' err.log)" = 1 ] || fail "$command does not evaluate the config once"
    if [ -s out.log ] || [ -e app/dozor-state ]; then fail "$command has started something"; fi
  done
}

accepted() {
  run 0 "$dozor" check app/cluster.lua
  if [ $# = 0 ]; then ! says err "dozor:" || fail "there is a warning"; else expect err "warning: $1"; fi
}

# starts TEXT OPTION...: `dozor up` gets as far as printing the text.
starts() {
  start up "$dozor" up --workers 1 "${@:2}" app/cluster.lua
  wait_until says up "$1" || fail "the config does not start"
  kill "$started"
  wait "$started" || true
}

a_selector_file_places_the_children_of_every_kind_of_supervisor() {
  local kind
  project
  write app/behaviors/sites.lua <<<'return function(name, strategy, selector)
    local function child(site) return { id = site, behavior = "meter", args = { name .. "/" .. site } } end
    return { name = name, strategy = strategy, node_selector = selector, children = { child "south", child "north" } }
  end'
  config 'supervisors = { { "sites", "plain", "one_for_one", "by_site" } },
    shared_supervisors = {
      { "sites", "units", "one_for_one", "by_site" },
      { "sites", "tree", "rest_for_one", "by_site" },
      { name = "by", node_selector = { where = { role = "edge" }, by = "by_site" },
        children = { { id = "south", behavior = "meter", args = { "by/south" } } } },
    }'
  accepted
  run 0 "$dozor" sim --runs 1 app/cluster.lua
  start up "$dozor" up --workers 2 app/cluster.lua
  for kind in {plain,units,tree}/{north,south} by/south; do
    wait_until says up "started	$kind	${kind#*/}@" || fail "$kind does not start on its node"
  done
}

weights_and_capacities_are_checked() {
  project
  config 'supervisors = { one { behavior = "meter", weight = -1 } }'
  refused "children[1].weight" "an integer from 0 to 1000000000"

  config 'supervisors = { one { behavior = "meter" } }' 'attributes = { capacity = "large" }'
  accepted # without weights, capacity is an attribute like any other
  config 'supervisors = { one { behavior = "meter", weight = 1 } }' 'attributes = { capacity = "large" }'
  refused 'the attribute capacity of node north limits this weight, so it must be an integer from 0 up; got "large"'

  config 'shared_supervisors = { one { behavior = "meter", weight = 9 } }' 'attributes = { capacity = 8 }'
  accepted
  config 'shared_supervisors = { one { behavior = "meter", weight = 9 } }' 'attributes = { capacity = 8 }' \
    'attributes = { capacity = 0 }'
  accepted "shared_supervisors[1]: children[1].weight: 9 exceeds the capacity of every node"
}

a_function_in_a_config_is_refused() {
  project
  config 'shared_supervisors = { placed(function() end) }'
  refused "shared_supervisors[1].children[1].node_selector: " 'write node_selector = "by_site"'
  config 'supervisors = { placed { where = { role = "core" }, by = print } }'
  refused "node_selector.by: " 'write by = "by_site"'
  config '' 'supervisors = { one { start = print } }'
  refused "nodes[1].supervisors[1].children[1].start: a function cannot be sent to the nodes"
}

misspelt_names_are_refused_with_a_suggestion() {
  project
  config 'shared_supervisors = { { "colectors", "north" } }'
  refused "shared_supervisors[1]: behavior_not_found" "did you mean 'collectors'?"
  config 'supervisors = { one { supervisor = { children = { { id = "y", behavior = "metre" } } } } }'
  refused "supervisors[1]: children[1].supervisor.children[1].behavior: " "did you mean 'meter'?"
  config 'shared_supervisors = { { name = "t", child_template = { behavior = "porgram" } } }'
  refused "child_template.behavior: " "did you mean 'program'?"
  config '' 'supervisors = { placed "by_stie" }'
  refused "nodes[1].supervisors[1]: children[1].node_selector: " '"round_robin"' "did you mean 'by_site'?"
  config 'supervisors = { placed { where = { role = "core" }, by = "least_laoded" } }'
  refused "node_selector.by: " "did you mean 'least_loaded'?"
  config 'supervisors = { placed { node = "suoth" } }'
  refused "node_selector.node: " '"north", "south"' "did you mean 'south'?"
}

a_similar_spelling_only_words_a_hint() {
  project
  config 'shared_supervisors = { placed { node = "suoth" } }, supervisors = { { "collectors", "north" } }'
  accepted "shared_supervisors[1]: children[1].node_selector.node: "
  expect err "\"north\", \"south\"; did you mean 'south'?"
  starts "started	north"
  config 'supervisors = { placed { where = { role = "cor" } }, { "collectors", "north" } }'
  accepted 'supervisors[1]: children[1].node_selector.where: no node of the config has role = "cor"'
  expect err "did you mean 'core'?"
  starts "started	north"
  config 'supervisors = { { child_template = { behavior = "meters" } } }' \
    'supervisors = { { "collectors", "north" } }' 'behaviors = { "on_another_machine" }'
  starts "started	north" --node north --expect-nodes 1
}

the_text_of_a_file_or_of_its_error_decides_nothing() {
  local call
  project
  config 'supervisors = { "top" }'
  write app/behaviors/top.lua <<<'error "a URL without a host" return {}'
  refused "a URL without a host"
  write app/behaviors/top.lua <<<'return { children = { { id = "x", behavior = "none" } } } -- behaviors.register'
  refused "there is no behaviour 'none'"
  for call in 'io.lines, "absent"' 'dofile, "absent"' 'dozor.uv.new_tcp' 'dozor.http.request, { url = "http://127.0.0.1:1/" }'; do
    write app/behaviors/top.lua <<<"local dozor = require 'dozor' assert(pcall($call), 'offline') return {}"
    accepted "supervisors[1]: 'top' is not checked"
  done
}

a_file_finds_the_behaviours_in_the_directories_of_its_node() {
  project
  write app/more/base.lua <<<'return { children = {} }'
  write app/more/top.lua <<<'return { children = require("dozor").behaviors.get("base").children }'
  config 'behaviors = { "more" }, supervisors = { "top" }'
  accepted
  write app/more/top.lua <<<'return require "absent"'
  refused "module 'absent' not found"
  config 'behaviors = { "more" }, supervisors = { { "collectors", "north" }, "top" }'
  accepted "supervisors[2]: 'top' is not checked"
  ! says err "no file" || fail "the warning lists the searched paths"
}

named_specs_are_evaluated_and_validated() {
  project
  config '' 'supervisors = { "collectors" }'
  refused "nodes[1].supervisors[1]: " "no site"
  config 'supervisors = { one { supervisor = "collectors", args = { 5 } } }'
  refused "children[1].supervisor (app/behaviors/collectors.lua): invalid_spec: children[1].id"
  config 'shared_supervisors = { { "collectors", "north" } }'
  refused "requires a name"
  config 'supervisors = { "meter" }'
  refused "meter.lua must return a table with children"
  write app/behaviors/again.lua <<<'return { children = { { id = "x", supervisor = "again" } } }'
  config 'supervisors = { "again" }'
  refused "in a cycle"
}

a_bad_selector_file_is_refused() {
  project
  config 'host = { max_turn_ms = 1500 }, supervisors = { placed "by_site" }'
  write app/behaviors/by_site.lua <<<'return {}'
  refused "by_site.lua returns a table, but the file of a selector must return function(nodes, child_id)"
  write app/behaviors/by_site.lua <<<'error "no map"'
  refused "by_site.lua:1: no map"
  write app/behaviors/by_site.lua <<<'while true do end'
  run 1 "$dozor" up app/cluster.lua
  expect err "by_site.lua:1: still running after 1500 ms"
}

a_script_can_register_a_name_only_after_the_local_children_have_started() {
  project
  write app/main.lua <<<'local dozor = require "dozor"
    dozor.behaviors.register("late", { init = function() print "the late one runs" return {} end })'
  config 'supervisors = { one { behavior = "late" } }' 'script = "main.lua"'
  refused "there is no behaviour 'late'"
  config 'shared_supervisors = { one { behavior = "late" } }' 'script = "main.lua"'
  accepted "shared_supervisors[1]: children[1].behavior: "
  config 'supervisors = { { child_template = { behavior = "late" } }, { "collectors", "north" } }' 'script = "main.lua"'
  accepted "supervisors[1]: child_template.behavior: "
  starts "started	north"
}

a_node_that_the_config_does_not_list_may_join_later() {
  project
  config 'supervisors = { placed { where = { role = "core", site = "south" } }, { "collectors", "north" } }'
  accepted "supervisors[1]: children[1].node_selector.where: "
  expect err 'no node of the config has role = "core" and site = "south"'
  starts "started	north"
  write app/cluster.lua <<LUA
return { nodes = { { id = "pod@127.0.0.1:$port" } }, shared_supervisors = { { name = "s", children = {
  { id = "x", behavior = "elsewhere", node_selector = { where = { role = "gpu" } } },
  { id = "y", behavior = "meter", node_selector = { node = "pod2" } } } } } }
LUA
  accepted "shared_supervisors[1]: children[2].node_selector.node: "
}

a_spec_may_need_its_node_a_host_or_the_environment() {
  project
  write app/behaviors/own.lua <<<'local dozor = require "dozor"
    dozor.selectors.register("first", function(nodes) return nodes[1].id end)
    dozor.behaviors.register("inline", { init = function() return {} end })
    return function()
      local ids = { north = "n", south = "s" }
      return { children = { { id = ids[dozor.node():match "%l+"], behavior = "inline", node_selector = "first" } } }
    end'
  config '' 'supervisors = { "own" }' 'supervisors = { "own" }'
  accepted
  write app/behaviors/hosted.lua <<<'return function() require("dozor").cluster.nodes() return { children = {} } end'
  config 'supervisors = { "hosted", "own", { "collectors", "north" } }'
  accepted "supervisors[1]: 'hosted' is not checked"
  starts "started	north"
  write app/behaviors/keyed.lua <<<'return function() return { name = assert(os.getenv "CHECK_KEY", "no key"), children = {} } end'
  config 'supervisors = { "keyed" }'
  accepted "supervisors[1]: 'keyed' is not checked"
  run 1 "$dozor" up app/cluster.lua
  expect err "no key"
}

a_spec_may_rely_on_what_has_run_before_it() {
  project
  write app/vendor/sites.lua <<<'return "north"'
  write app/behaviors/vendored.lua <<<'package.path = "app/vendor/?.lua;" .. package.path
    return function() return { children = { { id = "x", behavior = "meter", args = { (require "sites") } } } } end'
  config 'supervisors = { "vendored" }'
  accepted

  write app/behaviors/wrapped.lua <<<'return function()
    assert(pcall(require("dozor").cluster.nodes), "no cluster")
    return { children = {} }
  end'
  config 'supervisors = { "wrapped" }'
  accepted "supervisors[1]: 'wrapped' is not checked"

  write app/behaviors/setup.lua <<<'return { init = function()
    local names = require("dozor").behaviors
    names.register("late", { init = function() print "the late one runs" return {} end })
    io.open("app/token", "w"):close()
    return {}
  end }'
  write app/behaviors/reader.lua <<<'assert(io.open "app/token") return { children = {} }'
  config 'supervisors = { "reader" }'
  run 1 "$dozor" up app/cluster.lua
  ! says err "[north]" || fail "a node has started, although nothing could write the file"
  config 'supervisors = { one { behavior = "setup" }, "reader", { children = { { id = "y", behavior = "late" } } } }'
  accepted "supervisors[3]: children[1].behavior: "
  starts "the late one runs"
}

nodes_may_have_different_modules_with_the_same_name() {
  local site
  project
  for site in north south; do
    write "app/$site/main.lua" <<<''
    write "app/$site/site.lua" <<<"return { $site = true }"
    write "app/$site/behaviors/own.lua" <<<"assert(require('site').$site) return { children = {} }"
  done
  config '' 'script = "north/main.lua", supervisors = { "own" }' 'script = "south/main.lua", supervisors = { "own" }'
  accepted
}

another_node_may_get_an_attribute_from_its_options() {
  project
  config 'supervisors = { placed { where = { rack = "rack2" } }, { "collectors", "north" } }'
  starts "started	north" --node north --attribute rack=rack1 --expect-nodes 1
}

the_check_ends_with_the_command() {
  project
  write app/behaviors/stuck.lua <<<'local file = io.open("checker", "w")
    file:write(io.open("/proc/self/stat"):read "*n"):close()
    while true do end'
  config 'host = { max_turn_ms = 600000 }, supervisors = { "stuck" }'
  start up "$dozor" up app/cluster.lua
  wait_until test -s checker || fail "the check has not begun"
  kill "$started"
  has_ended() { ! grep -qs '^State:.[RS]' "/proc/$(cat checker)/status"; }
  wait_until has_ended || { kill "$(cat checker)"; fail "the check is still running"; }
}

a_spec_file_that_may_be_shared_gets_the_real_error() {
  write top.lua <<<'return { name = "top", rebalance = true, node_selector = "random", children = {} }'
  run 1 "$dozor" check top.lua
  expect err 'rebalance = true cannot be used with "random"'
}

one_node_does_not_need_the_files_of_the_others() {
  project
  config 'shared_supervisors = { one { behavior = "sensor" } }' \
    'supervisors = { { "collectors", "north" } }' 'behaviors = { "edge" }, supervisors = { "sensors" }'
  write app/edge/sensor.lua <<<'return { init = print }'
  write app/edge/sensors.lua <<<'return { children = {} }'
  accepted
  rm -r app/edge
  config 'supervisors = { { child_template = { behavior = "sensor", node_selector = "hash" } } }' \
    'supervisors = { { "collectors", "north" } }' 'behaviors = { "edge" }, supervisors = { "sensors" }'
  starts "started	north" --node north --expect-nodes 1
}

the_check_leaves_no_output_of_the_files() {
  project
  write app/behaviors/loud.lua <<<'print "loading" return { children = { { id = "x", behavior = "meter", args = { "x" } } } }'
  config 'supervisors = { "loud" }'
  starts "started	x"
  [ "$(grep -c loading up.log)" = 1 ] || fail "the check has printed the file's output"
}

common_mistakes_in_a_behaviour_are_named() {
  project
  write app/behaviors/colon.lua <<<'local M = {}
    function M:init() return {} end
    function M:handle_call(message) return self.count end
    return M'
  write app/main.lua <<<'require("dozor").spawn "colon"'
  run 1 "$dozor" run app/main.lua
  expect err "handle_call is defined with a colon, but callbacks get no \`self\`; write \`function M.handle_call(message, state)\`"

  write app/room.lua <<<'local Room = {} Room.durable = true function Room.handle_call() end'
  write app/behaviors/hall.lua <<<'local M = {} function M.init() return M end'
  write app/inline.lua <<<'local M = { init = print } function M.handle_call() end require("dozor").spawn(M)'
  write app/behaviors/agent.lua <<<'user = "Ann" return { init = print }'
  write app/behaviors/top.lua <<<'return { node_selector = "by_site",
    children = { { id = "x", behavior = "metre" }, { id = "y", behavior = "unlike_any" } } }'
  run 1 "$dozor" check app
  expect out "room.lua: ok (script"
  expect err "hall.lua: warning: the file is among the behaviours, but does not end with \`return\`"
  expect out "inline.lua: ok (script"
  expect err "a \`local\` at the top of the file is shared by all processes of a worker"
  expect err "top.lua: warning: children[1].behavior: there is no behaviour 'metre'; did you mean 'meter'?"
  expect err "top.lua: warning: children[2].behavior: there is no behaviour 'unlike_any'"
  expect out "top.lua: ok (supervisor spec)"
  config 'supervisors = { one { behavior = "hall" } }'
  run 1 "$dozor" check app/cluster.lua
  expect err "hall.lua did not return a value"
}

two_supervisors_cannot_have_one_name() {
  project
  write app/behaviors/front.lua <<<'return function() return { name = "one", children = {} } end'
  config 'shared_supervisors = { one { behavior = "meter" }, "front" }'
  refused "shared_supervisors[2]: the name 'one' is already used in shared_supervisors[1]"
  config 'shared_supervisors = { "front" }, supervisors = { one { behavior = "meter" } }'
  refused " supervisors[1]: the name 'one' is already used in shared_supervisors[1]"
  config '' 'supervisors = { { "front", 80 } }' 'supervisors = { { "front", 81 } }'
  refused "nodes[2].supervisors[1]: the name 'one' is already used in nodes[1].supervisors[1]"
  write app/behaviors/front.lua <<<'return { name = require("dozor").node():match "%l+", children = {} }'
  accepted
}

an_entry_has_no_named_keys() {
  project
  config 'supervisors = { { "collectors", "north", port = 80 } }'
  refused "supervisors[1]: unknown key 'port'" '{ "collectors", { port = 80 } }'
  config '' 'supervisors = { { "collectors", args = { "north" } } }'
  refused "nodes[1].supervisors[1]: unknown key 'args'"
}

a_misplaced_key_or_suffix_gets_the_right_form() {
  project
  config 'supervisors = { placed { role = "core" } }'
  refused 'write { where = { role = "core" } }'
  ! says err "did you mean" || fail "the attribute is also taken for a misspelt key"
  config '' 'role = "core"'
  refused "nodes[1]: unknown key 'role'" "attributes = { role = ... }"
  config 'supervisors = { "collectors.lua" }'
  refused "omit '.lua', and write 'collectors'"
  cd app || exit 1
  run 1 "$dozor" check ./cluster.lua
  expect err "searched ./behaviors; "
}

a_refused_store_is_shown_with_its_source() {
  project
  write app/cluster.lua <<<"return { nodes = { { id = 'a@127.0.0.1:$port' }, { id = 'b@192.0.2.1:$port' } },
    cluster = { insecure = true }, shared_supervisors = { { name = 's', children = {} } } }"
  DOZOR_STORE=app@db/shop run 1 "$dozor" up --node a app/cluster.lua
  expect err "DOZOR_STORE: shared_supervisors need a store"
  expect err "'...@db/shop/cluster', in a local directory"
}

a_variable_that_a_node_refuses_fails_the_check() {
  local setting
  write script.lua <<<'print "started"'
  for setting in $'DOZOR_STORE=data\r' 'DOZOR_STORE="data"' 'DOZOR_ATTRIBUTE=role=core,site=north '; do
    run 2 env "$setting" "$dozor" run --node "a@127.0.0.1:$port" script.lua
    mv err.log refusal.log
    run 1 env "$setting" "$dozor" check script.lua
    cmp -s err.log refusal.log || fail "the check and the start disagree about $setting"
  done
  run 0 env DOZOR_STORE=data DOZOR_ATTRIBUTE=role=core,site=north "$dozor" check script.lua
}

the_behaviour_of_a_server_is_resolved() {
  project
  config 'supervisors = { one { behavior = "http_server", args = { { port = 0, behavior = "metre" } } } }'
  refused "children[1].args[1].behavior: " "did you mean 'meter'?"
  config 'supervisors = { one { behavior = "pool", args = { { behavior = "meter" } } } }'
  accepted
}

a_selector_that_raises_fails_a_simulation() {
  project
  config 'shared_supervisors = { placed "by_site" }'
  write app/behaviors/by_site.lua <<<'return function(nodes) return nodes[1].id end'
  run 0 "$dozor" sim --runs 1 app/cluster.lua
  write app/behaviors/by_site.lua <<<'return function() error "no map" end'
  run 1 "$dozor" sim --runs 1 app/cluster.lua
  says out "by_site.lua:1: no map" || expect err "by_site.lua:1: no map"
}

a_shutdown_timeout_that_the_host_cuts_short_gets_a_warning() {
  local slow='supervisors = { one { behavior = "meter", shutdown_timeout_ms = 60000 } }'
  project
  config "$slow"
  run 0 "$dozor" check app/cluster.lua
  expect err "children[1].shutdown_timeout_ms: when node north stops, its children get at most 22500 ms"
  config "$slow" 'host = { shutdown_timeout_ms = 80000 }'
  run 0 "$dozor" check app/cluster.lua
  ! says err warning || fail "the node's own limit is ignored"
}

an_idle_timeout_for_subtrees_gets_a_warning() {
  local template
  project
  echo 'return { children = {} }' | write app/behaviors/room.lua
  for template in 'supervisor = { children = {} }' 'behavior = "room"'; do
    config "shared_supervisors = { { name = 'rooms', idle_timeout_ms = 1000, child_template = { $template } } }"
    run 0 "$dozor" check app/cluster.lua
    expect err "idle_timeout_ms has no effect"
  done
  config "shared_supervisors = { { name = 'meters', idle_timeout_ms = 1000, child_template = { behavior = 'meter' } } }"
  run 0 "$dozor" check app/cluster.lua
  ! says err warning || fail "a child that can sleep gets the warning"
}

an_unknown_option_of_a_program_is_reported() {
  project
  local child='behavior = "program", args = { { command = "x", usr = "app", alive = { port = 1, retries = 3 } } }'
  write app/behaviors/tools.lua <<<"return { children = { { id = 'in', supervisor = { children = { { id = 'x', $child } } } } } }"
  config "supervisors = { 'tools', one { $child } }"
  local file
  for file in app/behaviors/tools.lua app/cluster.lua; do
    run 1 "$dozor" check "$file"
    expect err "children[1].supervisor.children[1].args: options: unknown key 'usr'; did you mean 'user'?"
  done
  expect err "supervisors[2]: children[1].args: options: unknown key 'usr'"

  config "supervisors = { one { behavior = 'program', args = { { command = os.getenv 'UNSET', alive = { port = 1, retries = 3 } } } } }"
  run 1 "$dozor" check app/cluster.lua
  expect err "args: alive: unknown key 'retries'; the valid keys are http, port,"

  local option
  for option in 'stop_signal = "SIGTERM"' 'max_memory_mb = "512M"'; do
    config "supervisors = { one { behavior = 'program', args = { { command = 'x', $option } } } }"
    run 1 "$dozor" check app/cluster.lua
    expect err "children[1].args: ${option%% *}"
  done

  # The variable may be set on the node's machine.
  for option in 'alive = { command = { "x", os.getenv "UNSET", "y" } }' 'ready = { port = os.getenv "UNSET" }' \
    'ready = { http = ("http://%s:80"):format(os.getenv "UNSET") }' 'ready = { port = tonumber(os.getenv "UNSET" or 0) }'; do
    config "supervisors = { one { behavior = 'program', args = { { command = 'x', $option } } } }"
    run 0 "$dozor" check app/cluster.lua
    expect err "children[1].args: ${option%% *}"
  done

  # The executable, the folder and the user need to exist only on the node's machine.
  config "supervisors = { one { behavior = 'program', args = { { command = { '/no/such' }, cwd = '/no/such', user = 'no-such', env = { A = 1 } } } } }"
  accepted

  write app/behaviors/program.lua <<<'return { init = function() return {} end }'
  config "supervisors = { one { $child } }"
  accepted
  run 0 "$dozor" check app/behaviors/tools.lua
}

# For each built-in behaviour: a misspelt option and the right name, or nothing if it takes no options.
declare -A MISSPELT=(
  [cache]="max_entrys max_entries" [dashboard]="read_kye read_key" [dataset]="" [dns_discovery]="evry_ms every_ms"
  [groups]="" [http_server]="behaviour behavior" [metrics]="" [pool]="sise size" [postgres]="uri url" [program]="comand command"
  [tcp_server]="max_pendng max_pending"
)

every_built_in_behaviour_refuses_a_misspelt_option() {
  project
  local file name wrong right
  for file in "$sources"/behaviors/*.lua "$sources"/lua/dozor/*/behaviors/*.lua; do
    name="$(basename "$file" .lua)"
    [ -v "MISSPELT[$name]" ] || fail "MISSPELT lacks the behaviour $name"
    read -r wrong right <<<"${MISSPELT[$name]}"
    if [ -z "$wrong" ]; then
      grep -qF 'function M.init()' "$file" || fail "$name takes arguments"
      continue
    fi

    config "supervisors = { one { behavior = '$name', args = { { $wrong = 1 } } } }"
    run 1 "$dozor" check app/cluster.lua
    expect err "children[1].args: options: unknown key '$wrong'; did you mean '$right'?"
  done
}

a_spec_without_a_config_may_mean_another_behaviour_of_that_name() {
  project
  write app/specs/top.lua <<<'return { children = { { id = "c", behavior = "cache", args = { { dir = "/x" } } } } }'
  run 0 "$dozor" check app/specs/top.lua
  expect err "warning: children[1].args: options: unknown key 'dir'"
}

the_args_of_members_and_handlers_are_examined() {
  project
  local outer
  for outer in "pool program comand" "http_server dashboard read_kye"; do
    # shellcheck disable=SC2086 # three words
    set -- $outer
    config "supervisors = { one { behavior = '$1', args = { { behavior = '$2', args = { { $3 = 'x' } } } } } }"
    run 1 "$dozor" check app/cluster.lua
    expect err "children[1].args[1].args: options: unknown key '$3'"
  done

  config "supervisors = { one { behavior = 'pool', args = { { behavior = 'program', args = { { command = os.getenv 'UNSET' } } } } } }"
  accepted "supervisors[1]: children[1].args[1].args: command must be"
}

every_checked_behaviour_has_its_args_examined() {
  project
  write app/behaviors/gauge.lua <<<'local dozor = require "dozor"
    local function check_args(options) dozor.check.positive("limit", dozor.check.options("options", options, { "limit" }).limit) end
    return { init = dozor.behaviors.checked(check_args, function() error "init has run" end) }'
  local name
  for name in cache dns_discovery gauge http_server pool postgres tcp_server; do
    config "supervisors = { one { behavior = '$name', args = { { colour = 1 } } } }"
    run 1 "$dozor" check app/cluster.lua
    expect err "children[1].args: options: unknown key 'colour'"

    # The variables may be set on the node's machine.
    config "supervisors = { one { behavior = '$name', args = { {} } } }"
    run 0 "$dozor" check app/cluster.lua
    config "supervisors = { { child_template = { behavior = '$name', args = {} } } }"
    accepted
  done

  config "supervisors = { one { behavior = 'pool', args = { { behavior = 'gauge', args = { { limit = -1 } } } } } }"
  run 1 "$dozor" check app/cluster.lua
  expect err "children[1].args[1].args: limit must be"

  config "supervisors = { one { behavior = 'http_server', args = { { behavior = 'meter', tls = { certfile = 'a' } } } } }"
  run 1 "$dozor" check app/cluster.lua
  expect err "args: tls: unknown key 'certfile'"
  config "supervisors = { one { behavior = 'http_server', args = { { port = 1, behavior = 'meter', tls = { cert = '/no/a', key = '/no/b' } } } } }"
  accepted

  # A copy of a behaviour that has its own init takes other arguments.
  write app/behaviors/web.lua <<<'local M = {}
    for key, value in pairs(require("dozor").behaviors.get "http_server") do M[key] = value end
    function M.init() return {} end
    return M'
  config "supervisors = { one { behavior = 'web', args = { { colour = 1 } } } }"
  accepted
}

an_entity_needs_a_shared_supervisor() {
  project
  write app/behaviors/lot.lua <<<'return require("dozor").entity { bids = 0 }'
  config "supervisors = { { name = 'lots', child_template = { behavior = 'lot' } } }"
  run 1 "$dozor" check app/cluster.lua
  expect err "supervisors[1]: child_template.behavior: 'lot' is an entity or a workflow"

  config "shared_supervisors = { { name = 'lots', child_template = { behavior = 'lot' } } }"
  accepted
}

a_member_of_a_pool_cannot_be_durable() {
  project
  write app/behaviors/saver.lua <<<'return { durable = true, init = function() return {} end }'
  config "supervisors = { one { behavior = 'pool', args = { { size = 1, behavior = 'saver' } } } }"
  run 1 "$dozor" check app/cluster.lua
  expect err "'saver' is durable, but a pool's member"
}

a_secret_may_come_from_the_environment() {
  project
  write app/cluster.lua <<<'return { nodes = { { id = "a@10.0.0.1:4369" } } }'
  DOZOR_SECRET_FILE="" accepted "nodes[1] needs a secret"
  DOZOR_SECRET_FILE=/run/secrets/dozor accepted
}

a_module_may_forbid_new_globals() {
  project
  write app/behaviors/strict.lua <<<'setmetatable(_G, { __newindex = function(_, name) error("undeclared " .. name) end })
    return { init = function() return {} end }'
  config "supervisors = { one { behavior = 'strict' } }" "supervisors = { one { behavior = 'meter' } }"
  sed -i '0,/name = "one"/s//name = "one" .. child.behavior/' app/cluster.lua
  accepted
}

run_tests \
  a_module_may_forbid_new_globals \
  an_unknown_option_of_a_program_is_reported \
  every_built_in_behaviour_refuses_a_misspelt_option \
  a_spec_without_a_config_may_mean_another_behaviour_of_that_name \
  the_args_of_members_and_handlers_are_examined \
  every_checked_behaviour_has_its_args_examined \
  an_entity_needs_a_shared_supervisor \
  a_member_of_a_pool_cannot_be_durable \
  a_secret_may_come_from_the_environment \
  an_idle_timeout_for_subtrees_gets_a_warning \
  a_shutdown_timeout_that_the_host_cuts_short_gets_a_warning \
  a_similar_spelling_only_words_a_hint \
  the_text_of_a_file_or_of_its_error_decides_nothing \
  a_file_finds_the_behaviours_in_the_directories_of_its_node \
  a_selector_that_raises_fails_a_simulation \
  the_behaviour_of_a_server_is_resolved \
  a_refused_store_is_shown_with_its_source \
  a_variable_that_a_node_refuses_fails_the_check \
  a_misplaced_key_or_suffix_gets_the_right_form \
  an_entry_has_no_named_keys \
  two_supervisors_cannot_have_one_name \
  a_selector_file_places_the_children_of_every_kind_of_supervisor \
  a_function_in_a_config_is_refused \
  misspelt_names_are_refused_with_a_suggestion \
  named_specs_are_evaluated_and_validated \
  weights_and_capacities_are_checked \
  a_bad_selector_file_is_refused \
  a_script_can_register_a_name_only_after_the_local_children_have_started \
  a_node_that_the_config_does_not_list_may_join_later \
  a_spec_may_need_its_node_a_host_or_the_environment \
  a_spec_may_rely_on_what_has_run_before_it \
  nodes_may_have_different_modules_with_the_same_name \
  another_node_may_get_an_attribute_from_its_options \
  the_check_ends_with_the_command \
  a_spec_file_that_may_be_shared_gets_the_real_error \
  one_node_does_not_need_the_files_of_the_others \
  the_check_leaves_no_output_of_the_files \
  common_mistakes_in_a_behaviour_are_named
