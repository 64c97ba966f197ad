--- In some seeds of workflows.lua, the last node runs on a copy of the store, as if an operator were testing a backup. It is
--- connected to the other nodes, whose workflows must end as they do without it. The seed, or the environment variable COPY,
--- chooses "none", "restored", "promoted", which has a later timeline, or "dumped", which also has another identity.

local core = require "dozor.core"
local client = require "dozor.store.client"
local dozor = require "dozor"
local log = require "dozor.log"
local simulated = require "dozor.store.simulated"
local test = require "dozor.test"
local verdict = require "verdict"

local KINDS = { [0] = "restored", [1] = "promoted", [8] = "dumped", [9] = "promoted" } -- out of 16
local TIMELINES = { none = 1, restored = 1, promoted = 2, dumped = 2 }

local kind = os.getenv "COPY" or KINDS[core.digest { dozor.sim.seed(), "copy" } % 16] or "none"
assert(TIMELINES[kind], "COPY must be none, restored, promoted or dumped")

local M = { exists = kind ~= "none" }

local function report_server(timeline, identity)
  local store_id = client.store_id
  function client.store_id() return store_id(), identity end
  local lease = simulated.lease
  function simulated.lease(operation)
    local results = lease(operation)
    if operation[1] == "renew" and results[1] then results[1].timeline = timeline end
    return results
  end
end

--- Keeps this node from acquiring a lease. If a dump had one while the real nodes restart, they would rightly yield to it.
local function refuse_leases()
  local lease = client.lease
  function client.lease(name, ...)
    if name ~= "enter" then return lease(name, ...) end
  end
end

--- Gives this host private copies of the store and of the notes, because its workflows repeat the steps of the real ones.
function M.switch_to_copy()
  dozor.sleep(math.random(8000))
  dozor.sim.note(("this node runs on a %s copy of the store"):format(kind))
  local files = {}
  for _, name in ipairs { "store", "leases", "deaths", "will", "notes", "stubs" } do files[name] = core.sim_read(name, 0) end
  if files.will ~= "" then verdict.fail("the copy is made before the store opens", "this node has a lease") end
  function core.sim_read(name, from) return files[name]:sub(from + 1) end
  function core.sim_write(name, at, bytes)
    files[name] = files[name]:sub(1, at) .. bytes
    return true
  end
  report_server(TIMELINES[kind], kind == "dumped" and "dump" or "original")
  if kind == "dumped" then
    refuse_leases()
    files.store = "" -- no node would finish the copied work, which the final checks would report
  end

  -- The copy has no client to cancel a poll or to resume a paused map. workflows.lua checks that the real ones end.
  test.expect_crash "the step 'poll' of the workflow"
  test.expect_crash "the step 'items' of the workflow"
end

--- Prepares a node on the real store. Only a fault may cost it its lease.
function M.stay_on_original()
  report_server(1, "original")
  if not verdict.is_graceful then return end
  local warn = log.warn
  function log.warn(text, fields)
    if text:find "has lost its lease" then verdict.fail("a node loses its lease without a fault", "%s", fields.cause) end
    return warn(text, fields)
  end
end

return M
