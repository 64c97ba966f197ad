--- Passes its messages on to `options.to`. It defers each reply, as a pool does, and replies with `options.version`.
local dozor = require "dozor"

local function pass_on(message, options)
  if message.from then dozor.reply(message.from, options.version) else dozor.send(options.to, message) end
end

local function pause_and_call(options)
  dozor.sleep(options.pause_ms or 0)
  if options.calls then dozor.send(options.to, select(2, pcall(dozor.call, options.calls, "version", 1000))) end
end

return {
  init = function(options)
    pause_and_call(options)
    options.file = options.opens and assert(io.open(options.opens))
    assert(not options.fails, "cannot start")
    if options.alias then dozor.register(options.alias) end
    return options
  end,
  handle_call = function(_, _, from)
    dozor.send_after(1, dozor.self(), { from = from })
    return dozor.NOREPLY
  end,
  handle_cast = pass_on,
  handle_info = pass_on,
  terminate = function(_, options) pause_and_call(options) end,
}
