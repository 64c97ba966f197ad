--- picture.lua - takes the README's screenshot of the dashboard: the three boxes of examples/meters, after one has been unplugged.
--- Run: dozor run tests/browser/picture.lua FILE.png [dark]. METERS sets the number of meters (default 10000). Use an otherwise
--- idle machine.

local here = require("dozor").uv.fs_realpath(arg[0]:match "^(.*)/[^/]*$" or ".")
package.path = here .. "/?.lua;" .. package.path

local dozor = require "dozor"
local browser = require "browser"

local root = dozor.uv.fs_realpath(here .. "/../..")
local file, look = ...
local PORT, BOXES = 28080, 28090
local work = dozor.uv.fs_mkdtemp((os.getenv "TMPDIR" or "/tmp") .. "/picture-XXXXXX")

-- The boxes of service.lua, except that a box that is unplugged is not restarted.
local config = assert(io.open(work .. "/cluster.lua", "w"))
config:write "return { host = { log_level = 'off' }, nodes = {\n"
for n = 1, 3 do
  local node = "{ id = 'box-%d@127.0.0.1:%d', script = %q, args = { '%d' } },\n"
  config:write(node:format(n, BOXES + n - 1, root .. "/examples/meters/box.lua", BOXES + n + 2))
end
config:write "} }\n"
config:close()

local cluster = dozor.spawn("program", { {
  command = { dozor.uv.exepath(), "up", "--dashboard", "127.0.0.1:" .. PORT, "--store", work .. "/state", work .. "/cluster.lua" },
  env = { DOZOR_DASHBOARD_KEY = "picture", DOZOR_PORT_BASE = tostring(BOXES) }, ready = { port = PORT }, stop_timeout_ms = 20000,
} }, { link = true, timeout_ms = 60000 })
local page = browser.open(("http://127.0.0.1:%d/?key=picture"):format(PORT))
page:resize(1280, 800)
page:dark(look == "dark")
page:wait_until "document.querySelector('.fold')"
page:run "document.querySelector('.fold').click()"
dozor.sleep(20000) -- so that the boxes rebalance, and the charts have something to show
dozor.http.request { method = "POST", url = ("http://127.0.0.1:%d/unplug/box-3"):format(BOXES + 3) }
page:wait_until "document.querySelector('.node.gone')"
page:wait_until "!document.querySelector('.count.less') && document.querySelector('.node.gone').innerText.includes('children moved')"
dozor.sleep(4000) -- until the page has refreshed its data once more
page:save_picture(file)
page:close()
dozor.stop(cluster, "normal", 30000)
os.execute("rm -r " .. work)
os.exit(0)
