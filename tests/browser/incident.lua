--- incident.lua - tests in Chromium that the dashboard stays right while nodes die, data changes and children crash.
--- Run: dozor run --store memory tests/browser/incident.lua [FOLDER]. It saves screenshots in the folder, if one is given.
--- ONLY=TEXT selects cases. The cluster's store is $POSTGRES, if that is set. The exit code is 77 if no browser is installed.

local here = require("dozor").uv.fs_realpath(arg[0]:match "^(.*)/[^/]*$" or ".")
package.path = here .. "/?.lua;" .. package.path

local dozor = require "dozor"
local browser = require "browser"
local ports = require "support.ports"
local wait = require "support.wait"
local S, uv = dozor.supervisor, dozor.uv

local missing = browser.missing()
if missing then
  print("skipped: there is no " .. missing)
  os.exit(77)
end

local pictures = ...
local work = assert(uv.fs_mkdtemp((os.getenv "TMPDIR" or "/tmp") .. "/incident-XXXXXX"))

local Account = { balance = 0, owner = "" }
function Account:rename(owner) self.owner = owner end
function Account:deposit(cents) self.balance = self.balance + cents end
dozor.behaviors.register("account", dozor.entity(Account))
dozor.behaviors.register("order", dozor.workflow { signals = { paid = {} }, run = function(flow) flow.wait "paid" end })
local refusals = 0
dozor.behaviors.register("refund", dozor.workflow { run = function(flow)
  flow.step("pay", function()
    refusals = refusals + 1
    error "refused"
  end, { max_attempts = 1 })
end })
dozor.behaviors.register("machine", { init = function() return {} end, handle_call = function(text) error(text) end })
S.start_shared { name = "accounts", child_template = { behavior = "account" } }
S.start_shared { name = "orders", child_template = { behavior = "order" } }
S.start_shared { name = "refunds", child_template = { behavior = "refund" } }
S.start { name = "plant", restart_intensity = { max_restarts = 1000 }, children = {} }

local server = dozor.spawn("http_server", { { port = 0, behavior = "dashboard", args = { { key = "k", read_key = "r" } } } })
local url = ("http://127.0.0.1:%d/"):format(dozor.behaviors.get("http_server").port(server))
local page = browser.open("about:blank", "window.errors = []; addEventListener('error', event => errors.push(event.message))")

local function element(selector, text)
  local form = "[...document.querySelectorAll(%s)].find(one => one.innerText.replace(/\\s+/g, ' ').includes(%s))"
  return form:format(dozor.json.encode(selector), dozor.json.encode(text))
end

local function see(selector, text) page:wait_until(element(selector, text), 30000) end

local function click(selector, text)
  page:wait_until(("(one => one && !one.disabled && !one.focus() && !one.click())(%s)"):format(element(selector, text)))
end

local function go(hash) page:run("location.hash = arguments[0]", hash) end

local function search(text)
  page:run("const form = document.querySelector('.find'); form.text.value = arguments[0]; form.requestSubmit()", text)
end

local function reload()
  page:run "window.old = true; location.reload()"
  page:wait_until "!window.old && document.querySelector('main')"
end

local function await(what, condition) return wait.wait_until(condition, { what = what, limit_ms = 30000, pause_ms = 10 }) end

local function add_machine(id) S.start_child("plant", { id = id, behavior = "machine", backoff = { first_ms = 1, max_ms = 1 } }) end

--- Ends a machine with `ending(pid)`, and waits for its restart.
local function restart(id, ending)
  local before = S.child("plant", id)
  pcall(ending, before.pid)
  await("the child restarts", function() return S.child("plant", id).restart_count > before.restart_count end)
end

local cases = {}
local function case(name, run) table.insert(cases, { name = name, run = run }) end

-- ------------------------------------------------------------------------------------------------------------------ one node --

case("lists, counts and results follow the data", function()
  dozor.ref("orders", "o1"):start {}
  go "supervisor=orders&status=waiting"
  see(".of-workflows", "o1")
  see(".tab", "waiting1")
  dozor.ref("orders", "o1"):paid {}
  dozor.ref("orders", "o2"):start {}
  see(".entities", "o2")
  see(".tab", "done1")

  dozor.ref("accounts", "ann"):deposit(5000)
  search "accounts balance > 5800"
  see(".empty", "Nothing matches")
  dozor.ref("accounts", "ann"):deposit(1000)
  search "accounts balance > 5800"
  see(".entities", "balance = 6000")
end)

