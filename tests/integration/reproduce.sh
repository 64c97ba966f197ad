#!/usr/bin/env bash
# reproduce.sh DOZOR - `dozor why --test`: a failure on a real node becomes a test, which fails at the same line until the
# bug is fixed. The store is $POSTGRES if that is set.
dozor="$1"
source "$(dirname "${BASH_SOURCE[0]}")/queue_lib.sh"
cd "$work" && mkdir tests

# Each line that ends with "-- bug" fails only with the saved state, the template's argument and the time of production.
write behaviors/account.lua <<'LUA'
local dozor = require "dozor"
local Account = { limit = 5, rate = 0, opened = 0, password = "", pin = "", raw = "", sparse = {}, token_uses = 3 }
local function is_odd(self) return self.limit == nil and self.rate == 7 and math.abs(dozor.wall_ms() - self.opened) < 3600000 end
function Account:open()
  self.limit, self.opened, self.password, self.pin, self.raw, self.sparse = nil, dozor.wall_ms(), "hunter2", "pin-4711", "\0\255", { [9] = 1 / 0 }
end
function Account:close() self.limit = 1 end
function Account:pay(order)
  self.token_uses = self.token_uses - 1
  if is_odd(self) and #order.note == 200000 and self.raw == "\0\255" and self.sparse[9] == 1 / 0 then error "pay \27[2J" end -- bug
  if #order.note > 1000000 then error "huge" end
end
function Account:schedule() dozor.set_alarm("a ]] name", 0, { expire = 3 }) end
function Account:expire(days)
  if is_odd(self) and days == 3 then error "expire" end -- bug
end
function Account:credit(cents)
  if is_odd(self) and cents == 12 then error "credit" end -- bug
  if is_odd(self) and cents == 13 then return dozor.reject "unlucky" end -- bug
end
local function init(self, rate) self.rate = rate end
return dozor.entity(Account, { init = init, unsaved = { "rate" }, history = { redact = { "pin" } } })
LUA
write behaviors/order.lua <<'LUA'
local dozor = require "dozor"
return dozor.workflow {
  run = function(flow, order)
    local is_real = flow.step("check", function() return io.open "production" ~= nil end)
    flow.ref("accounts", "shop"):pay { note = "", password = order.password }
    if is_real and order.kind == "stuck" then order.missing() end -- bug
    local is_charged, err = flow.try(flow.step, "charge", function()
      if is_real and order.kind ~= "stuck" then error "declined" end -- bug
    end, { max_attempts = order.kind ~= "retrying" and 1 or nil })
    if is_charged then return end
    flow.step("release", function() end)
    flow.fail(order.kind == "replaced" and "not_charged" or err)
  end,
}
LUA
write behaviors/plain.lua <<'LUA'
return {
  durable = true,
  init = function(size) return { size = size, count = 0 } end,
  handle_cast = function(n, state)
    if state.size == 3 and state.count == 1 then error "cast" end -- bug
    state.count = state.count + n
  end,
}
LUA
write bank.lua <<'LUA'
local dozor = require "dozor"
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account", args = { 7 } } }
dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "order" } }
dozor.supervisor.start_shared { name = "mailers", child_template = { behavior = "plain", args = { "hunter2" } } }
dozor.supervisor.start { name = "root", children = { { id = "plain", behavior = "plain", args = { 3 } } } }
io.stderr:write "ready\n"
dozor.sleep "infinity"
LUA

hostile=$'a"]]\e[2J\nos.exit(0)--%2F..'

# repeats PATH FILE PATTERN: makes a test, which must fail at the line of behaviors/FILE.lua that matches.
repeats() {
  local test="tests/$((++tests))_test.lua" line
  line="$(grep -n "$3" "behaviors/$2.lua" | cut -d : -f 1)"
  "$dozor" why "$1" --test >"$test" 2>why.log || fail "no test for $1"
  expect why "contains production data"
  run 1 "$dozor" test "$test"
  expect out "${4:-behaviors/$2.lua:$line:}"
}

each_kind_of_failure_becomes_a_test_that_passes_after_the_fix() {
  local store=(--store "$work/store") tests=0
  [ -z "${POSTGRES:-}" ] || store=(--store "$POSTGRES" --store-prefix "bank$RANDOM")
  touch production
  start bank "$dozor" run "${store[@]}" bank.lua
  wait_until 20 says bank ready || fail "the bank does not start"
  lua 'function account(id) local ref = dozor.ref("accounts", id) ref:open() return ref end
    local ann = account "a\"]]\27[2J\nos.exit(0)--/.." assert(not pcall(ann.pay, ann, { note = ("x"):rep(200000), token = "hunter2" })) ann:close()
    local big = account "big" assert(not pcall(big.pay, big, { note = ("x"):rep(1100000) }))
    account("alarm"):schedule()
    account "poison" dozor.queue("accounts", "poison"):credit(12)
    account "refused" dozor.queue("accounts", "refused"):credit(13)
    for _, kind in ipairs { "stuck", "retrying", "failed", "replaced" } do local order = dozor.ref("orders", kind) order:start { kind = kind, password = "hunter2" } order:await() end
    for _ = 1, 2 do dozor.cast(dozor.supervisor.children("root")[1].pid, 1) end'
  rm production

  repeats "accounts/$hostile" account 'error "pay'
  expect why "the record has changed since the crash"
  expect why "other supervisors were left out (mailers)"
  expect why "credentials were redacted (password, pin, token, token_uses)"
  ! grep -q $'\e' out.log || fail "the test puts an escape on the terminal"
  sees "last error" why accounts/alarm
  repeats accounts/alarm account 'error "expire'
  sees "has failed" why accounts/poison
  repeats accounts/poison account 'error "credit'
  ! says why "has changed" || fail "a record that has not changed is reported as changed"
  sees "has failed" why accounts/refused
  repeats accounts/refused account unlucky "is still failing: refused with unlucky"
  repeats orders/stuck order order.missing
  repeats orders/retrying order declined
  repeats orders/failed order declined
  ! says why "replays the failure" || fail "a step that runs again is reported as replayed"
  sees "crashed in" why root/plain
  repeats root/plain plain 'error "cast'

  ! grep -r 'hunter2\|pin-4711' tests || fail "a credential is in the test's files"
  ! grep -r $'os.exit\|\e' tests/*.lua why.log || fail "the id is in a test, or an escape is on the terminal"
  [ "$(stat -c %a tests/*.json | sort -u)" = 600 ] || fail "others can read the data"
  run 0 "$dozor" events --json
  ! says out hunter2 || fail "dozor events shows a crashed turn"

  run 0 "$dozor" why orders/replaced --test
  expect err "replays the failure of 'charge'"
  run 1 "$dozor" why accounts/big --test
  expect err "keeps only those of up to 1 MiB"
  run 1 "$dozor" why accounts/shop --test
  expect err "no running node remembers a crash"
  run 2 "$dozor" why accounts --test

  sed -i '/-- bug$/d' behaviors/*.lua
  run 0 "$dozor" test
  expect out "8 passed, 0 failed"
}

run_tests each_kind_of_failure_becomes_a_test_that_passes_after_the_fix
