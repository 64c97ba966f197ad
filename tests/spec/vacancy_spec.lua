--- vacancy_spec.lua - senders on many workers use a child's name while it restarts. See also durable/tests/names_test.lua.

local dozor = require "dozor"

local SENDERS, RESTARTS, BURST, HOUR_MS = 8, 10, 5, 3600000

it("no message to a name is lost or overtaken during planned restarts", function()
  local me = dozor.self()
  local function spec(version)
    local options = { to = me, version = version, pause_ms = version % 2 * 5 }
    return { children = { { id = "c", name = "n", behavior = "named", args = { options } } } }
  end
  local root = dozor.supervisor.start(spec(0))
  for sender = 1, SENDERS do
    dozor.spawn("name_sender", { { id = sender, burst = BURST, calls = sender % 2 == 0 } }, { name = "sender" .. sender, link = true, own_worker = true })
  end

  dozor.spawn(function()
    for version = 1, RESTARTS do dozor.supervisor.update(root, spec(version)) end
    for sender = 1, SENDERS do dozor.send("sender" .. sender, "finish") end
  end, {}, { link = true })

  local counts, finished = {}, 0
  while finished < SENDERS do
    local message = expect_message(function() return true end, HOUR_MS)
    counts[message.id] = (counts[message.id] or 0) + 1
    equal(message.number, counts[message.id])
    if message.is_last then finished = finished + 1 end
  end
  equal(dozor.call("n", "version", HOUR_MS), RESTARTS)
  dozor.supervisor.stop(root)
end, 500000)
