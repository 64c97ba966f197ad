--- charger.lua - a fake charger, which keeps the rules of the protocol in README.md. Drivers come and go,
--- and the charger is as awkward as the rules allow: it repeats messages, abandons connections without
--- closing them, lets a message arrive late, and goes offline while it is drawing power.

local dozor = require "dozor"

local REPORT_MS = 1000
local REPLY_MS = 3000
local HEARTBEAT_MS = 30000
local SPEED = 600 -- the meter counts a second as ten minutes

---@class FakeCharger
---@field id string
---@field site string
---@field key string
---@field world FakeWorld
---@field flash table what survives a reboot
---@field lease { watts: integer, ends_at: number }
---@field metered_at number
---@field heartbeat_at number
---@field frames integer
---@field socket any
---@field update? Update
---@field late? { socket: any, frame: table, due: integer } still on its way over an old connection
local Charger = {}
Charger.__index = Charger

---@param world FakeWorld
function Charger.new(world, id, site, key)
  local flash = world:load("charger " .. id) or { firmware = "1.0", session = 0, phase = "idle" }
  local lease = { watts = 0, ends_at = 0 }
  local fields = {
    id = id,
    site = site,
    key = key,
    world = world,
    flash = flash,
    lease = lease,
    metered_at = 0,
    frames = 0,
  }
  return setmetatable(fields, Charger)
end

function Charger:save() self.world:save("charger " .. self.id, self.flash) end

-- Power

function Charger:watts() return dozor.now() < self.lease.ends_at and self.lease.watts or 0 end

function Charger:read_meter()
  local now = dozor.now()
  local ms = math.max(0, math.min(now, self.lease.ends_at) - self.metered_at)
  self.flash.wh = self.flash.wh + math.floor(self.lease.watts * ms * SPEED / 3600000)
  self.metered_at = now
  return self.flash.wh
end

function Charger:draw(watts, ends_at)
  self:read_meter()
  self.lease = { watts = watts, ends_at = ends_at }
  self.world:measure(self.site)
end

-- The connection

function Charger:is_unlucky(chance) return self.world.phase == "busy" and math.random() < chance end

function Charger:receive(timeout_ms)
  local frame = dozor.json.decode(self.socket:receive(timeout_ms) or error { code = "closed" })
  self.update = frame.update or self.update
  return frame
end

--- Waits for a push until the next report is due.
function Charger:listen()
  local ok, err = pcall(self.receive, self, REPORT_MS)
  if not ok and err.code ~= "timeout" then error(err) end
end

--- Returns the result, or raises an error, after which the charger reconnects and repeats the call.
function Charger:call(operation, argument)
  self.frames = self.frames + 1
  local frame = { id = self.frames, operation = operation, argument = argument }
  if not self.late and self:is_unlucky(0.03) then
    self.late = { socket = self.socket, frame = frame, due = self.frames + math.random(4, 12) }
    self.socket = nil
    error { code = "timeout" }
  end
  self.socket:send(frame)
  if self:is_unlucky(0.02) then error { code = "timeout" } end -- the reply is lost
  while true do
    local reply = self:receive(REPLY_MS)
    if reply.id == frame.id and reply.error then error { code = reply.error } end
    if reply.id == frame.id then return reply.result end
  end
end

function Charger:deliver_late_frame()
  local late = self.late
  if not late or self.frames < late.due then return end
  self.late = nil
  pcall(late.socket.send, late.socket, late.frame)
  pcall(late.socket.close, late.socket)
end

function Charger:heartbeat()
  local reply = self:call("heartbeat", {})
  self.heartbeat_at = dozor.now()
  self.update = reply.update
  return reply
end

-- Sessions. Each function is one step in a phase, and can be repeated after a lost connection.

local steps = {}

function Charger:enter(phase)
  self.flash.phase = phase
  self:save()
end

---@param charger FakeCharger
function steps.idle(charger)
  if charger.world.phase ~= "busy" or math.random(3) > 1 then return charger:listen() end
  local flash = charger.flash
  flash.session = math.max(flash.session, charger:heartbeat().session) + 1
  flash.card = ("%s %s.%d"):format(math.random(8) == 1 and "declined" or "valid", charger.id, flash.session)
  flash.reports = 0
  flash.wh = 0
  flash.wanted_wh = math.random(5000, 40000)
  charger:enter "starting"
end

---@param charger FakeCharger
function steps.starting(charger)
  charger:call("start", { session = charger.flash.session, card = charger.flash.card })
  charger:enter "charging"
end

---@param charger FakeCharger
function steps.charging(charger)
  local flash, sent_at = charger.flash, dozor.now()
  flash.reports = flash.reports + 1
  local wh = charger:read_meter()
  charger:save()
  local report = { session = flash.session, number = flash.reports, wh = wh, watts = charger:watts() }
  local reply = charger:call("report", report)
  if reply.lease then charger:draw(reply.lease.watts, sent_at + reply.lease.for_ms) end
  local is_allowed = reply.status == "authorizing" or reply.status == "charging"
  if is_allowed and wh < flash.wanted_wh and charger.world.phase == "busy" then return charger:listen() end
  charger:draw(0, 0)
  charger:enter "stopping"
end

---@param charger FakeCharger
function steps.stopping(charger)
  local flash = charger.flash
  charger:call("stop", { session = flash.session, wh = flash.wh })
  charger.world:save("session " .. flash.card, { wh = flash.wh })
  charger:enter "idle"
end

--- Returns when the charger reboots with new firmware.
function Charger:work()
  local path = ("/chargers/%s?firmware=%s"):format(self.id, self.flash.firmware)
  local options = { headers = { authorization = self.key }, protocols = { "charger.v1" } }
  self.socket = self.world.connect(path, options)
  self:heartbeat()
  while not self.update do
    if dozor.now() - self.heartbeat_at > HEARTBEAT_MS then self:heartbeat() end
    steps[self.flash.phase](self)
    self:deliver_late_frame()
  end
  self.flash.firmware = self.update.firmware
  self:save()
end

function Charger:run()
  while true do
    local ok, err = pcall(self.work, self)
    if not ok and type(err) ~= "table" then error(err, 0) end -- a bug in this file
    if self.socket then pcall(self.socket.close, self.socket) end
    self.socket = nil
    self.world.reconnects = self.world.reconnects + 1
    dozor.sleep(self:is_unlucky(0.1) and math.random(5000, 35000) or math.random(100, 500))
  end
end

return Charger
