--- picture.lua - takes the README's screenshot of the dashboard: the ticket shop on three nodes, after refunds have failed.
--- Run: dozor run tests/browser/picture.lua FILE.png [dark]. Use an otherwise idle machine.

local here = require("dozor").uv.fs_realpath(arg[0]:match "^(.*)/[^/]*$" or ".")
package.path = here .. "/?.lua;" .. package.path

local dozor = require "dozor"
local browser = require "browser"
local ports = require "support.ports"

local root = dozor.uv.fs_realpath(here .. "/../..")
local file, look = ...
local port = ports.free(10)
local work = dozor.uv.fs_mkdtemp((os.getenv "TMPDIR" or "/tmp") .. "/picture-XXXXXX")

-- The shop looks for its folder "public" beside the node's script.
assert(dozor.uv.fs_symlink(root .. "/examples/tickets/public", work .. "/public"))
local script = assert(io.open(work .. "/node.lua", "w"))
script:write(("arg[0] = %q\ndofile(arg[0])\n"):format(here .. "/busy_shop.lua"))
script:close()

local config = assert(io.open(work .. "/cluster.lua", "w"))
config:write(("return { host = { log_level = 'off', workers = 1 }, behaviors = { %q }, nodes = {\n"):format(root .. "/examples/tickets/behaviors"))
for n = 1, 3 do
  local node = "{ id = 'shop-%d@127.0.0.1:%d', script = %q, args = { '%d', %q } },\n"
  config:write(node:format(n, port + n + 2, work .. "/node.lua", port + n + 5, n == 1 and "seed" or ""))
end
config:write "} }\n"
config:close()

local cluster = dozor.spawn("program", { {
  command = { dozor.uv.exepath(), "up", "--dashboard", "127.0.0.1:" .. port, "--store", work .. "/state", work .. "/cluster.lua" },
  env = { DOZOR_DASHBOARD_KEY = "picture", SERVICES_URL = "http://127.0.0.1:" .. port + 9 }, ready = { port = port },
} }, { link = true, timeout_ms = 60000 })
local page = browser.open(("http://127.0.0.1:%d/?key=picture"):format(port))
page:resize(1280, 800)
page:dark(look == "dark")
page:wait_until "document.querySelector('.findings')?.innerText.includes('at least 100 workflows have failed')"
dozor.sleep(10000) -- so that the rates have settled
page:save_picture(file)
page:close()
dozor.stop(cluster, "normal", 30000)
os.execute("rm -r " .. work)
os.exit(0)