case("data that cannot be renewed is not called live", function()
  go "processes"
  see(".ranking", "")
  page:run "const real = fetch; window.fetch = (url, options) => real(url.replace('query/processes', 'query/none'), options)"
  see(".how", "as of")
  go "overview"
  see(".how", "live")
end)

case("a tab without animation frames changes its title", function()
  page:run "window.requestAnimationFrame = () => {}; window.fetch = () => Promise.reject(new Error())"
  page:wait_until "document.title.startsWith('Lost contact')"
end)

case("the rows of a long list are not called live when they are old", function()
  S.start { name = "many", children = {} }
  for n = 1, 21 do S.start_child("many", { id = "c" .. n, behavior = "machine" }) end
  click('[aria-label="children of many"]', "")
  see(".long .child", "c1")
  page:run [[const real = fetch, now = Date.now; window.fetch = (url, options) => real(url.replace('query/children', 'query/none'), options)
    Date.now = () => now() + 6000]]
  see(".how", "as of")
  S.stop "many"
end)

case("four children that keep restarting are four children", function()
  for n = 1, 4 do add_machine("m" .. n) end
  go "events"
  for round = 1, 3 do
    for n = 1, 4 do restart("m" .. n, dozor.kill) end
    see(".events li", ("%d restarts of 4 children: killed"):format(4 * round))
  end
end)

case("a child that is gone, and a pool, lead to their errors", function()
  S.start_child("plant", { id = "lift", restart = "temporary",
    supervisor = { restart_intensity = { max_restarts = 0 }, children = { { id = "motor", behavior = "machine" } } } })
  pcall(dozor.call, S.child(S.child("plant", "lift").pid, "motor").pid, "overheated")
  search "motor"
  click(".findings a", "gone last crash")
  click(".panel summary", "traceback")
  see(".panel details", "incident.lua")
  if pictures then page:save_picture(pictures .. "/gone.png") end

  local pool = S.start_child("plant", { id = "drills", behavior = "pool", args = { { behavior = "machine", size = 2 } } })
  for _ = 1, 5 do pcall(dozor.call, pool, "blunt") end
  search "drills"
  see(".findings a:has(.sign.warn)", "blunt")
  click(".findings a", "5 crashes of members")
  see(".panel .facts", "5 crashes, the last at")
end)

case("long ids fit every view", function()
  local id = ("W"):rep(255)
  add_machine(id)
  for _ = 1, 6 do restart(id, function(pid) dozor.call(pid, id) end) end
  dozor.ref("accounts", id):deposit(1)
  dozor.ref("orders", id):start {}
  S.start { name = id, children = { { id = id, supervisor = { children = { { id = id, behavior = "machine" } } } } } }

  local TOO_WIDE = [[return [...document.querySelectorAll('html, .events, .findings, .sups, .card, .panel, .events .text')]
    .filter(one => one.scrollWidth > one.clientWidth || one.clientWidth < 100).map(one => one.className || 'html').join()]]
  for i, view in ipairs {
    { "overview", ".findings" }, { "service", ".service", "" }, { "processes=restarts", ".ranking" }, { "events", ".events.all" },
    { "log=" .. id, ".log" }, { "search=" .. id, ".findings" }, { "search=x" .. id, ".empty" },
    { "supervisor=orders", ".entities" }, { "entity=accounts/" .. id, "main:has(.saved)" }, { "why=plant", ".past" },
    { "why=plant/" .. id, ".panel:has(.source)" },
  } do
    go(view[1])
    see(view[2], view[3] or id)
    for _, width in ipairs { 390, 1280 } do
      page:resize(width, 900)
      if pictures then page:save_picture(("%s/%02d-%d.png"):format(pictures, i, width)) end
      local too_wide = page:run(TOO_WIDE)
      assert(too_wide == "", ("%s is too wide at %d pixels in %s"):format(too_wide, width, view[1]))
    end
  end
end)

