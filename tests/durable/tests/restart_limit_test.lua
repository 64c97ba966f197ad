--- restart_limit_test.lua - failures that must not make a supervisor give up.

local dozor = require "dozor"
local test = require "dozor.test"
local update = require "dozor.planned.update"

local S = dozor.supervisor

dozor.behaviors.register("fragile", {
  init = function() return {} end,
  handle_cast = function(reason) error(reason, 0) end,
})

--- Starts a supervisor, and crashes its child. A rival takes one of the child's names during the backoff.
local function lose_name(strategy, rival_names)
  test.expect_crash "jammed"
  local child = { id = "a", behavior = "fragile", name = "till", global = "billing", backoff = { first_ms = 1000, factor = 1 } }
  local sup = S.start { strategy = strategy, restart_intensity = { max_restarts = 1 }, children = { child } }
  dozor.cast("till", "jammed")
  dozor.sleep(100)
  return sup, dozor.spawn(dozor.sleep, { "infinity" }, rival_names)
end

for _, strategy in ipairs { "one_for_one", "one_for_all" } do
  test(("under %s, a restart waits for a global name that is taken"):format(strategy), function()
    local sup, rival = lose_name(strategy, { global = "billing" })
    dozor.sleep(10000)
    test.equal({ S.child(sup, "a").status, S.child(sup, "a").last_failure.code }, { "pending", "name_taken" })

    pcall(update.command, sup, { purpose = "restart", id = "a" })
    test.equal(S.child(sup, "a").status, "pending")

    dozor.stop(rival)
    dozor.sleep(2000)
    test.equal({ S.child(sup, "a").status, S.child(sup, "a").pid }, { "running", dozor.global.whereis "billing" })
  end)
end

for _, start in ipairs { "start", "start_shared" } do
  for _, code in ipairs { "overloaded", "liveness_probe_failed", "memory_limit_exceeded" } do
    test(("under supervisor.%s, %s pauses only the child"):format(start, code), function()
      test.expect_crash "too busy"
      S[start] {
        name = start .. "_" .. code,
        strategy = "rest_for_one",
        restart_intensity = { max_restarts = 0 },
        children = { { id = "db", name = "db", behavior = "fragile" }, { id = "web", name = "web", behavior = "fragile" } },
      }
      dozor.sleep(1000)
      local db = assert(dozor.whereis "db")

      dozor.cast("web", { code = code, message = "too busy" })
      dozor.sleep(500)
      test.equal(dozor.whereis "web", nil)

      dozor.sleep(1000)
      assert(dozor.whereis "web")
      test.equal(dozor.whereis "db", db)
    end)
  end
end
