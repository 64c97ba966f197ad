--- Locks a file like file_lock. The callback that `slow` names then waits for a message.
local dozor = require "dozor"
local file_lock = dozor.behaviors.get "file_lock"

return {
  init = function(path, observer, slow)
    local state = file_lock.init(path, observer)
    state.observer = observer
    if slow == "init" then dozor.receive() end
    return state
  end,
  terminate = function(reason, state)
    if reason == "normal" then return end
    dozor.send(state.observer, "closing")
    dozor.receive()
    state.file:close()
  end,
}
