--- update.lua - a script gives its running supervisor a new spec, and only the changed child restarts.
---   dozor run examples/supervision/update.lua

local dozor = require "dozor"

dozor.behaviors.register("stage", {
  init = function(total) return { total = total } end,
  handle_call = function(n, state)
    state.total = state.total + n
    return state.total
  end,
})

local function pipeline(parse_total)
  return {
    name = "pipeline",
    strategy = "rest_for_one",
    children = {
      { id = "fetch", behavior = "stage", args = { 0 } },
      { id = "parse", behavior = "stage", args = { parse_total } },
    },
  }
end

local fetch, parse = dozor.address("pipeline", "fetch"), dozor.address("pipeline", "parse")
local root = dozor.supervisor.start(pipeline(10))
print(dozor.call(fetch, 1), dozor.call(parse, 1))

dozor.supervisor.update(root, pipeline(50)) -- restarts only parse
print(dozor.call(fetch, 1), dozor.call(parse, 1))
dozor.shutdown()
