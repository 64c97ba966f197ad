--- short_jobs_test.lua - children that end at once, possibly before the store has recorded their start.

local dozor, test, H = require "dozor", require "dozor.test", require "harness"
local client = require "dozor.store.client"
local supervisor, equal = dozor.supervisor, test.equal

local SLOW_MS = 400

--- Like `H.both`, and again with a store that is slow for this node.
local function on_both_stores(name, body)
  H.both(name, body)
  H.both(name .. ", with a slow store", function(start)
    local call = client.call
    function client.call(...)
      dozor.sleep(SLOW_MS)
      return call(...)
    end
    local ok, err = pcall(body, start)
    client.call = call
    if not ok then error(err, 0) end
  end)
end

local function job(id, restart) return { id = id, behavior = "blink", args = { id }, restart = restart } end

local function settled_journal()
  H.settle()
  return H.journal()
end

for _, restart in ipairs { "transient", "temporary" } do
  on_both_stores(("each start of a template's %s job runs it once, on any node"):format(restart), function(start)
    H.three_nodes()
    start { node_selector = "round_robin", child_template = { behavior = "blink", restart = restart } }
    for i = 1, 3 do supervisor.start_child("sup", { i }) end
    for i = 4, 6 do equal(select(2, supervisor.ensure_child("sup", "job" .. i, { i })), true) end
    equal(settled_journal(), "+1 +2 +3 +4 +5 +6")
  end)

  for _, strategy in ipairs { "one_for_one", "rest_for_one" } do
    on_both_stores(("a listed and an added %s job run once (%s)"):format(restart, strategy), function(start)
      start { strategy = strategy, children = { job("listed", restart) } }
      supervisor.start_child("sup", job("added", restart))
      equal(settled_journal(), "+listed +added")
    end)
  end
end

on_both_stores("restart_child runs a finished job once more", function(start)
  start { children = { job("a", "transient") } }
  equal(settled_journal(), "+a")
  supervisor.restart_child("sup", "a")
  equal(settled_journal(), "+a")
end)

on_both_stores("start_child succeeds for a permanent child that keeps ending at once", function(start)
  start { restart_intensity = { max_restarts = 0, per_child = true }, children = {} }
  equal(select(2, supervisor.start_child("sup", job("a", "permanent"))), "a")
end)
