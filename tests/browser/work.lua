--- work.lua - tests the dashboard's pages for entities and workflows in Chromium.
--- Run: dozor run --store memory tests/browser/work.lua. The exit code is 77 if no browser is installed.

local here = require("dozor").uv.fs_realpath(arg[0]:match "^(.*)/[^/]*$" or ".")
package.path = here .. "/?.lua;" .. package.path

local dozor = require "dozor"
local browser = require "browser"
local wait = require "support.wait"

local missing = browser.missing()
if missing then
  print("skipped: there is no " .. missing)
  os.exit(77)
end

local HOSTILE = 'javascript:alert(1)//<img src=x onerror="window.is_hacked=1">&why=%\226\128\174gnp.exe'

local Account = { balance = 0, owner = "", password = "hunter2" }
function Account:deposit(cents) self.balance = self.balance + cents end
function Account:rename(owner) self.owner = owner end
function Account.remind(_, name) dozor.set_alarm(name, 3600000, { deposit = 1 }) end
function Account.crash(_, text) error(text) end
dozor.behaviors.register("account", dozor.entity(Account, { history = { keep_ms = 3600000 } }))

local is_bank_open = false
dozor.behaviors.register("refund", dozor.workflow { signals = { approval = {} }, run = function(flow, refund)
  if refund.needs_approval then flow.wait "approval" end
  if refund.has_child then flow.child("part", "refunds", { is_free = true }) end
  flow.step("pay_back", function() assert(is_bank_open or refund.is_free, HOSTILE) end, { max_attempts = 2, backoff = { first_ms = 1 } })
end })

dozor.behaviors.register("batch", dozor.workflow { run = function(flow, batch)
  if batch.is_part then return batch.is_good or flow.fail "refused" end
  flow.wait "approval"
  flow.children("pay all", "batches", { { is_part = true, is_good = batch.has_good_part }, { is_part = true } })
end })

dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, idle_timeout_ms = 100 }
dozor.supervisor.start_shared { name = "refunds", child_template = { behavior = "refund" } }
local server = dozor.spawn("http_server", { { port = 0, behavior = "dashboard", args = { { key = "k", read_key = "r" } } } })
local url = ("http://127.0.0.1:%d/"):format(dozor.behaviors.get("http_server").port(server))
local page = browser.open(url .. "?key=k", "window.errors = []; addEventListener('error', event => errors.push(event.message))")

local began = dozor.now()
local function step(text) print(("%5.1f s  %s"):format((dozor.now() - began) / 1000, text)) end

local function element(selector, text)
  return ("[...document.querySelectorAll(%s)].find(one => one.innerText.includes(%s))"):format(dozor.json.encode(selector), dozor.json.encode(text))
end

local function see(selector, text) page:wait_until(element(selector, text)) end

local function click(selector, text) page:wait_until(("(one => one && !one.disabled && !one.click())(%s)"):format(element(selector, text))) end

local function search(text)
  page:run("const form = document.querySelector('.find'); form.text.value = arguments[0]; form.requestSubmit()", text)
end

local function check_harmless()
  assert(page:run [[return !window.is_hacked && !document.querySelector('main img') && !/\u202e|hunter2/.test(document.body.innerText)
    && [...document.links].every(link => link.getAttribute('href').startsWith('#'))]], "a client's text is only text")
  assert(page:run "return document.documentElement.scrollWidth <= innerWidth", "the page fits the window")
  assert(page:run "return errors.join()" == "", "the script has no errors")
end

step "wakes and sleeps are counted, and the supervisor has a rate"
see(".how", "live")
for cents = 1, 30 do dozor.ref("accounts", "ann"):deposit(cents) end
page:wait_until [[/[1-9]\d* sleep/.test(document.querySelector('.routine')?.innerText)]]
page:wait_until(("parseFloat(%s?.cells[1].innerText) > 0"):format(element(".work tr", "accounts")))
assert(page:run "return !document.querySelector('.side').innerText.includes('accounts/ann')")

