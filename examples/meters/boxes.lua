--- boxes.lua - settings that the files beside it share. DOZOR_PORT_BASE is the first of seven ports (default
--- 14359), and METERS is the number of meters (default 10000).

local base = tonumber(os.getenv "DOZOR_PORT_BASE" or "") or 14359

local boxes = { meters = tonumber(os.getenv "METERS" or "") or 10000 }
for n = 1, 3 do
  boxes[n] = { id = ("box-%d@127.0.0.1:%d"):format(n, base + n - 1), http_port = base + n + 2 }
end
boxes.shop = ("shop@127.0.0.1:%d"):format(base + 6)

return boxes
