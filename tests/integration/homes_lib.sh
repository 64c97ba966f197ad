# homes_lib.sh - what homes.sh and one_file.sh share: a cluster of the nodes a, b and c, each with a copy of one project.
# shellcheck disable=SC2154 # the test sets $dozor
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$work" || exit 1
export XDG_RUNTIME_DIR="$work" DOZOR_WORKERS=2 DOZOR_SPIN_US=0 DOZOR_SECRET_FILE="$work/secret"
(umask 077 && printf '%032d' 7 >secret)

write project/behaviors/sum.lua <<'LUA'
return {
  durable = { "n" },
  init = function() return { n = 0 } end,
  handle_call = function(add, state)
    state.n = state.n + add
    return ("%d on %s"):format(state.n, require("dozor").node():match "^[^@]*")
  end,
}
LUA
write project/behaviors/last.lua <<'LUA'
return function(nodes)
  table.sort(nodes, function(p, q) return p.id > q.id end)
  return nodes[1].id
end
LUA

declare -A pids

# new_cluster CHILDREN: writes the config of the nodes a, b and c. The root `top` runs on a, and b and c have the role "back".
new_cluster() {
  port=$(free_port 3)
  rm -rf a b c ./*.log
  write project/cluster.lua <<LUA
local function node(name, i)
  return { id = name .. "@127.0.0.1:" .. $port + i, attributes = { name = name, role = i > 0 and "back" or "front" } }
end
local function sum(id, selector) return { id = id, behavior = "sum", node_selector = selector } end
return { nodes = { node("a", 0), node("b", 1), node("c", 2) }, supervisors = { { name = "top", children = { $1 } } } }
LUA
  for folder in a b c; do cp -r project "$folder"; done
}

# launch NODE FOLDER [OPTION...]
launch() {
  start "$1" env -C "$2" "$dozor" up --node "$1" "${@:3}" cluster.lua
  pids[$1]=$started
}
launch_apart() { for node in c b a; do launch "$node" "$node"; done; }
crash() { { kill -9 "${pids[$1]}" && wait "${pids[$1]}"; } 2>/dev/null; }
stop_all() { kill "${pids[@]}" && wait "${pids[@]}"; }
keep() { run 0 "$dozor" state keep --store "$1/dozor-state/cluster.db"; }
answers() { [[ "$("$dozor" call "$1" 0 2>/dev/null)" == *"$2"* ]]; }
await_answer() { wait_until answers "$1" "$2" || fail "$1 does not answer $2"; }
prints() { [[ "$("$dozor" "${@:2}" 2>/dev/null)" == *"$1"* ]]; }
await_pending() { wait_until prints pending tree top || fail "the child is not pending"; }
add() {
  await_answer "$1" "0 on $3"
  run 0 "$dozor" call "$1" "$2"
  expect out "$2 on $3"
}

# new_server: writes the config of one node. Variables select its shared supervisor, its script and another listed node.
new_server() {
  port=$(free_port 2)
  rm -rf a && cp -r project a
  write a/cluster.lua <<LUA
local config = { nodes = { { id = "a@127.0.0.1:$port", script = os.getenv "SCRIPT" } } }
if os.getenv "LISTED" then config.nodes[2] = { id = "b@192.0.2.1:4369" } end
local discovery = { id = "dns", behavior = "dns_discovery", args = { { name = "127.0.0.1" } } }
if os.getenv "DISCOVERY" then config.nodes[1].supervisors = { { children = { discovery } } } end
if not os.getenv "SCRIPT" then config.shared_supervisors = { { name = "bank", child_template = { behavior = "sum" } } } end
return config
LUA
}
refuses() {
  run 1 env -C a "$dozor" up "${@:2}" cluster.lua
  expect err "$1"
  expect err "postgresql://"
  [ ! -e a/dozor-state/cluster.db ] || fail "the refused node has created its store"
}
serves() {
  launch a a "${@:2}"
  await_answer bank/x "$1 on a"
  run 0 "$dozor" call bank/x 1
  kill "${pids[a]}" && wait "${pids[a]}"
}
