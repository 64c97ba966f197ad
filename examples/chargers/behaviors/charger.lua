--- charger.lua - one charger. It outlives the charger's connections, and knows which of them is the latest.
--- A charger repeats whatever has had no reply, and an old connection may deliver a message late, so each
--- operation that it can call recognizes a repeated or an outdated message.

local dozor = require "dozor"

local OFFLINE_MS = 90 * 1000 -- three missed heartbeats
local UPDATE_MS = 10 * 60 * 1000
local SESSION_MS = 24 * 3600 * 1000

---@class (exact) Update
---@field id string of its workflow
---@field firmware string

---@class (exact) chargers
---@field id string
---@field site string
---@field firmware? string
---@field connection? dozor.Pid nil while the charger is offline
---@field session integer the number of its latest session
---@field status "idle"|"authorizing"|"charging"|"declined"
---@field wh integer the energy of that session
---@field max_wh integer the energy that its reservation pays for
---@field update? Update
local Charger = {
  site = "",
  firmware = dozor.none,
  connection = dozor.none,
  session = 0,
  status = "idle",
  wh = 0,
  max_wh = 0,
  update = dozor.none,
}

---@param charger chargers
local function session_id(charger) return charger.id .. "." .. charger.session end

--- The message is lost if the connection is dead, so nothing may depend on it.
---@param charger chargers
local function push(charger, message)
  if charger.connection then dozor.cast(charger.connection, message) end
end

---@param charger chargers
---@param outcome "installed"|"failed"
local function end_update(charger, outcome)
  dozor.queue("updates", charger.update.id):ended(outcome)
  charger.update = nil
end

-- The back office

---@param details { site: string }
function Charger:register(details)
  if #self.id > 200 then return dozor.reject "invalid_input" end -- the ids of its sessions are longer
  dozor.ref("sites", details.site):get() -- refuses an unknown site
  self.site = details.site
end

function Charger:get() return self end

--- Returns a page of what has happened since a time, in ms since 1970. `after` is the previous page's `next`.
---@param page { since?: integer, after?: integer }
function Charger:history(page)
  local rows, cursor = dozor.history("chargers", self.id, page)
  return { items = rows, next = cursor }
end

-- The connection

--- The latest connection wins. The previous one may be half open, on any node.
---@param hello { pid: dozor.Pid, firmware: string }
function Charger:connect(hello)
  if self.connection ~= hello.pid then self:disconnect() end
  self.connection = hello.pid
  self.firmware = hello.firmware
  if self.update and self.update.firmware == self.firmware then end_update(self, "installed") end
  dozor.set_alarm("disconnect", OFFLINE_MS)
end

function Charger:disconnect()
  push(self, dozor.http.close(4000, "reconnect"))
  self.connection = nil
end

--- The reply repeats what a lost push would have told the charger.
---@param pid dozor.Pid
function Charger:heartbeat(pid)
  if pid ~= self.connection then return dozor.reject "reconnect" end
  dozor.set_alarm("disconnect", OFFLINE_MS)
  return { session = self.session, update = self.update }
end

-- Sessions

---@param request { session: integer, card: string } the charger numbers its sessions
function Charger:start(request)
  if request.session <= self.session then return end
  self:end_session()
  self.session = request.session
  self.status = "authorizing"
  self.wh = 0
  local details = { charger = self.id, number = self.session, card = request.card }
  dozor.queue("sessions", session_id(self)):start(details)
  dozor.set_alarm("end_session", SESSION_MS)
end

---@param decision { session: integer, max_wh: integer } `max_wh` is 0 for a declined card
function Charger:authorize(decision)
  if decision.session ~= self.session or self.status ~= "authorizing" then return end
  self.max_wh = decision.max_wh
  self.status = decision.max_wh > 0 and "charging" or "declined"
end

--- Takes a meter reading, and renews the lease while the reservation lasts.
---@param report { session: integer, number: integer, wh: integer, watts: integer }
function Charger:report(report)
  if report.session ~= self.session then return dozor.reject "wrong_session" end
  if self.status ~= "charging" then return { status = self.status } end
  local renewal = { session = session_id(self), number = report.number, watts = report.watts }
  local lease = report.wh < self.max_wh and dozor.ref("sites", self.site, { retry = true }):renew(renewal)
  self.wh = math.max(self.wh, report.wh)
  return { status = lease and "charging" or "exhausted", lease = lease or nil }
end

--- Only the charger knows that it has stopped drawing power, so nothing else releases its share early.
---@param reading { session: integer, wh: integer }
function Charger:stop(reading)
  if reading.session ~= self.session or self.status == "idle" then return end
  self.wh = math.max(self.wh, reading.wh)
  dozor.queue("sites", self.site):release(session_id(self))
  self:end_session()
end

--- A session whose `stop` never comes is billed for its last reading, at the next start or after a day.
function Charger:end_session()
  local is_open = self.status == "authorizing" or self.status == "charging"
  if is_open then dozor.queue("sessions", session_id(self)):ended(self.wh) end
  self.status = "idle"
end

-- Firmware

--- The update has succeeded once the charger connects with the new firmware.
---@param update Update
function Charger:install(update)
  if self.update then return dozor.reject "busy" end
  self.update = update
  if self.firmware == update.firmware then return end_update(self, "installed") end
  push(self, { update = update })
  dozor.set_alarm("update", UPDATE_MS, { update_failed = update.id })
end

---@param id string
function Charger:update_failed(id)
  if self.update and self.update.id == id then end_update(self, "failed") end
end

local TEXT = { type = "string", minLength = 1, maxLength = 255 }
local NUMBER = { type = "integer", minimum = 0, maximum = 1e13 }

return dozor.entity(Charger, {
  created_by = { "register" },
  accepts = {
    register = dozor.object { site = { type = "string", format = "entity-id" } },
    history = {
      type = "object",
      properties = { since = NUMBER, after = NUMBER },
      additionalProperties = false,
    },
    connect = dozor.object { pid = {}, firmware = TEXT },
    start = dozor.object { session = NUMBER, card = TEXT },
    report = dozor.object { session = NUMBER, number = NUMBER, wh = NUMBER, watts = NUMBER },
    stop = dozor.object { session = NUMBER, wh = NUMBER },
    update_failed = TEXT,
  },
  history = { except = { "heartbeat", "report" }, redact = { "card" } },
})
