--- node.lua FAULT warm|cold OPERATION POINT... - a node with one worker, on which behaviors/driver.lua runs trials.

local dozor = require "dozor"

local fault, heat, operation = ...
local HAS_STORE = { save = true, message = true, cast = true, enqueue = true, query = true, workflow = true }

local function serve(server, behavior)
  return dozor.behaviors.get(server).port(dozor.spawn(server, { { port = 0, behavior = behavior } }, { own_worker = true }))
end

local world = {}
if operation == "http" then world.http_port = serve("http_server", "web") end
if operation == "socket" then world.tcp_port = serve("tcp_server", "echo") end
if HAS_STORE[operation] then
  dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" } }
  dozor.supervisor.start_shared { name = "orders", child_template = { behavior = "order" } }
  -- A registered table runs on the script's worker, so the other worker has not used the store yet.
  dozor.behaviors.register("local_account", dofile(arg[0]:gsub("node.lua$", "behaviors/account.lua")))
  dozor.supervisor.start_shared { name = "fixed", child_template = { behavior = "local_account" } }
  dozor.ref("fixed", "ann"):add(1)
  dozor.ref("fixed", "bob"):add(2)
end

dozor.supervisor.start { children = { { id = "driver", name = "driver", behavior = "driver", restart = "temporary" } } }
dozor.call("driver", {
  fault = fault,
  is_warm = heat == "warm",
  operation = operation,
  has_store = HAS_STORE[operation],
  points = { select(4, ...) },
  world = world,
}, "infinity")
dozor.shutdown()
