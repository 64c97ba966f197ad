--- internal.lua kill|fail RANK N PORT - starts every kind of long-lived internal process, and ends the Nth one of that rank, by
--- `dozor.kill` or by force. Exits with 0 if the node still works afterwards, and with 3 if there are fewer such processes.
--- N may also be the name of a process, or "all".

local dozor = require "dozor"
local inject = require "inject"
local operations = require "operations"
local wait = require "support.wait"

local how, rank, n, port = ...

local function await(failure, condition)
  assert(wait.poll(condition, { pause_ms = 10 }), failure)
end

local exports = 0
dozor.behaviors.register("collector", {
  init = function() return {} end,
  handle_call = function(request)
    if request.path == "/v1/traces" then exports = exports + 1 end
    return {}
  end,
})
dozor.supervisor.start { children = { { id = "web", behavior = "http_server", args = { { port = port + 1, behavior = "collector" } } } } }

local function get(offset, path)
  local ok, response = pcall(dozor.http.request, { url = ("http://127.0.0.1:%d%s"):format(port + offset, path) })
  return ok and response.status == 200
end

local function use_everything(round)
  for _, name in ipairs { "save", "cast", "enqueue", "workflow", "groups", "supervisor" } do operations[name](round) end
  assert(dozor.count "orders" == round)
  await("the metrics are not served", function() return get(0, "/metrics") end)
  local before = exports
  await("no spans are exported", function() return get(1, "/traced") and exports > before + 1 end)
  require("dozor.inspect.pulse").keep(dozor.self())
end

dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" } }
dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "order" } }
dozor.on_shutdown(function() print "the shutdown hook has run" end)
use_everything(1)

local pids = inject.internal(rank)
-- The processes start in no fixed order. Those without a name come last, because their number varies between runs.
local keys = {}
for i, pid in ipairs(pids) do keys[pid] = dozor.info(pid).name or ("~%03d"):format(i) end
table.sort(pids, function(a, b) return keys[a] < keys[b] end)
for _, pid in ipairs(pids) do
  if keys[pid] == n then pids[n] = pid end
end
if n ~= "all" then pids = { pids[tonumber(n) or n] } end
if #pids == 0 then return dozor.shutdown(3) end
for _, pid in ipairs(pids) do
  if how == "kill" then dozor.kill(pid) else inject.fail(pid) end
end
if how == "fail" then dozor.receive "infinity" end
use_everything(2)
dozor.shutdown()
