--- tree.lua - tests in Chromium that the dashboard's tree shows what is wrong and why, also on a phone.
--- Run: dozor run --store memory tests/browser/tree.lua [FOLDER]. It saves screenshots in the folder, if one is given.
--- The exit code is 77 if no browser is installed.

local here = require("dozor").uv.fs_realpath(arg[0]:match "^(.*)/[^/]*$" or ".")
package.path = here .. "/?.lua;" .. package.path

local dozor = require "dozor"
local browser = require "browser"
local wait = require "support.wait"
local S = dozor.supervisor

local missing = browser.missing()
if missing then
  print("skipped: there is no " .. missing)
  os.exit(77)
end

local folder = ...

dozor.behaviors.register("machine", {
  init = function() return {} end,
  handle_call = function(order)
    if order == "hang" then dozor.sleep "infinity" end
    if order ~= "work" then error(order) end
    return "done"
  end,
})
local function machine(id) return { id = id, behavior = "machine", backoff = { first_ms = 1, max_ms = 1 } } end

local function crash(sup, id, reason)
  local before = S.child(sup, id)
  assert(not pcall(dozor.call, before.pid, reason))
  wait.wait_until(function() return S.child(sup, id).restart_count > before.restart_count end,
    { what = "the child restarts", limit_ms = 60000, pause_ms = 1 })
end

--- Repeats an action until the test ends, because a problem goes away soon after its cause.
local function keep_doing(action)
  dozor.spawn(function()
    while true do
      dozor.sleep(1000)
      action()
    end
  end, {}, { link = true })
end

local meters = {}
for i = 1, 30 do meters[i] = machine("meter-" .. i) end
S.start { name = "meters", children = meters }
S.start { name = "plant", children = {
  machine "gate",
  { id = "setup", behavior = "machine", restart = "transient" },
  { id = "line", supervisor = { restart_intensity = { max_restarts = 1000 }, children = { machine "press", machine "oven" } } },
} }
S.start { name = "jobs", child_template = { behavior = "machine", restart = "temporary" } }
S.start { name = "dock", children = { { id = "crane", behavior = "machine", max_work_ms = 500 } } }
local line = S.child("plant", "line").pid
dozor.stop(S.child("plant", "setup").pid, "normal")

dozor.behaviors.register("order", dozor.workflow { run = function(flow, order)
  flow.step("charge", function() if order.hangs then dozor.sleep "infinity" end end)
end })
S.start_shared { name = "orders", child_template = { behavior = "order", max_work_ms = 500 } }
dozor.ref("orders", "o1"):start {}
dozor.ref("orders", "o1"):result()

local server = dozor.spawn("http_server", { { port = 0, behavior = "dashboard", args = { { key = "k" } } } })
local page = browser.open(("http://127.0.0.1:%d/?key=k"):format(dozor.behaviors.get("http_server").port(server)), [[
  window.errors = []
  addEventListener('error', event => errors.push(event.message))
  window.all = selector => [...document.querySelectorAll(selector)]
  window.row = id => all('.child').find(one => one.querySelector('b')?.innerText === id)
  window.sup = id => all('.sup').find(one => one.querySelector('b').innerText === id)
  window.remarks = id => sup(id)?.querySelector('.remarks').innerText ?? ''
  window.isWarm = colour => (([red, green, blue]) => red > blue + 15 && green > blue)(colour.match(/[\d.]+/g).map(Number))
]])

local began = dozor.now()
local function step(text) print(("%5.1f s  %s"):format((dozor.now() - began) / 1000, text)) end

local function save_pictures(name)
  for _, width in ipairs(folder and { 390, 1280 } or {}) do
    page:resize(width, 900)
    page:resize(width, math.min(2400, page:run "return document.documentElement.scrollHeight"))
    page:save_picture(("%s/%s-%d.png"):format(folder, name, width))
  end
end

--- Asserts that no element is selected by a JavaScript predicate.
local function assert_none(selector, predicate, what)
  local found = page:run(("return all(arguments[0]).filter(%s).map(one => one.outerHTML.slice(0, 200)).join('\\n')"):format(predicate), selector)
  assert(found == "", what .. ":\n" .. found)
end

