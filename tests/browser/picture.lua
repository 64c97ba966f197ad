--- picture.lua - takes the README's screenshot of the dashboard: examples/factory, while one of its workers keeps crashing.
--- Run: dozor run tests/browser/picture.lua FILE.png [dark]. It needs a C compiler. Use an otherwise idle machine.

local here = require("dozor").uv.fs_realpath(arg[0]:match "^(.*)/[^/]*$" or ".")
package.path = here .. "/?.lua;" .. package.path

local dozor = require "dozor"
local browser = require "browser"
local ports = require "support.ports"

local root = dozor.uv.fs_realpath(here .. "/../..")
local file, look = ...
local port = ports.free(8)
local work = dozor.uv.fs_mkdtemp((os.getenv "TMPDIR" or "/tmp") .. "/picture-XXXXXX")

-- In this copy of the factory, the nodes have free ports, and one worker gets some jobs without samples.
os.execute(([[cd '%s' && cp -r '%s'/examples/factory/* . && cc -shared -fPIC -I'%s/core/include' parser.c -o parser.so &&
  sed -i 's/7000/%d/' cluster.lua &&
  sed -i '/dozor.cast/i if state.turn == 2 and math.random() < 0.4 then job.samples = nil end' behaviors/batch.lua]]):format(work, root, root, port + 3))

local cluster = dozor.spawn("program", { {
  command = { dozor.uv.exepath(), "up", "--workers", "1", "--log-level", "off", "--dashboard", "127.0.0.1:" .. port, "cluster.lua" },
  cwd = work, env = { DOZOR_DASHBOARD_KEY = "picture" }, ready = { port = port },
} }, { link = true, timeout_ms = 60000 })
local page = browser.open(("http://127.0.0.1:%d/?key=picture"):format(port))
page:dark(look == "dark")
page:wait_until "document.querySelectorAll('.child .on').length === 15 && document.querySelector('.child .note.degraded')"
page:resize(1280, page:run "return Math.ceil(document.querySelector('.sups').getBoundingClientRect().bottom) + 20")
page:save_picture(file)
page:close()
dozor.stop(cluster, "normal", 30000)
os.execute("rm -r " .. work)
os.exit(0)
