--- box.lua - what every box runs. With a port as its argument, it also serves the meters over HTTP.

local dozor = require "dozor"
local boxes = require "boxes"

local port = tonumber(arg[1])

dozor.supervisor.start_shared("meters", { boxes.meters })

if port then
  local server = { port = port, behavior = "totals", args = { boxes.meters } }
  dozor.supervisor.start { children = { { id = "web", behavior = "http_server", args = { server } } } }
  print(("try: curl localhost:%d    curl -X POST localhost:%d/unplug/box-1"):format(port, port))
end
