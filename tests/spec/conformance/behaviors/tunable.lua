--- tunable.lua - a child that reports its starts and orderly stops with its setting, such as "+a1". The setting
--- "bad" fails its init, and "flaky" crashes it 300 ms later. A call takes 10 ms, and returns the setting.

local dozor = require "dozor"

return {
  init = function(setting, id)
    dozor.call("journal", "+" .. id .. setting)
    if setting == "bad" then error "a bad setting" end
    if setting == "flaky" then dozor.send_after(300, dozor.self(), "crash") end
    return { id = id, setting = setting }
  end,
  handle_call = function(_, state)
    dozor.sleep(10)
    return state.setting, state
  end,
  handle_info = function() error "a flaky setting" end,
  terminate = function(reason, state)
    if reason == "shutdown" then pcall(dozor.call, "journal", "-" .. state.id .. state.setting) end
  end,
}
