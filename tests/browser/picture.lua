--- picture.lua - takes the dashboard's picture for the README: the three boxes of examples/meters, when one has been unplugged.
--- Run: dozor run tests/browser/picture.lua FILE.png [dark]. METERS sets how many there are (default 10000); the machine should have
--- nothing else to do.

local here = require("dozor").uv.fs_realpath(arg[0]:match "^(.*)/[^/]*$" or ".")
package.path = here .. "/?.lua;" .. package.path

local dozor = require "dozor"
local browser = require "browser"

local root = dozor.uv.fs_realpath(here .. "/../..")
local file, look = ...
local PORT, BOXES = 28080, 28090
local PAUSE_MS = 12000 -- how long the cluster stays as it is after each step of its story
local store = dozor.uv.fs_mkdtemp((os.getenv "TMPDIR" or "/tmp") .. "/picture-XXXXXX")

local cluster = dozor.spawn("program", { {
  command = { dozor.uv.exepath(), "up", "--dashboard", "127.0.0.1:" .. PORT, "--store", store, "examples/meters/cluster.lua" }, cwd = root,
  env = { DOZOR_DASHBOARD_KEY = "picture", DOZOR_PORT_BASE = tostring(BOXES), PAUSE_MS = tostring(PAUSE_MS) }, ready = { port = PORT }, stop_timeout_ms = 20000,
} }, { link = true, timeout_ms = 60000 })
local page = browser.open(("http://127.0.0.1:%d/?key=picture"):format(PORT))
page:resize(1280, 800)
page:dark(look == "dark")
page:wait_until "document.querySelector('.fold')"
page:run "document.querySelector('.fold').click()"
page:wait_until("document.querySelector('.node.gone')", 10 * PAUSE_MS)
page:wait_until "!document.querySelector('.count.less') && document.querySelector('.node.gone').innerText.includes('children moved')"
dozor.sleep(4000) -- until the page has asked once more
page:save_picture(file)
page:close()
dozor.stop(cluster, "normal", 30000)
os.execute("rm -r " .. store)
os.exit(0)