case("the link to an id that is not UTF-8 opens it", function()
  add_machine "caf\xe9"
  dozor.ref("accounts", "\xff%FF"):deposit(77)
  click(".child a", "caf")
  see(".panel .facts", "running")
  see(".panel h2", "plant/caf\\xe9")
  go "supervisor=accounts&where=balance=77"
  click(".entities a", "%FF")
  see(".saved", "balance = 77")
end)

case("an action names its target and keeps the focus, and a reload keeps the view behind the panel", function()
  add_machine "press"
  go "processes=memory"
  see(".ranking th", "memory")
  go "why=plant/press"
  click(".actions button", "Restart")
  see(".question", "Restart plant/press?")
  see(":focus", "No")
  click(".yes", "Yes")
  see(".result", "press")
  see("button:focus", "Restart")

  reload()
  see(".panel h2", "plant/press")
  see(".ranking th", "memory")
end)

case("paging keeps the focus on the button that was pressed", function()
  for n = 1, 51 do dozor.ref("accounts", ("p%02d"):format(n)):deposit(3) end
  go "supervisor=accounts&where=balance=3"
  click(".pager button", "Next")
  see(".entities", "p26")
  see("button:focus", "Next")
end)

case("a search names the nodes that have not responded", function()
  page:run [[const real = fetch, reply = { found: [], silent: [{ node: 'b@h:1', why: 'is not responding' }] }
    window.fetch = async (url, options) => url.startsWith('query/search') ? Response.json(reply) : real(url, options)]]
  search "motor"
  see(".banner", "Node b is not responding")
  see(".empty", "Nothing on the other nodes")
end)

--- Opens a link as Ctrl-click does: in a tab that gets no copy of this tab's session storage.
local function in_tab_of_link(selector, fn) page:in_new_tab(page:run("return document.querySelector(arguments[0]).href", selector), fn) end

case("a wrong key is reported as wrong, and is not remembered", function()
  page:visit(url .. "?key=wrong")
  see(".fault", "The key is wrong")
  assert(page:run "return !/requires a key|respond/.test(document.body.innerText)")
  in_tab_of_link("nav a", function() see(".state-of-all", "No access") end)
  page:in_new_tab(url, function() see(".how", "live") end)
end)

case("each tab keeps the rights of its own key, and passes no more to a tab that it opens", function()
  page:visit(url .. "?key=r#why=plant")
  see(".how", "read-only")
  page:in_new_tab(url .. "?key=k#why=plant", function() see(".actions", "Restart") end)
  in_tab_of_link(".sups a", function() see(".how", "read-only") end)
  reload()
  see(".panel .facts", "log")
  assert(page:run("return !document.querySelector('.actions') && !!" .. element(".how", "read-only")), "the tab has gained rights")
end)

case("a failed workflow is marked among the results of a search, and a double click retries it once", function()
  dozor.ref("accounts", "twin"):deposit(1)
  local refund = dozor.ref("refunds", "twin", "infinity") ---@type any
  refund:start {}
  assert(not pcall(refund.result, refund))
  search "twin"
  see(".findings a:has(.sign.bad)", "refunds/twin workflow failed")
  see(".findings a:has(.sign.ok)", "accounts/twin running")

  click(".findings a", "refunds/twin")
  click(".actions button", "Retry")
  see(".yes", "Yes, retry")
  local requests = page:run [[const real = fetch, urls = [], yes = document.querySelector('.yes')
    window.fetch = (url, options) => urls.push(url) && real(url, options)
    yes.dispatchEvent(new MouseEvent('click', { detail: 2 })) // the end of a double click on Retry
    const early = urls.length
    yes.click()
    yes.click()
    return `${early} ${urls.length}`]]
  assert(requests == "0 1", requests)
  see(".result", "retried")
  await("the step runs again", function() return refusals == 2 end)
end)

case("a filter ends when its last child has another status", function()
  local act, children = require("dozor.dashboard.server").act, {}
  for n = 1, 30 do children[n] = { id = "t" .. n, behavior = "machine" } end
  S.start { name = "thirty", children = children }
  assert(act("stop", "thirty/t7").ok)
  click('[aria-label="children of thirty"]', "")
  click(".filter button", "stopped 1")
  see('.long[aria-label="1 child"]', "t7")
  assert(act("start", "thirty/t7").ok)
  see('.long[aria-label="30 children"]', "t1")
  S.stop "thirty"
end)

