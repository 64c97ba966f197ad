--- dashboard.lua - tests the dashboard in Chromium. A child's crash and a killed node must appear without a reload, and a click
--- must show the cause. Run: dozor run tests/browser/dashboard.lua. The exit code is 77 if no browser is installed.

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

local CONFIG = [[
return {
  host = { log_level = "off", workers = 1, store = "memory", dashboard = "127.0.0.1:%d" },
  cluster = { seeds = { "box-1@127.0.0.1:%d" } },
  behaviors = { "%s/behaviors" },
  nodes = { { id = "box-1@127.0.0.1:%d", script = "%s/shop.lua" }, { id = "box-2@127.0.0.1:%d", attributes = { role = "edge" } } },
}
]]

--- Starts the two nodes of behaviors/till.lua and shop.lua; returns the dashboard's port.
local function start_cluster()
  local port, folder = ports.free(4), assert(dozor.uv.fs_mkdtemp((os.getenv "TMPDIR" or "/tmp") .. "/dashboard-XXXXXX"))
  local file = assert(io.open(folder .. "/cluster.lua", "w"))
  file:write(CONFIG:format(port, port + 2, here, port + 2, here, port + 3))
  file:close()
  local cluster = dozor.spawn("program", { { command = { dozor.uv.exepath(), "up", folder .. "/cluster.lua" }, ready = { line = "the shop is open" },
    env = { DOZOR_DASHBOARD_KEY = "a+b" } } }, { link = true, timeout_ms = 120000 })
  return port, function()
    dozor.stop(cluster, "normal", 30000)
    os.remove(folder .. "/cluster.lua")
    dozor.uv.fs_rmdir(folder)
  end
end

local began = dozor.now()
local function step(text)
  print(("%5.1f s  %s"):format((dozor.now() - began) / 1000, text))
end

-- Adds a node to the page's data, once the test asks for it.
local ADD_NODE = [[const real = fetch
  window.fetch = async (url, options) => {
    const response = await real(url, options)
    if (!sessionStorage.hasJoined || !String(url).includes('query/now')) return response
    const now = await response.json()
    return Response.json({ ...now, nodes: [{ id: 'a@host:1', name: 'a', status: 'up' }, ...now.nodes] })
  }]]

local port, stop_cluster = start_cluster()
local page = browser.open(("http://127.0.0.1:%d/?key=a+b"):format(port), ADD_NODE)

local function call(name)
  os.execute(("%s call --node box-1@127.0.0.1:%d %s '{}' 2>/dev/null"):format(dozor.uv.exepath(), port + 2, name))
end

step "the key is removed from the URL, is not stored in a cookie, and survives a reload"
page:wait_until "document.querySelector('.node') && location.search === '' && document.cookie === ''"
page:run "window.old = true; location.reload()"
page:wait_until "!window.old && document.querySelector('.node')"

step "the service's requests, errors and metrics have a view"
page:run "location.hash = 'service'"
page:wait_until [[document.querySelector('[aria-label="Requests"] .failing')?.closest('tr').innerText.includes('POST /orders')]]
page:wait_until "/GET \\/items\\/:id.* ms/.test(document.querySelector('.metrics').innerText)"
page:wait_until [[document.querySelector('[aria-label="Your metrics"]')?.innerText.includes('item=tea')]]
page:run "location.hash = 'overview'"

step "the page shows the nodes and the supervisors"
page:wait_until "document.querySelectorAll('.node').length === 2 && document.querySelector('.state-of-all.healthy')"
page:wait_until "document.querySelector('.how').innerText.includes('live')"
page:wait_until "[...document.querySelectorAll('.sup .child')].some(row => row.innerText.includes('till'))"
page:wait_until [[document.querySelector('[aria-label^="fullest mailbox"] rect') && document.querySelector('[aria-label^="slowest probe"] rect')]]
assert(page:run "return /box-2[^]*role=edge/.test(document.querySelector('.node:has(.c2)').innerText)")
page:run "window.same = document.querySelector('.sups')"

step "the page and `dozor tree` show a tree in its start order"
local ORDER = "supply yard gate crane sorter depot shelf courier"
page:wait_until(("[...document.querySelectorAll('.sups a > b')].map(name => name.innerText).join(' ').includes('%s')"):format(ORDER))
local tree = assert(io.popen(("%s tree --node box-1@127.0.0.1:%d supply"):format(dozor.uv.exepath(), port + 2)))
local printed = tree:read "*a"
tree:close()
assert(printed:gsub(" *(%S+)[^\n]*\n", "%1 ") == ORDER .. " ", printed)

