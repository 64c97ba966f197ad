--- network.lua - network namespaces for nodes, joined by a switch that delays, drops and cuts traffic (net_switch.c). The process
--- that opens a network owns it.

local dozor = require "dozor"
local uv = dozor.uv

local Network = {}
Network.__index = Network

--- Returns the path of the net_switch program, which is in the build's tests folder.
local function program()
  local given = os.getenv "DOZOR_NET_SWITCH"
  return given or uv.exepath():match("^(.*)/[^/]*$") .. "/tests/net_switch"
end

local M = {}

--- Returns a network with `count` namespaces, or nil and the reason why this machine cannot create one.
function M.open(w, count)
  local input, output = uv.new_pipe(false), uv.new_pipe(false)
  local self = setmetatable({ input = input, count = count }, Network)
  local said, ended = "", false
  local handle, err = uv.spawn(program(), { args = { tostring(count) }, stdio = { input, output, 2 } }, function()
    ended = true
    self.handle:close()
    if not output:is_closing() then output:close() end
    if not input:is_closing() then input:close() end
  end)
  if not handle then error(("cannot run %s: %s (is it built?)"):format(program(), tostring(err))) end
  self.handle = handle
  output:read_start(function(_, data) said = said .. (data or "") end)
  w.guards[#w.guards + 1] = function()
    if not input:is_closing() then input:close() end
    w:wait_until(function() return ended end, "the network has ended")
  end
  w:wait_until(function() return said:find("\n", 1, true) end, "the network is there")
  local pid, places = said:match("^ready (%d+)(.*)\n")
  if not pid then return nil, said:match("^[^\n]*") end
  self.places = {}
  for place in places:gmatch("%d+") do self.places[#self.places + 1] = ("/proc/%s/fd/%s"):format(pid, place) end
  return self
end

function Network:address(place)
  return "10.77.0." .. place
end

--- Sends a command to net_switch.
function Network:say(format, ...)
  self.input:write(format:format(...) .. "\n")
end

return M
