--- Sets the JIT compiler of its worker to a mode of compiled_spec.lua. A call returns the number of traces compiled since then.

local OPTIONS = {
  off = { "hotloop=56", "hotexit=10" },
  default = { "hotloop=56", "hotexit=10" },
  eager = { "hotloop=1", "hotexit=1" },
}

local M = {}

function M.init(mode)
  local state = { traces = 0 }
  jit.flush()
  jit.opt.start(unpack(OPTIONS[mode]))
  if mode == "off" then jit.off() else jit.on() end
  function state.count(event)
    if event == "stop" then state.traces = state.traces + 1 end
  end
  jit.attach(state.count, "trace")
  return state
end

function M.handle_call(_, state) return state.traces end

function M.terminate(_, state) jit.attach(state.count) end

return M
