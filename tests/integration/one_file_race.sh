#!/usr/bin/env bash
# one_file_race.sh DOZOR RUNS - five nodes, each in a folder of its own, race to create the cluster's SQLite file, while some are
# killed and started again. Exactly one folder must get the file. FIRST_SEED (default 1) chooses the first run's layout and kills.
dozor="$(realpath "$1")"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work" DOZOR_WORKERS=1 DOZOR_SPIN_US=0
shopt -s nullglob

NODES=(0 1 2 3 4)

# listed: the config lists all nodes. seeds: each node lists itself, and has the others as seeds. star: the only seed is n0, which
# saves nothing, so the others know nothing of each other until they meet.
LAYOUTS=(listed seeds star)

write project/behaviors/sum.lua <<<'return { durable = true, init = function() return {} end, handle_call = function() return true end }'
write project/cluster.lua <<'LUA'
local layout, own = os.getenv "LAYOUT", tonumber(os.getenv "NUMBER")
local nodes, seeds = {}, {}
for i = 0, 4 do
  local node = { id = ("n%d@127.0.0.1:%d"):format(i, os.getenv "PORT" + i) }
  local child = { id = "x", behavior = "sum", node_selector = { node = "n" .. i }, start_timeout_ms = 3600000 }
  if layout ~= "star" or i > 0 then node.supervisors = { { name = "top" .. i, children = { child } } } end
  if layout == "listed" or i == own then table.insert(nodes, node) end
  if i ~= own and (layout ~= "star" or i == 0) then table.insert(seeds, node.id) end
end
return { nodes = nodes, cluster = { seeds = seeds[1] and seeds or nil, reconnect_base_delay_ms = 20, reconnect_max_delay_ms = 200 } }
LUA

mkfifo "$work/silence" && exec {silence}<>"$work/silence" # a pause that starts no `sleep`

launch() {
  env -C "$work/run/$1" "NUMBER=$1" "$dozor" up --node "n$1" cluster.lua >>"$work/n$1.log" 2>&1 &
  pids[$1]=$!
  children=("${pids[@]}")
}

# Prints the folders that have the file, or may create it.
holders() { for file in "$work"/run/*/dozor-state/cluster.db{.her[e],.loc[k]}; do dirname "$file"; done | sort -u; }

has_begun() {
  local notes=("$work"/run/*/dozor-state/cluster.db.*)
  [ ${#notes[@]} -gt 0 ]
}

# No node creates a file once every folder knows where the file is.
is_decided() {
  local node files=("$work"/run/*/dozor-state/cluster.d[b])
  for node in "${NODES[@]}"; do
    ! gone "${pids[node]}" || fail "seed $seed: n$node has exited"
    [ -e "$work/run/$node/dozor-state/cluster.db.here" ] || [ -e "$work/run/$node/dozor-state/cluster.db.elsewhere" ] || return 1
  done
  [ ${#files[@]} -gt 0 ]
}

# Most kills aim at the moment when the first note has appeared: a node has then asked the others, and not yet told them the outcome.
kill_some() {
  local victims=() node limit=$((SECONDS + 30 * time_scale))
  if ((RANDOM % 4 > 0)); then until has_begun || ((SECONDS > limit)); do read -r -t 0.002 -u "$silence"; done; fi
  for node in "${NODES[@]}"; do ((RANDOM % 2)) || victims+=("$node"); done
  ((RANDOM % 2)) || sleep "0.0$((RANDOM % 10))"

  for node in "${victims[@]}"; do kill -9 "${pids[node]}"; done
  for node in "${victims[@]}"; do wait "${pids[node]}"; done
  for node in "${victims[@]}"; do
    sleep "0.$((RANDOM % 3))" # the others go on without this node
    launch "$node"
  done
} 2>/dev/null

race() {
  local node pids=() first
  RANDOM=$seed first=$((RANDOM % 5))
  export LAYOUT="${LAYOUTS[seed % 3]}" PORT
  PORT=$(free_port 5)
  rm -rf "$work"/run "$work"/*.log && mkdir "$work/run"
  for node in "${NODES[@]}"; do cp -r "$work/project" "$work/run/$node"; done

  for node in "${NODES[@]}"; do launch $(((first + node) % 5)); done
  kill_some
  kill_some

  wait_until 60 is_decided || fail "seed $seed ($LAYOUT): the nodes do not agree on a file"
  [ "$(holders | wc -l)" = 1 ] || fail "seed $seed ($LAYOUT): several folders have a file: $(holders)"
  echo "seed $seed ($LAYOUT): the file is on n$(basename "$(dirname "$(holders)")")"
}

for ((seed = ${FIRST_SEED:-1}; seed < ${FIRST_SEED:-1} + $2; seed++)); do
  (trap end_children EXIT; race) || exit 1
done
