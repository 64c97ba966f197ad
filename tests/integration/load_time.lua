--- load_time.lua - a behaviour for loading.sh. At load time, it calls every function that docs/look-up/processes.md
--- allows there.

local dozor = require "dozor"

local function nothing() end

--- The arguments for each function of each module; false for a function that needs a process.
local CALLS = {
  behaviors = {
    checked = { nothing, nothing },
    get = { "sibling" },
    has = { "sibling" },
    names = {},
    register = { "registered", { init = nothing } },
  },
  check = {
    fail = false, -- always raises
    fail_secret = false,
    func = { "f", nothing },
    key = { "k", 1 },
    list = { "l", {}, "a list" },
    nearest = { "a", { "b" } },
    options = { "o", {}, {} },
    positive = { "n", 1 },
    text = { "s", "s" },
    time = { "t", 1 },
  },
  http = {
    allow_origin = {},
    binary = { "x" },
    close = {},
    decode_form = { "a=1&a=2" },
    event = { { data = "x" } },
    event_stream = {},
    expose = { { accounts = { "get" } } },
    files = { "public" },
    request = false,
    response = {},
    routes = { {} },
    text = { "x" },
  },
  json = { decode = { "[]" }, encode = { {} }, list = {} },
  log = { debug = { "x" }, error = { "x" }, info = { "x" }, warn = { "x" } },
  metrics = { counter = { "a" }, gauge = { "b" }, histogram = { "c" } },
  selectors = { register = { "first", nothing } },
  sim = {
    check = { "x", nothing },
    faults = {},
    note = { "x" },
    phase = {},
    remember = { "k", 1 },
    remembered = {},
    seed = {},
  },
}

for module, calls in pairs(CALLS) do
  for name, fn in pairs(dozor[module]) do
    if type(fn) == "function" then
      assert(calls[name] ~= nil, ("add dozor.%s.%s to load_time.lua"):format(module, name))
      if calls[name] then fn(unpack(calls[name])) end
    end
  end
end

assert(dozor.address("shops", "1") and dozor.node() and dozor.now() and dozor.unique_id())
assert(dozor.behaviors.get("sibling").answer == require("helper").answer)
assert(dozor.behaviors.get("postgres").query and require "dozor.pg" and require "dozor.pool" and require "cjson")
assert(dozor.uv.fs_stat("public").type == "directory" and require("luv").constants.O_RDONLY)
dozor.metrics.counter("a"):inc()
dozor.metrics.gauge("b"):set(1)
dozor.metrics.histogram("c"):observe(1)

return {
  init = function() return {} end,
  handle_call = dozor.http.routes { ["GET /static/*"] = dozor.http.files "public" },
}