step "nothing is amber while all is well, whichever colour a node gets"
page:wait_until "all('.state-of-all.healthy')[0] && all('.how.ok')[0] && row('press')?.querySelector('.sign.ok')"
page:wait_until "sup('plant').innerText.includes('2 of 3 running')"
for _, is_dark in ipairs { true, false } do
  page:dark(is_dark)
  page:wait_until [[['c8', 'c7', 'c6', 'c5', 'c4', 'c3', 'c2', 'c1'].every(colour => {
    all('.node .mark')[0].className = `mark ${colour}`
    return !all('#app *').map(one => getComputedStyle(one)).some(style => isWarm(style.color) || isWarm(style.backgroundColor))
  })]]
end
save_pictures "healthy"

step "a child that has crashed once has no tick, and shows when and why, without credentials"
crash("plant", "gate", "cannot reach smtp://gate:HIDDEN@mail")
page:wait_until [[/running, restarted 1 time[^]*last crash \d\d:\d\d:\d\d.*cannot reach smtp:..gate:<redacted>/.test(row('gate').innerText)]]
assert(page:run "return !row('gate').querySelector('.sign.ok, .sign.warn')")
assert(page:run "return !document.body.innerHTML.includes('HIDDEN')")

step "so does a child in a long list, and its folded supervisor names it"
crash("meters", "meter-2", "no signal")
page:wait_until "/restarted 1 time[^]*last crash .*no signal/.test(row('meter-2')?.innerText) && remarks('meters') === '1 restart · 1 failed call or attempt' && !row('meter-1')"
page:run "sup('meters').querySelector('.fold').click()"
page:wait_until "/meter-2[^]*last crash .*no signal/.test(all('.long .child')[1]?.innerText) && row('meter-1').querySelector('.sign.ok')"

step "a supervisor shows its finished work"
local crane = S.child("dock", "crane").pid
for _ = 1, 3 do dozor.call(crane, "work") end
page:wait_until "sup('dock').querySelector('.figures').innerText.startsWith('3 messages and jobs') && remarks('dock') === ''"

step "shared supervisors are trees, directly below the problems, and only those of entities are in the table"
S.start_shared { name = "pumps", children = { machine "pump" } }
page:wait_until "sup('pumps')?.contains(row('pump')) && sup('orders') && all('.main > section')[1].contains(sup('pumps'))"
assert(page:run "return all('.work td:first-child b').map(name => name.innerText).join()" == "orders")

step "a shared tree that cannot run still has its row"
S.start_shared { name = "kiln", strategy = "one_for_all", node_selector = { where = { role = "none" } }, children = { machine "burner" } }
page:wait_until "/not running[^]*tree_down/.test(sup('kiln')?.innerText)"
S.stop "kiln"

step "a child's page has no empty panels, and begins with its last crash"
page:run "location.hash = 'entity=pumps/pump'"
page:wait_until "all('main h2').map(title => title.textContent).join() === 'Details'"
crash("pumps", "pump", "ran dry")
page:wait_until "all('main h2').map(title => title.textContent).join() === 'Last crash,Details' && all('.card')[0].innerText.includes('ran dry')"
page:run "location.hash = 'overview'"
page:wait_until "row('pump')?.innerText.includes('restarted 1 time') && !row('pump').querySelector('.sign.ok')"

step "a large supervisor has the rate of its subtrees, and shows those that are troubled or selected"
local rooms = {}
for i = 1, 30 do rooms[i] = { id = "room-" .. i, supervisor = { children = { machine "game" } } } end
S.start_shared { name = "rooms", children = rooms }
keep_doing(function() dozor.call(S.child(S.child("rooms", "room-1").pid, "game").pid, "work") end)
page:wait_until "parseFloat(sup('rooms')?.querySelector('.figures b').innerText) > 0 && !sup('room-1')"
crash(S.child("rooms", "room-7").pid, "game", "illegal move")
page:wait_until "sup('room-7')?.innerText.includes('illegal move')"
page:run "location.hash = 'why=rooms/room-9'"
page:wait_until "sup('room-9') && sup('rooms').querySelectorAll('.sup').length === 2"
page:run "location.hash = 'overview'"

step "a stalled child has no tick, and hung orders are a backlog"
page:wait_until "all('.work tbody td').at(-1).innerText === 'none'"
for _ = 1, 2 do dozor.spawn(function() dozor.call(crane, "hang", "infinity") end) end -- one call would be a long poll
dozor.ref("orders", "o2"):start { hangs = true }
page:wait_until "row('crane').innerText.includes('work_stalled') && row('crane').querySelector('.sign.warn')"
page:wait_until [[/oldest unfinished \d[^]*1 problem below/.test(remarks('dock'))]]
page:wait_until [[/stalled, oldest \d/.test(all('.work .pill.warn')[0]?.innerText)]]

