--- tickets.lua - tests the page of examples/tickets in Chromium, on the cluster that its README starts.
--- Run: dozor run tests/browser/tickets.lua [FOLDER FOR SCREENSHOTS]. The exit code is 77 if no browser is installed.

local here = require("dozor").uv.fs_realpath(arg[0]:match "^(.*)/[^/]*$" or ".")
package.path = here .. "/?.lua;" .. package.path

local dozor = require "dozor"
local browser = require "browser"
local ports = require "support.ports"

local missing = browser.missing()
if missing then
  print("skipped: there is no " .. missing)
  os.exit(77)
end

local pictures = ...
local port = ports.free(7)
local folder = assert(dozor.uv.fs_mkdtemp((os.getenv "TMPDIR" or "/tmp") .. "/tickets-XXXXXX"))
local cluster = dozor.spawn("program", { {
  command = { dozor.uv.exepath(), "up", "--workers", "1", "--store", folder, here .. "/../../examples/tickets/cluster.lua" },
  env = { DOZOR_PORT_BASE = tostring(port), SERVICES_URL = "http://127.0.0.1:" .. port + 6 },
  ready = { line = "ADMIN=admin%." },
} }, { link = true, timeout_ms = 120000 })
local page = browser.open(("http://127.0.0.1:%d/"):format(port), "setInterval = () => {}") -- the periodic reload would hide a broken stream

local began = dozor.now()
local function step(text) print(("%5.1f s  %s"):format((dozor.now() - began) / 1000, text)) end

local function wait_for_seats(text)
  page:wait_until(("document.querySelector('.event:has([value=jazz]) .left')?.innerText === '%s'"):format(text))
end

local function wait_for_orders(statuses)
  page:wait_until(("[...document.querySelectorAll('#orders li')].map(row => row.dataset.status).join() === '%s'"):format(statuses))
end

local function hold(seats)
  page:wait_until "document.querySelector('#buy').ariaBusy !== 'true'"
  page:run([[const form = document.querySelector('#buy');
    form.querySelector('[value=jazz]').click();
    form.email.value = 'ann@example.org';
    form.seats.value = arguments[0];
    form.querySelector('button').click()]], seats)
end

local function pay(card)
  page:run([[const form = document.querySelector('#orders form');
    form.card.value = arguments[0];
    form.querySelector('button').click()]], card)
end

--- Another customer holds seats, through the second node.
local function hold_elsewhere(seats)
  local url = "http://127.0.0.1:" .. port + 1
  local headers = { authorization = "Bearer " .. dozor.http.request({ method = "POST", url = url .. "/guests" }).json.token }
  local json = { event = "jazz", seats = seats, email = "bob@example.org" }
  local status
  repeat
    status = dozor.http.request({ method = "PUT", url = url .. "/me/orders/a", headers = headers, json = json }).json.status
  until status ~= "new"
  assert(status == "held", status)
end

step "the page shows the events, and follows the orders of others"
page:wait_until "document.querySelector('#connection').innerText === 'Live' && localStorage.token"
wait_for_seats "12 of 12 left"
hold_elsewhere(1)
wait_for_seats "11 of 12 left"

step "a declined card releases the seats, and a valid one buys them"
hold(3)
wait_for_orders "held"
wait_for_seats "8 of 12 left"
pay "declined"
wait_for_orders "declined"
wait_for_seats "11 of 12 left"
hold(2)
wait_for_orders "held,declined"
pay "valid"
wait_for_orders "paid,declined"

step "after its node was killed, the page shows the change that it has missed"
page:run [[window.Source = EventSource; window.EventSource = function () { return new Source('nowhere') }]] -- keeps it disconnected
local kill = [[local uv = require("dozor").uv; uv.kill(uv.os_getpid(), "sigkill")]]
os.execute(("echo '%s' | %s shell --node shop-1@127.0.0.1:%d 2>/dev/null"):format(kill, dozor.uv.exepath(), port + 3))
page:wait_until "document.querySelector('#connection').innerText.startsWith('Reconnecting')"
hold_elsewhere(4)
wait_for_seats "9 of 12 left"
page:run "window.EventSource = Source"
page:wait_until "document.querySelector('#connection').innerText === 'Live'"
wait_for_seats "5 of 12 left"
hold(6)
wait_for_orders "sold_out,paid,declined"
hold(1)
wait_for_orders "held,sold_out,paid,declined"
wait_for_seats "4 of 12 left"

step "the orders survive a reload, and the page fits a phone"
page:run "window.old = true; location.reload()"
page:wait_until "!window.old && document.querySelectorAll('#orders li').length === 4"
for _, width in ipairs { 1280, 360 } do
  page:resize(width, 1100)
  page:dark(width == 360)
  page:wait_until("document.documentElement.scrollWidth <= " .. width)
  if pictures then page:save_picture(("%s/tickets-%d.png"):format(pictures, width)) end
end

step "an erasure empties the list, and releases the held seat"
page:run "window.confirm = () => true; document.querySelector('#erase').click()"
wait_for_orders ""
wait_for_seats "5 of 12 left"

page:close()
dozor.stop(cluster, "normal", 30000)
os.execute(("rm -r '%s'"):format(folder))
step "done"
os.exit(0)