step "a crash appears without a reload, and a click shows why"
call "clerk"
page:wait_until "[...document.querySelectorAll('.events li')].some(row => row.innerText.includes('attempt to index') && row.innerText.includes('shop/clerk'))"
page:run "[...document.querySelectorAll('.events a')].find(link => link.innerText.includes('shop/clerk')).click()"
page:wait_until "document.querySelector('.panel .past')?.innerText.includes('crashed in handle_call')"
page:wait_until "document.querySelector('.panel .source').innerText.includes('price.tariff')"
page:wait_until "document.querySelector('.panel .saved')?.innerText === '{ sold = 7 }'"
page:run "document.dispatchEvent(new KeyboardEvent('keydown', { key: 'Escape', bubbles: true }))"
page:wait_until "!document.querySelector('.panel')"

step "a list of ten thousand children renders only a few rows"
page:run "[...document.querySelectorAll('.sup')].find(sup => sup.innerText.includes('meters')).querySelector('.fold').click()"
page:wait_until "document.querySelector('.long .child b')?.innerText === 'c-1'"
page:run "document.querySelector('.long').scrollTop = 1e9"
page:wait_until "[...document.querySelectorAll('.long .child b')].some(name => name.innerText === 'c-10000')"
assert(page:run "return document.querySelectorAll('.long .child').length" < 60)

step "the loss of a node is shown"
call "plug"
page:wait_until "document.querySelector('.node.gone')?.innerText.includes('box-2')"
page:wait_until "document.querySelector('.state-of-all.degraded')"
page:wait_until "document.querySelector('.node.gone').innerText.includes('at least')" -- not all events were kept
page:wait_until [[document.querySelector('[aria-label="moves between nodes in the last hour: 10,000"] rect')]]
page:wait_until [[document.querySelector('[aria-label="restarts in the last hour: 1"] rect title')?.textContent.includes('in the 1 min')]]
assert(page:run "return window.same === document.querySelector('.sups')", "the page changes in place")

step "the charts can cover a day instead of an hour"
page:run "[...document.querySelectorAll('.lanes button')].find(button => button.innerText === 'last 24 hours').click()"
page:wait_until [[document.querySelector('[aria-label="restarts in the last 24 hours: 1"] rect title')?.textContent.includes('in the 15 min')]]

step "the timeline has a lane for each node"
page:run "location.hash = 'events'"
page:wait_until [[document.querySelector('.lane [aria-label^="box-2 in the last 24 hours"] rect')]]

step "a child links to its log"
page:run "location.hash = 'why=clerk'"
page:wait_until [[document.querySelector('.panel [href^="#log"]')?.isConnected]]
page:run [[document.querySelector('.panel [href^="#log"]').click()]]
page:wait_until "document.querySelector('.search input')?.value === 'shop/clerk'"
page:run "location.hash = 'overview'"
page:wait_until "document.querySelector('.sups')"
page:wait_until "document.querySelector('.long .child b')?.innerText === 'c-1'" -- the list had been left scrolled to its end

step "a crash loop is one row, and a child that waits for its restart can be stopped"
-- One command causes both crashes, because the event of a second command would separate them.
local crash_twice = [[for _ = 1, 2 do repeat local _, err = pcall(dozor.call, "clerk", {}) until err.code == "call_failed" end]]
os.execute(("echo '%s' | %s shell --node box-1@127.0.0.1:%d"):format(crash_twice, dozor.uv.exepath(), port + 2))
page:wait_until "document.querySelector('.events li').innerText.includes('restarted 2 times')"
call "slow"
page:run "location.hash = 'why=shop/slow'"
page:wait_until "document.querySelector('.panel dl')?.innerText.includes('attempt to index') && document.querySelector('.actions').innerText.includes('Stop')"
page:run "location.hash = 'overview'"

step "the nodes keep their colours when one that sorts first has joined, also after a reload"
local COLOURS = "[...document.querySelectorAll('.node .mark')].map(mark => mark.classList[1]).join()"
page:run "sessionStorage.hasJoined = true"
page:wait_until(COLOURS .. " === 'c3,c1,c2'")
page:run "window.old = true; location.reload()"
page:wait_until(COLOURS .. " === 'c3,c1,c2' && !window.old")

step "the page fits the width of the window"
for _, width in ipairs { 1280, 400 } do
  page:resize(width, 900)
  page:wait_until("document.documentElement.scrollWidth <= " .. width)
end

step "the page reports that its node is unreachable"
stop_cluster()
page:wait_until "document.querySelector('.fault')?.innerText.includes('cannot be reached')"
page:close()
step "done"
os.exit(0)