step "failing jobs are a problem of their supervisor, although they are gone"
local function fail_job() assert(not pcall(dozor.call, S.start_child("jobs", {}), "out of paper")) end
for _ = 1, 10 do fail_job() end
keep_doing(fail_job)
page:wait_until "/[1-9]\\d* failed[^]*work_failing[^]*last crash .* in .*: .*out of paper/.test(remarks('jobs'))"

step "the panel of a child shows the crash of a process that works for it"
-- Crash reports are limited for each behaviour and second, and the jobs above may have used up those of "machine".
dozor.behaviors.register("rope", { init = function() return {} end, handle_call = function(order) error(order) end })
local function crash_a_helper()
  dozor.trap_exit(true)
  pcall(dozor.call, dozor.spawn("rope", {}, { link = true }), "the rope is torn")
  return {}
end
S.start_child("dock", { id = "winch", behavior = { init = crash_a_helper, handle_info = function() end } })
page:run "location.hash = 'why=dock/winch'"
page:wait_until "/a process of dock.winch crashed in handle_call[^]*the rope is torn/.test(all('.panel')[0]?.innerText)"
page:run "location.hash = 'overview'"

step "a nested supervisor that has given up keeps a row, although it is no child any more"
local lift = S.start_child("dock", { id = "lift", restart = "temporary",
  supervisor = { restart_intensity = { max_restarts = 0 }, children = { machine "motor" } } })
assert(not pcall(dozor.call, S.child(lift, "motor").pid, "overheated"))
page:wait_until "/gave up.*overheated/.test(row('lift')?.innerText) && sup('dock').contains(row('lift')) && row('lift').querySelector('.sign.warn')"

step "a flapping child shows its problem, and so does each supervisor above it"
for _ = 1, 24 do crash(line, "press", "the die is jammed") end
page:wait_until "/restarted 24 times[^]*last crash .*the die is jammed/.test(row('press').innerText) && !row('press').querySelector('.sign.ok')"
keep_doing(function() crash(line, "press", "the die is jammed") end)
page:wait_until "row('press').innerText.includes('child_flapping')"
page:wait_until "row('press').querySelector('.sign.warn') && row('oven').querySelector('.sign.ok')"
page:wait_until "/problems? below/.test(remarks('plant')) && /problems? below/.test(remarks('line')) && !/below/.test(remarks('meters'))"
page:run "sup('line').querySelector('.fold').click()"
page:wait_until "!row('oven') && row('press').innerText.includes('child_flapping')"
save_pictures "trouble"
page:run "row('press').querySelector('a').click()"
page:wait_until "all('.panel .facts')[0]?.innerText.includes('child_flapping') && !all('.panel .facts .sign.ok')[0]"
assert(page:run "return /^Last crash[^]*the die is jammed/.test(all('.panel > header + *')[0].innerText)")

step "on a phone, nothing scrolls sideways, the tabs fit one line, and text and targets are large enough"
page:resize(390, 844)
for _, view in ipairs { { "supervisor=orders", ".entities" }, { "entity=orders/o1", ".timeline" }, { "service", ".metrics" },
  { "processes", ".ranking" }, { "events", ".events.all" }, { "overview", ".work" }, { "why=plant/line/press", ".panel .past" } } do
  page:run("location.hash = arguments[0]", view[1])
  page:wait_until(("all('%s')[0]"):format(view[2]))
  assert_none("html, nav, .scrolls, .sups, .long, .card, .panel", "one => one.scrollWidth > one.clientWidth", "too wide")
  assert_none("nav a", "one => one.offsetTop !== all('nav a')[0].offsetTop", "on a second line")
  assert_none("#app *", "one => parseFloat(getComputedStyle(one).fontSize) < 11.5", "small text")
  assert_none("button, input, nav a, .tab, .close, .sups a, .findings a, .events a, td > a", "one => Math.min(one.offsetWidth, one.offsetHeight) < 44", "small targets")
  if folder then page:save_picture(("%s/phone-%s.png"):format(folder, view[1]:match "%a+")) end
end

assert(page:run "return errors.join()" == "", "the script has no errors")
page:close()
step "done"
os.exit(0)
