--- The supervisors of swarm.lua, as this node's version of the service defines them. n1 has the newest specs.

local core = require "dozor.core"
local dozor = require "dozor"
local mix = require "swarm.mix"
local peers = require "dozor.coordinator.peers"

local S = dozor.supervisor

local TOLERANT = { max_restarts = 1000, within_ms = 1000 }
local is_newest = dozor.node():find "^n1@" ~= nil

local M = {
  witnesses = { "jobs/a", "jobs/b", "tree/a", "tree/b", "rooms/1", "rooms/2", "rooms/3", "rooms/4" },
  always_on = { "jobs/a", "jobs/b", "tree/a", "tree/b" },
  receivers = { "jobs/a", "jobs/b", "rooms/1", "rooms/2", "rooms/3", "rooms/4" }, -- of durable messages
  arenas = mix.checkpoints and { "arenas/1", "arenas/2" } or {}, -- they send and receive durable messages too
  tickers = {},
}

--- A crash in a tree stops the siblings as in OTP, which may fail their calls.
function M.may_crash(supervisor) return not (mix.is_graceful and supervisor == "tree") end

local function witness(supervisor, id)
  local options = { supervisor = supervisor, may_crash = M.may_crash(supervisor) }
  for _, feature in ipairs { "alarm_in_init", "alarm_in_restored", "alarm_in_info", "slow_init" } do options[feature] = mix[feature] end
  options.failing_init = mix.failing_init and supervisor == "rooms"
  return { id = id, behavior = "witness", args = { options, id }, mailbox_limit = mix.small_mailbox and 4 or nil }
end

local function ticker(supervisor, id)
  local key = supervisor .. "/" .. id
  table.insert(M.tickers, key)
  return { id = id, behavior = "ticker", args = { key, mix.ticking_helper and supervisor == "jobs" } }
end

local function start_witnesses()
  local idle_timeouts = mix.max_children and { 20, 300 } or { 20, 300, 2000, "infinity" }
  S.start_shared {
    name = "rooms",
    child_template = witness "rooms",
    idle_timeout_ms = mix.choose("idle_timeout", idle_timeouts),
    max_children = mix.max_children and 1 or nil,
    rebalance = mix.choose("rebalance", { true, false }),
    restart_intensity = TOLERANT,
  }

  local jobs = { witness("jobs", "a"), witness("jobs", "b") }
  if mix.ticking_helper then table.insert(jobs, ticker("jobs", "poller")) end
  if mix.new_child and is_newest then
    table.insert(jobs, witness("jobs", "new"))
    table.insert(M.witnesses, "jobs/new")
    table.insert(M.always_on, "jobs/new")
  end
  local selector = mix.choose("selector", { "hash", "least_loaded", "round_robin" })
  S.start_shared { name = "jobs", children = jobs, node_selector = selector, restart_intensity = TOLERANT }

  local tree = { witness("tree", "a"), witness("tree", "b") }
  -- When a node with one of a tree's children stops, the siblings are stopped as in OTP, which may interrupt busy ones.
  local may_be_busy = mix.long_handler or mix.deferred_reply or mix.backlog
  selector = mix.spread_tree and not (mix.is_graceful and may_be_busy) and "random" or "local_first"
  S.start_shared { name = "tree", strategy = "one_for_all", children = tree, node_selector = selector, restart_intensity = TOLERANT }
end

--- Unlike a durable child, a ticker has no record of its own that would fence it.
local function start_spread_tickers()
  local children = { ticker("spread", "a"), ticker("spread", "b"), ticker("spread", "c") }
  S.start_shared { name = "spread", strategy = "rest_for_one", children = children, node_selector = "round_robin", restart_intensity = TOLERANT }
end

--- `start_shared` may fail while another node runs the supervisor with the other strategy.
local function start_changed_strategy()
  local spec = { name = "changed", strategy = is_newest and "rest_for_one" or "one_for_one", children = { ticker("changed", "a") } }
  dozor.spawn(function()
    while not pcall(S.start_shared, spec) do dozor.sleep(2000) end
  end)
