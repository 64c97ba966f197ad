# store_lib.sh - what store.sh and state_postgres.sh share: scripts that use the store's operations directly.
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work/run"
mkdir -m 700 "$XDG_RUNTIME_DIR"

# count.lua TIMES [KEY...]: increments each record so often, and prints "KEY COUNT" after each save.
write count.lua <<'LUA'
local dozor = require "dozor"
local store = require "dozor.store.client"
local keys = { unpack(arg, 2) }
local left = math.max(#keys, 1)
for i = 1, left do
  dozor.spawn(function()
    local key, record = keys[i] or "count", nil
    repeat record = store.call("claim", key, 1, store.call("look_up", key).token) until record
    local token, first = record.token, record.version + 1
    for n = first, first + tonumber(arg[1]) - 1 do
      if not store.run { "save", key = key, lease = 1, token = token, version = n, value = "value" } then return end
      print(key .. " " .. n)
      dozor.sleep(2)
    end
    left = left - 1
    if left == 0 then dozor.shutdown() end
  end, {}, { link = true })
end
dozor.receive()
LUA

# lease.lua ID: enters the lease, and prints the outcome of each renewal with the ids of all leases.
write lease.lua <<'LUA'
local dozor = require "dozor"
local store = require "dozor.store.client"
local id = tonumber(arg[1])
while not store.lease("enter", id, "holder", false) do dozor.sleep(20) end
while true do
  local began = dozor.now()
  local result, cause = store.lease("renew", id, "holder", {})
  local ids = {}
  for i, lease in ipairs(result and result.leases or {}) do ids[i] = lease.id end
  print(result and ("renewed=%s leases=%s."):format(result.renewed, table.concat(ids, ",")) or "failed: " .. cause)
  assert(dozor.now() - began < 3500, "the attempt took too long")
  dozor.sleep(20)
end
LUA

# sqlite/engine.lua FILE SQL: runs the statements, and prints their rows.
write sqlite/engine.lua <<'LUA'
local ffi = require "ffi"
local db = require("dozor.store.sqlite.engine").open { path = arg[1] }
ffi.cdef "int sqlite3_exec(void *, const char *, void *, void *, char **); const char *sqlite3_errmsg(void *);"
local lib = ffi.load "libsqlite3.so.0"
local print_row = ffi.cast("int (*)(void *, int, char **)", function(_, count, values)
  local row = {}
  for i = 1, count do row[i] = values[i - 1] ~= nil and ffi.string(values[i - 1]) or "" end
  io.stdout:write(table.concat(row, "|"), "\n")
  return 0
end)
if lib.sqlite3_exec(db.db, arg[2], print_row, nil, nil) ~= 0 then error(ffi.string(lib.sqlite3_errmsg(db.db))) end
db:close()
LUA
ask_sqlite() { "$dozor" run --log-level error "$work/sqlite/engine.lua" "$@"; }

count_of() { grep -c "^${2:-count} " "$work/$1.log"; }
has_counted() { [ "$(count_of "$1" "${3:-count}")" -ge "$2" ]; }
goes_on() { wait_until 20 has_counted "$1" $(($(count_of "$1" "${2:-count}") + 5)) "${2:-count}"; }
last_says() { tail -n 1 "$work/$1.log" | grep -qF -- "$2"; }
agents_of() { pgrep -P "$1"; }
# The agent with a lease operation to serve is the one that was started last.
lease_agent_of() { pgrep -n -P "$1"; }
has_ended() { [[ "$(ps -o stat= -p "$1")" != [^Z]* ]]; }

# orders.lua: saves the children that the_view_shows_saved_state expects.
write orders.lua <<'LUA'
local dozor = require "dozor"
local order = { version = 3, durable = { "cents", "note" }, init = function() return { unsaved = 1 } end }
function order.handle_call(fields, state)
  state.cents = fields.cents
  state.note = fields.note
  return true
end
dozor.behaviors.register("order", order)
for _, name in ipairs { "orders", "eu/orders" } do dozor.supervisor.start_shared { name = name, child_template = { behavior = "order" } } end
dozor.call(dozor.address("orders", "17"), { cents = 1250, note = { "Zoë", true } })
dozor.call(dozor.address("orders", "a/b%"), { note = "\0\255" })
for _, id in ipairs { "x\255", "x\254" } do dozor.call(dozor.address("orders", id), { cents = 1 }) end
dozor.call(dozor.address("orders", "only_read"), {}, { id = "1" })
dozor.call(dozor.address("eu/orders", "17"), { cents = 5 })
dozor.shutdown()
LUA

# The same for both databases, after orders.lua: the_view_shows_saved_state VIEW. `ask SQL` must print the rows of a statement.
the_view_shows_saved_state() {
  local view="$1" rows statement
  rows="$(ask "SELECT supervisor, id, behavior, version, state FROM $view WHERE updated_at IS NOT NULL" | tr -d ' ' | LC_ALL=C sort |
    sed 's/{\("note".*\),\("cents":1250\)}/{\2,\1}/')"
  diff - <(echo "$rows") <<'END' || fail "the view has other rows"
eu%2Forders|17|order|3|{"cents":5}
orders|17|order|3|{"cents":1250,"note":["Zoë",true]}
orders|a/b%|order|3|{"note":{"$bytes":"00ff"}}
orders|x%FE|order|3|{"cents":1}
orders|x%FF|order|3|{"cents":1}
END
  for statement in "UPDATE $view SET state = '1'" "DELETE FROM $view" "INSERT INTO $view (id) VALUES ('new')"; do
    [[ "$(ask "$statement" 2>&1)" = *cannot*view* ]] || fail "the view accepts: $statement"
  done
}

# The same for every shared store: leases_end_with_their_hosts STORE...
leases_end_with_their_hosts() {
  start watcher "$dozor" run --store "$@" "$work/lease.lua" 1
  local watcher="$started" host agent
  wait_until 10 last_says watcher "renewed=true leases=1." || fail "the first host has no lease"

  start killed "$dozor" run --store "$@" "$work/lease.lua" 2
  host="$started"
  wait_until 10 last_says killed "leases=1,2." || fail "the second host has no lease"
  agent="$(lease_agent_of "$host")"
  children+=("$agent")
  kill -STOP "$agent"
  wait_until 10 says killed "failed: the store has not responded for 2 s" || fail "a hung attempt does not end"
  wait_until 10 last_says killed "renewed=true" || fail "the hung agent is not replaced"
  wait_until 10 has_ended "$agent" || fail "the hung agent is not killed"
  kill -9 "$host"
  wait_until 10 last_says watcher "leases=1." || fail "the new agent does not end the lease of its dead host"

  start frozen "$dozor" run --store "$@" "$work/lease.lua" 3
  host="$started"
  wait_until 10 last_says frozen "leases=1,3." || fail "the third host has no lease"
  kill -STOP "$host"
  kill -9 $(agents_of "$host") "$host"
  local seen
  seen="$(wc -l <"$work/watcher.log")"
  renewals() { [ "$(wc -l <"$work/watcher.log")" -ge $((seen + 5)) ]; }
  wait_until 10 renewals && last_says watcher "leases=1,3." || fail "a lease ended without proof of death"
  kill -0 "$watcher" || fail "the first host has ended"
}
