-- Reports on the Lua state of its worker.
local traceinfo = require("jit.util").traceinfo

local MAX_TRACE_NUMBER = 65535

local function measure()
  local traces = 0
  for number = 1, MAX_TRACE_NUMBER do
    if traceinfo(number) then traces = traces + 1 end
  end
  return { traces = traces, heap_mib = collectgarbage "count" / 1024 }
end

return { init = function() return {} end, handle_call = measure }