case("conditions may be written as in SQL, and an entity says why it has no history", function()
  dozor.ref("accounts", "lee"):rename "Ann"
  search "accounts owner = 'Ann'"
  see(".entities", "lee")
  search "accounts where balance > 5,800"
  see(".empty", "without commas")
  search "accounts owner = Ann && balance < 5"
  see(".empty", 'Nothing matches owner = "Ann &&" and balance < 5.')
  go "entity=accounts/lee"
  see('[aria-label="History"]', "keeps one if it has the option history")
end)

case("a supervisor that has given up shows its child's error, and its other children are gone", function()
  S.start_child("plant", { id = "line", backoff = { first_ms = 1e7, max_ms = 1e7 }, supervisor = {
    restart_intensity = { max_restarts = 0 }, children = { { id = "belt", behavior = "machine" }, { id = "lamp", behavior = "machine" } } } })
  see(".child", "lamp")
  pcall(dozor.call, S.child(S.child("plant", "line").pid, "belt").pid, "torn")
  page:wait_until(element(".child", "max_restarts_exceeded") .. "?.innerText.includes('torn')")
  search "lamp"
  page:wait_until(element(".findings li", "plant/line/lamp gone") .. "?.innerText.includes('torn')")
  S.terminate_child("plant", "line")
end)

case("a phone shows the nodes before the trees, and a lost contact wherever it has scrolled to", function()
  local function top_of(selector) return ("document.querySelector('%s').getBoundingClientRect().top"):format(selector) end
  page:resize(390, 500)
  page:wait_until(top_of ".nodes" .. " < " .. top_of ".sups")
  page:run "scrollTo(0, 600); window.fetch = () => Promise.reject(new Error())"
  see(".fault", "Lost contact")
  page:wait_until(("scrollY > 300 && %s >= 0 && %s < 480"):format(top_of ".fault", top_of ".fault"))
  page:resize(1280, 900)
end)

-- ----------------------------------------------------------------------------------------------------------------- a cluster --

local CONFIG = [[return {
  host = { log_level = "off", workers = 1, store = %q },
  cluster = { seeds = { "a@127.0.0.1:%d" } },
  behaviors = { "%s/behaviors" },
  nodes = { { id = "a@127.0.0.1:%d", script = "node.lua" }, { id = "b@127.0.0.1:%d", script = "node.lua" } },
}]]

local NODE = [[local dozor = require "dozor"
os.execute(("echo %d > %s.pid"):format(dozor.uv.os_getpid(), dozor.node():match "^%a+"))
dozor.supervisor.start_shared { name = "shop", children = { { id = "clerk", behavior = "clerk" } } }
dozor.supervisor.start { node_selector = "local", children = { { id = "own-" .. dozor.node():match "^%a+", behavior = "counter" } } }]]

local function write(name, text)
  local file = assert(io.open(work .. "/" .. name, "w"))
  file:write(text)
  file:close()
end

--- Waits until a file of the folder `work` matches a pattern, and returns the match.
local function read(name, pattern)
  return await(name, function()
    local file = io.open(work .. "/" .. name)
    local text = file and file:read "*a"
    return file and file:close() and text:match(pattern)
  end)
end

local programs = {}

