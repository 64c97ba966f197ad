--- The features and limits of this run. They depend only on the seed, so all nodes agree on them.
--- The environment variable SWARM restricts the features: "a,b" allows only those, "-a,-b" allows all others, and "none" leaves the
--- basic load of reads, changes, request ids, alarms, casts and moves. A restriction does not change the seed's other choices.

local dozor = require "dozor"
local verdict = require "verdict"

local FEATURES = {
  "alarm_in_init", "alarm_in_restored", "alarm_in_cast", "alarm_in_info", "alarm_in_nested_child",
  "early_reply", "deferred_reply", "no_reply", "forwarded_error", "returned_state",
  "id_conflict", "read_with_id",
  "monitor_before_raise", "group_before_raise",
  "helper", "ticking_helper",
  "slow_init", "failing_init", "start_timeout",
  "long_handler", "backlog", "crowd",
  "small_mailbox", "max_children", "short_timeout",
  "spread_tree", "rival_supervisors",
  "new_child", "changed_strategy", "old_code",
  "enqueue", "failing_message", "message_backlog", "outside_message", "deadline", "forget", "workflow",
  "reference", "long_poll", "refused_message", "expired_ids", "handover", "repeated_work",
  "short_job", "stopped_supervisor", "checkpoints", "weights",
}
local PERCENT = 35 -- the percentage of seeds that enable a given feature

--- Returns a number from 0 to 2^31 that depends on the seed and the name.
local function hash(name)
  local value = dozor.sim.seed() % 2 ^ 31
  for _, byte in ipairs { (name .. "...."):byte(1, -1) } do
    value = (value * 48271 + byte) % 2147483647
    value = bit.bxor(value, bit.rshift(value, 13))
  end
  return value
end

local function allowed_features()
  local setting = os.getenv "SWARM" or ""
  local is_exclusion = setting == "" or setting:sub(1, 1) == "-"
  local allowed = {}
  for _, name in ipairs(FEATURES) do allowed[name] = is_exclusion end
  for name in setting:gmatch "[^,-]+" do
    assert(allowed[name] ~= nil or name == "none", "SWARM has an unknown feature: " .. name)
    allowed[name] = not is_exclusion
  end
  return allowed
end

local M = { names = {}, is_graceful = verdict.is_graceful }

local allowed = allowed_features()
for _, name in ipairs(FEATURES) do
  M[name] = allowed[name] and hash(name) % 100 < PERCENT
end
if M.small_mailbox then M.deferred_reply = false end -- a full mailbox would drop the timer that sends the reply
if M.expired_ids then M.repeated_work = false end -- a mark would expire with its id
M.reference = M.reference or M.long_poll or M.refused_message or M.expired_ids
for _, name in ipairs(FEATURES) do
  if M[name] then table.insert(M.names, name) end
end

--- Returns the seed's choice for the limit with this name.
function M.choose(name, values) return values[hash(name) % #values + 1] end

return setmetatable(M, { __index = function(_, name) error("unknown feature: " .. name, 2) end })
