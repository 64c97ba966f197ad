--- account.lua - an entity that lists what it receives. The old program leaves some of its work unfinished.
local dozor = require "dozor"

local IS_OLD = os.getenv "PHASE" == "fill"
local DAY_MS = 24 * 3600 * 1000

local Account = { entries = {} }

function Account:get() return self.entries end

--- Returns the number of entries, and the entry, so that a long entry has a long reply.
function Account:add(entry)
  table.insert(self.entries, entry)
  return { #self.entries, entry }
end

function Account:send(messages)
  for _, message in ipairs(messages) do
    dozor.enqueue(dozor.address(messages.supervisor, messages.id), message)
  end
end

function Account:add_after_upgrade(entry)
  if IS_OLD then return dozor.reject "too_early" end
  self:add(entry)
end

function Account:add_tomorrow(entry)
  if IS_OLD then return dozor.reject { code = "too_early", retry_after_ms = DAY_MS } end
  self:add(entry)
end

--- The old program keeps setting this alarm again, so that it is pending whenever that program ends.
function Account:tick(entry)
  if IS_OLD then
    dozor.set_alarm("tick", 900, { tick = entry })
  else
    self:add(entry)
  end
end

function Account:schedule(alarm) dozor.set_alarm(alarm.name, alarm.when, alarm.message) end

function Account:alarm(name) return dozor.get_alarm(name) end

return dozor.entity(
  Account,
  { history = { keep_ms = "infinity" }, backoff = { first_ms = 500, max_ms = 900 } }
)
