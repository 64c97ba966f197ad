--- retry_root.lua - a script that starts its root supervisor again whenever that gives up. dozor does not
--- retry such a root, because only the script knows how to rebuild it.
---   dozor run examples/supervision/retry_root.lua
---   dozor call shop/tea '{ take = 100 }'    crashes the child, so the root gives up
---   dozor stop shop                         ends the loop, and with it this script and its host

local dozor = require "dozor"

local stock = {
  init = function(amount) return { amount = amount } end,
  handle_call = function(msg, state)
    assert(msg.take <= state.amount, "sold out")
    state.amount = state.amount - msg.take
    return state.amount
  end,
}

local spec = {
  name = "shop",
  strategy = "one_for_all",
  restart_intensity = { max_restarts = 0 }, -- gives up at the first crash
  children = { { id = "tea", behavior = stock, args = { 10 } } },
}

-- The host does not exit while its script is running.
while true do
  local ok, result = pcall(dozor.supervisor.start, spec) -- a start can fail too
  if ok then
    print "the shop is open" -- add any run-time children here
    local ref = dozor.monitor(result)
    local down = dozor.receive("infinity", { ref = ref })
    local has_failed = down.reason == "killed" or down.reason.code == "max_restarts_exceeded"
    if not has_failed then break end -- it was stopped on purpose
  else
    dozor.log.error("the shop has failed to start", { cause = result })
  end
  dozor.sleep(1000) -- keeps a lasting failure from using a whole core
end
