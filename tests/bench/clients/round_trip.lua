--- round_trip.lua waiting|blocking PORT TRIPS - repeatedly sends a line and reads the reply. "blocking" loads LuaSocket without
--- `require`, so that dozor does not adapt its blocking calls.
local dozor = require "dozor"

local kind, port, trips = ...
local socket = kind == "waiting" and require "socket.core"
  or assert(package.loadlib(assert(package.searchpath("socket.core", package.cpath)), "luaopen_socket_core"))()

local client = assert(socket.connect("127.0.0.1", port))
client:setoption("tcp-nodelay", true)

local function pass(count)
  for _ = 1, count do
    assert(client:send '{"seq":1,"kwh":0.5}\n')
    assert(client:receive())
  end
end

pass(trips / 10)
local began = os.clock()
pass(trips)
print(("RESULT cpu_us %f"):format((os.clock() - began) * 1e6 / trips))
dozor.shutdown(0)