--- Starts `dozor ARGUMENTS` in the folder `work`, where it sees no other test's nodes.
local function start(arguments)
  local command = { "sh", "-c", 'exec "$0" ' .. arguments, uv.exepath() }
  local env = { XDG_RUNTIME_DIR = work, DOZOR_DASHBOARD_KEY = "permanent" }
  table.insert(programs, dozor.spawn("program", { { command = command, cwd = work, env = env } }))
  return programs[#programs]
end

local function signal(node, name) assert(uv.kill(tonumber(read(node .. ".pid", "(%d+)\n")), name)) end

case("the page outlives killed nodes, and shows no health while it has none", function()
  local port, postgres = ports.free(2), os.getenv "POSTGRES"
  write("cluster.lua", CONFIG:format(postgres or work .. "/store.db", port, here, port, port + 1))
  write("node.lua", NODE)
  write("stranger.lua", 'require("dozor").sleep "infinity"')
  start "run --workers 1 stranger.lua" -- the command must never turn to this node
  local cluster = start "up cluster.lua"
  await("b takes commands", function() return uv.fs_stat(("%s/dozor/b@127.0.0.1:%d.sock"):format(work, port + 1)) end)
  start "dashboard --node b > urls"
  page:visit(read("urls", "^(%S+)\n"))
  see(".state-of-all", "2 of 2 nodes up")
  see(".how", "live on b")
  see(".child", "own-b")
  page:run "window.same = true"

  signal("b", "sigkill")
  see(".how", "live on a")
  see(".node.gone h3", "b")
  search "own-b"
  see(".findings li", "gone node b was lost at")
  search "never-seen"
  see(".banner", "Node b was lost at")
  go "overview"

  signal("a", "sigkill")
  see(".state-of-all", "Lost contact")
  assert(page:run "return !document.querySelector('.sign.ok, .how.ok') && !/Healthy|Degraded/.test(document.body.innerText + document.title)")
  if pictures then page:save_picture(pictures .. "/lost.png") end

  await("dozor up exits", function() return not dozor.alive(cluster) end)
  assert(os.remove(work .. "/a.pid") and os.remove(work .. "/b.pid"))
  start "up cluster.lua"
  see(".how", "live")
  see(".state-of-all", "2 of 2 nodes up")

  if not postgres then -- the command also leaves a node that is frozen
    local used = page:run "return document.querySelector('.how').innerText.at(-1)"
    signal(used, "sigstop")
    local has_left, err = pcall(see, ".how", "live on " .. (used == "a" and "b" or "a"))
    signal(used, "sigcont")
    assert(has_left, err)
  end
  assert(page:run "return window.same", "the page was not reloaded")
end)

local SERVICE = [[local dozor = require "dozor"
local Box = {}
function Box.remind() dozor.set_alarm("renewal", 3600000, { remind = true }) end
function Box.take(_, text) error("cannot take " .. text) end
dozor.behaviors.register("box", dozor.entity(Box))
dozor.behaviors.register("trip", dozor.workflow { signals = { booked = {} }, run = function(flow, trip)
  if trip.is_part then return flow.wait "booked" end
  flow.child("hotel", "trips", { is_part = true })
end })
dozor.supervisor.start_shared { name = "boxes", child_template = { behavior = "box" } }
dozor.supervisor.start_shared { name = "trips", child_template = { behavior = "trip" } }
dozor.ref("boxes", "b1", "infinity"):remind()
dozor.queue("boxes", "b1"):take "a parcel"
dozor.ref("trips", "t1", "infinity"):start {}
io.stderr:write "serving\n"
dozor.sleep "infinity"]]

case("a permanent dashboard shows a waiting message, an alarm and a child workflow", function()
  write("service.lua", SERVICE)
  local store = os.getenv "POSTGRES" or work .. "/service.db"
  start(("run --workers 1 --store '%s' --dashboard 127.0.0.1:0 service.lua 2> service.log"):format(store))
  read("service.log", "serving")
  page:visit(read("service.log", "http://127%.0%.0%.1:%d+/") .. "?key=permanent#entity=boxes/b1")
  see('[aria-label="Alarms"]', "renewal")
  see('[aria-label="Waiting messages"]', "cannot take a parcel")
  click('[aria-label="Waiting messages"] button', "Show the body")
  see('[aria-label="Waiting messages"] pre', "a parcel")

  search "t1"
  click(".timeline a", "trips/")
  see(".timeline .waiting", "booked")
  click(".facts a", "trips/t1")
  see(".timeline", "hotel")
end)

local function run_cases()
  local began = dozor.now()
  for _, one in ipairs(cases) do
    if one.name:find(os.getenv "ONLY" or "", 1, true) then
      print(("%5.1f s  %s"):format((dozor.now() - began) / 1000, one.name))
      page:visit(url .. "?key=k")
      see(".how", "live")
      one.run()
      assert(page:run "return errors.join()" == "", "the script has no errors")
    end
  end
end

local ok, err = xpcall(run_cases, debug.traceback)
page:close()
for _, program in ipairs(programs) do pcall(dozor.stop, program, "normal", 30000) end
os.execute(("rm -r '%s'"):format(work))
assert(ok, err)
os.exit(0)
