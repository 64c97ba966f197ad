-- A stage of the pipeline. It replies with the releases of its spec and of the module that it requires.
local pricing = require "pricing"

local function init(release)
  assert(pricing.RELEASE >= 0, "a planned failure")
  return { release = release }
end

local function handle_call(_, state) return { spec = state.release, module = pricing.RELEASE } end

return { init = init, handle_call = handle_call }
