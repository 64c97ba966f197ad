--- In the callback `options.during`, reports to `options.to`, pauses, and then applies `dozor[options.action]`
--- to "peer". It replies to each call with the number of calls that it has handled.
local dozor = require "dozor"

local function visit_peer(callback, options)
  if options.during ~= callback then return end

  dozor.send(options.to, callback)
  dozor.sleep(options.pause_ms)
  dozor.send(options.to, (pcall(dozor[options.action], "peer", unpack(options.args))))
end

return {
  init = function(options)
    visit_peer("init", options)
    return options
  end,
  handle_call = function(_, options)
    options.count = (options.count or 0) + 1
    return options.count
  end,
  terminate = function(_, options) visit_peer("terminate", options) end,
}