end

--- Every node competes for this supervisor, so that in a partition two copies claim the same records.
local function compete()
  local children = { witness("plain", "a"), witness("plain", "b") }
  local spec = { name = "plain", children = children, node_selector = "random", restart_intensity = TOLERANT }
  while dozor.sim.phase() ~= "settled" do
    if not dozor.whereis "plain" then pcall(S.start, spec) end
    dozor.sleep(2000)
  end
end

--- n1 stops this supervisor once. That must end every start that came before it, and none that comes after it.
local function start_season()
  local remember, remembered = dozor.sim.remember, dozor.sim.remembered
  local number = (remembered().seasons or 0) + 1
  remember("seasons", number)
  local start, children = ("%s %d"):format(dozor.node(), number), {}
  for i = 1, 3 do children[i] = { id = "s" .. i, behavior = "seasonal", args = { start } } end
  M.is_season_later = remembered().season == "stopped"
  S.start_shared { name = "season", strategy = mix.choose("season", { "one_for_one", "one_for_all" }), children = children }

  local has_reached_store = (peers.me.registrations.season or {}).last_stop
  if remembered().season or not has_reached_store then return end
  remember("before the stop " .. start, true)
  if not is_newest then return end
  dozor.sleep(math.random(15000))
  remember("season", "stopping")
  S.stop "season"

  -- A node that is shutting down may have left the cluster already. It then reaches no node that runs the supervisor.
  if not core.is_stopping() then remember("season", "stopped") end
end

function M.start()
  start_witnesses()
  S.start_shared { name = "ghosts", child_template = { behavior = "witness", args = { { supervisor = "ghosts" } } }, idle_timeout_ms = 20 }
  if mix.start_timeout then
    local template = { behavior = "witness", args = { { supervisor = "sluggish", slow_init = true } }, start_timeout_ms = 300 }
    S.start_shared { name = "sluggish", child_template = template, idle_timeout_ms = 20 }
  end
  if mix.old_code then S.start_shared { name = "orders", child_template = { behavior = "order", args = { "orders" } }, idle_timeout_ms = 1000 } end
  if mix.alarm_in_nested_child then
    local orders = { strategy = "simple_one_for_one", child_template = { behavior = "order", args = { "shop/orders" } } }
    S.start_shared { name = "shop", children = { { id = "orders", supervisor = orders } }, restart_intensity = TOLERANT }
  end
  if mix.forget then S.start_shared { name = "memos", child_template = { behavior = "memo" } } end
  if mix.workflow then S.start_shared { name = "errands", child_template = { behavior = "errand" }, idle_timeout_ms = 100 } end
  if mix.reference then
    local idle_timeout_ms = mix.choose("vault", { 50, 1000, 60000 })
    S.start_shared { name = "vaults", child_template = { behavior = "vault" }, idle_timeout_ms = idle_timeout_ms, restart_intensity = TOLERANT }
  end
  if mix.repeated_work then
    S.start_shared { name = "payers", child_template = { behavior = "payer" }, idle_timeout_ms = 1000, restart_intensity = TOLERANT }
  end
  if mix.handover then
    S.start_shared { name = "hatches", child_template = { behavior = "hatch" }, idle_timeout_ms = 1000, restart_intensity = TOLERANT }
  end
  if mix.checkpoints then
    local idle_timeout_ms = mix.choose("arena", { 300, 60000 })
    S.start_shared { name = "arenas", child_template = { behavior = "arena" }, idle_timeout_ms = idle_timeout_ms, restart_intensity = TOLERANT }
  end
  if mix.short_job then S.start_shared { name = "chores", children = {} } end
  if mix.stopped_supervisor then dozor.spawn(start_season) end
  if mix.spread_tree then start_spread_tickers() end
  if mix.changed_strategy then start_changed_strategy() end
  if mix.rival_supervisors and not mix.is_graceful then
    table.insert(M.witnesses, "plain/a")
    table.insert(M.witnesses, "plain/b")
    dozor.spawn(compete)
  end
end

return M