step "a search by id opens the entity, whose history has pages"
wait.wait_until(function() return #dozor.supervisor.children "accounts" == 0 end,
  { what = "the idle account sleeps", limit_ms = 60000, pause_ms = 10 })
search "ann"
see(".saved", "balance = 465")
see(".history li", "deposit 30")
click(".pager button", "Older")
page:wait_until "document.querySelector('.history b')?.innerText === 'deposit 5'"
assert(#dozor.supervisor.children "accounts" == 0, "the page wakes nobody")

step "a search by conditions lists the matches, and hostile text stays text"
local hostile = dozor.ref("accounts", HOSTILE)
hostile:rename(HOSTILE .. ("x"):rep(100000))
hostile:remind(HOSTILE)
dozor.queue("accounts", HOSTILE):crash(HOSTILE)
search "accounts balance<1"
page:wait_until "document.querySelectorAll('.entities tbody tr').length === 1"
check_harmless()
click(".entities a", "javascript:")
see('[aria-label="Alarms"]', "\\u202egnp.exe")
click('[aria-label="Waiting messages"] button', "Show the body")
see('[aria-label="Waiting messages"] pre', "<img src=x")
see(".history", "rename")
check_harmless()

step "failed workflows are a problem"
for n = 1, 30 do dozor.ref("refunds", "r" .. n):start { n = n } end
dozor.ref("refunds", "large"):start { needs_approval = true, has_child = true }
dozor.ref("refunds", "large"):approval {}
dozor.ref("refunds", "open"):start { needs_approval = true }
page:run "location.hash = 'overview'"
see(".state-of-all.degraded", "Degraded")
see(".chips a", "31 failed")
see(".findings .degraded", "step pay_back")
check_harmless()

step "a workflow has a timeline, which leads to its child"
click(".findings a", "31 workflows have failed")
click(".entities a", "large")
see(".timeline .signal", "approval")
see(".timeline .failed", "2 attempts")
check_harmless()
click(".timeline a", "refunds/")
click(".facts a", "refunds/large")

step "one workflow is retried, and one is cancelled"
is_bank_open = true
click(".actions button", "Retry")
click(".yes", "Yes, retry")
page:wait_until "document.querySelector('h1').innerText.endsWith('large') && document.querySelector('h1 + .pill').innerText === 'done'"
search "refunds/open"
click(".actions button", "Cancel")
click(".yes", "Yes, cancel")
see("h1 + .pill", "cancelled")

step "all that match are retried, after a question that says how many"
page:run "location.hash = 'supervisor=refunds&status=failed&where=n>10'"
click(".actions button", "Retry all")
see(".question", "Retry 20 workflows of refunds?")
assert(dozor.count("refunds", { { "workflow.status", "=", "failed" } }) == 30, "nothing changes before the confirmation")
click(".yes", "Yes, retry 20")
see(".result", "retried 20 workflows")
see(".chips a", "10 failed")

step "a workflow that only --from can retry shows that command"
dozor.supervisor.start_shared { name = "batches", child_template = { behavior = "batch" } }
for id, advice in pairs { whole = "--from STEP. If that repeats a wait that has taken a signal", partial = "--from 'pay all'" } do
  local batch = dozor.ref("batches", id, "infinity") ---@type any
  batch:start { has_good_part = id == "partial" }
  dozor.call(dozor.address("batches", id), { signal = "approval" }, "infinity")
  assert(not pcall(batch.result, batch))
  page:run("location.hash = arguments[0]", "entity=batches/" .. id)
  see(".calm", ("dozor workflows retry batches/%s %s"):format(id, advice))
end

step "the pages fit a phone"
page:resize(400, 900)
for hash, selector in pairs { ["entity=refunds/large"] = ".timeline", ["supervisor=refunds"] = ".entities", overview = ".work" } do
  page:run("location.hash = arguments[0]", hash)
  see(selector, "")
  check_harmless()
end

step "the read-only key gets no buttons"
page:run("location.href = arguments[0]", url .. "?key=r#entity=refunds/r1")
see(".how", "read-only")
see(".timeline .failed", "pay_back")
assert(page:run "return !document.querySelector('.actions')")
page:close()
step "done"
os.exit(0)
