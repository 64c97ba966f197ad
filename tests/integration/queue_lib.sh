# queue_lib.sh - what operate_queue.sh and queue_postgres.sh share: a durable receiver, and checks of commands.
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export XDG_RUNTIME_DIR="$work"

# A message { bad = NAME } fails while the file broken-NAME exists.
write behaviors/box.lua <<LUA
local dozor = require "dozor"
local M = { durable = { "got", "status", "cents", "zip" }, indexes = { { "status", "cents" } } }
function M.init() return { got = {} } end
function M.handle_cast(msg, box)
  if msg.bad and dozor.uv.fs_stat("$work/broken-" .. msg.bad) then error("card \27[2Jrefused %s\255\nagain", 0) end
  table.insert(box.got, msg.n or msg)
end
function M.handle_info() end
function M.handle_call(msg, box)
  if msg == "got" then return box.got end
  for _, item in ipairs(msg.send or {}) do dozor.enqueue(dozor.address("boxes", msg.to), item) end
  if msg.alarm_ms then dozor.set_alarm("expire", msg.alarm_ms) end
  for field, value in pairs(msg.set or {}) do box[field] = value end
  return true
end
return M
LUA
write boxes.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "boxes", child_template = { behavior = "box" } }
io.stderr:write "ready\n"
dozor.sleep "infinity"
LUA

tells() { # tells TEXT COMMAND...
  "$dozor" "${@:2}" >"$work/out.log" 2>&1
  says out "$1"
}
sees() { wait_until 20 tells "$@" || fail "dozor ${*:2} does not print: $1"; }
lua() { run 0 "$dozor" shell "${@:2}" <<<"$1"; }
prints() { [ "$(cat "$work/out.log")" = "$1" ] || fail "the output is not: $1"; }
has_got() { tells "$2" call "boxes/$1" got && [ "$(cat "$work/out.log")" = "$2" ]; }
gets() { wait_until 20 has_got "$@" || fail "$1 has not got $2"; }
first_id() { "$dozor" queue ls "$1" | awk 'NR == 2 { print $2 }'; }

# json_is EXPRESSION: the Lua expression is true of `j`, the last command's output.
json_is() {
  cp "$work/out.log" "$work/out.json"
  lua "local j = dozor.json.decode(io.open('$work/out.json'):read '*a') assert($1, dozor.json.encode(j))"
}

# Prints the statement of a query that the index of box.lua serves.
query_sql() { # query_sql ENGINE PREFIX
  "$dozor" run --store memory /dev/stdin <<LUA
local where = { { field = { "status" }, operator = "=", values = { "held" } } }
local query = { supervisor = "boxes", where = where, order_by = { "cents" }, limit = 10 }
local dialect = require("dozor.store.$1.sql").DIALECT
if "$1" == "sqlite" then dialect.build = select(2, require("dozor.store.sqlite.library").load()) end
print(require("dozor.store.common.query_sql").select(dialect, "$2", query))
LUA
}
