-- Reports on the Lua state of its worker. The first probe on each worker registers a name.
local dozor = require "dozor"
local traceinfo = require("jit.util").traceinfo

local MAX_TRACE_NUMBER = 65535

local function measure()
  local traces = 0
  for number = 1, MAX_TRACE_NUMBER do
    if traceinfo(number) then traces = traces + 1 end
  end
  return { traces = traces, heap_mib = collectgarbage "count" / 1024 }
end

local function init()
  local name = "probe" .. dozor.info(dozor.self()).worker
  if not dozor.whereis(name) then dozor.register(name, dozor.self()) end
  return {}
end

return { init = init, handle_call = measure }
