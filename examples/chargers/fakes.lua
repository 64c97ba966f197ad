--- fakes.lua - everything outside the service: the chargers, a meter at each site, and the payment API.
--- The checks here use only what these fakes have seen, and never the service's own state.

local dozor = require "dozor"
local Charger = require "fakes.charger"
local keys = require "keys"
local websocket = require "fakes.websocket"

---@class FakeWorld
---@field connect fun(path: string, options: table): any opens a WebSocket to some node, or raises an error
---@field memory { remember: fun(key: string, value: string), remembered: fun(): table<string, any> }
---@field phase "busy"|"closing" while it is closing, the drivers leave and the fakes make no trouble
---@field sites table<string, { limit: integer, peak: integer, chargers: FakeCharger[] }>
---@field reconnects integer
local World = {}
World.__index = World

local function plain_memory()
  local values = {}
  return { remember = function(key, value) values[key] = value end, remembered = function() return values end }
end

--- In a simulation, `memory` is `dozor.sim`, so that the fakes forget nothing when their node crashes.
---@return FakeWorld
function World.new(connect, memory)
  local world =
    { connect = connect, memory = memory or plain_memory(), phase = "busy", sites = {}, reconnects = 0 }
  return setmetatable(world, World)
end

function World:save(key, value) self.memory.remember(key, dozor.json.encode(value)) end

function World:load(key)
  local text = self.memory.remembered()[key]
  return text and dozor.json.decode(text)
end

--- Returns the saved values whose keys begin with this word, by the rest of the key.
function World:load_all(kind)
  local found = {}
  for key in pairs(self.memory.remembered()) do
    local name = key:match("^" .. kind .. " (.*)")
    if name then found[name] = self:load(key) end
  end
  return found
end

-- Sites

--- Registers a site and its chargers through `office(path, json)`, and starts them. Returns their ids.
function World:add_site(office, name, limit, count)
  local site, ids = { limit = limit, peak = 0, chargers = {} }, {}
  self.sites[name] = site
  office(("sites/%s/set_limit"):format(name), limit)
  for n = 1, count do
    ids[n] = name .. "-" .. n
    office(("chargers/%s/register"):format(ids[n]), { site = name })
    site.chargers[n] = Charger.new(self, ids[n], name, keys.bearer("chargers/" .. ids[n]))
    dozor.spawn(function() site.chargers[n]:run() end, {}, { link = true })
  end
  return ids
end

--- Returns what a site is drawing. A charger calls this whenever it takes a lease, so no peak is missed.
function World:measure(name)
  local site, watts = self.sites[name], 0
  for _, charger in ipairs(site.chargers) do
    watts = watts + charger:watts()
  end
  site.peak = math.max(site.peak, watts)
  return watts
end

---@return boolean ok, string? problem
function World:check_power()
  for name, site in pairs(self.sites) do
    if site.peak > site.limit then
      return false, ("%s has drawn %d of %d W"):format(name, site.peak, site.limit)
    end
  end
  return true
end

-- Payments

--- Serves a request to the payment API, which is sometimes slow, and sometimes fails before or after its
--- effect. It recognizes a repeat only by its key, so a second capture with another key would take money.
function World:pay(request)
  local luck = self.phase == "busy" and math.random(100) or 50
  if luck <= 5 then return dozor.http.response { status = 503 } end
  dozor.sleep(luck <= 10 and math.random(500, 3500) or math.random(50)) -- the service gives up after 3 s
  local json, key = request.json, request.headers["idempotency-key"]
  if json.card and json.card:find "^declined" then return dozor.http.response { body = {} } end
  local entry = (json.card and "reservation " or "capture ") .. key
  if not self:load(entry) then self:save(entry, json) end
  return dozor.http.response { status = luck > 95 and 500 or 200, body = { id = key } }
end

--- Checks that each session with a valid card has one reservation, and one capture of the price of what its
--- charger has measured. Call it after the drivers have left. Each session has a card of its own.
---@return boolean ok, string summary or the first problem
function World:check_money()
  local reservations, sessions = self:load_all "reservation", self:load_all "session"
  local reserved, captured, count, total = {}, {}, 0, 0
  for id, flash in pairs(self:load_all "charger") do
    if flash.phase ~= "idle" then return false, id .. " is still " .. flash.phase end
  end
  for _, reservation in pairs(reservations) do
    if reserved[reservation.card] then return false, reservation.card .. " was reserved twice" end
    if not sessions[reservation.card] then return false, reservation.card .. " has had no session" end
    reserved[reservation.card] = true
  end
  for _, capture in pairs(self:load_all "capture") do
    local card = reservations[capture.reservation].card
    if captured[card] then return false, card .. " was captured twice" end
    captured[card] = capture.cents
  end
  for card, session in pairs(sessions) do
    local cents = math.ceil(math.min(session.wh, 100000) * 40 / 1000)
    local is_right = card:find "^valid" and captured[card] == cents
      or card:find "^declined" and session.wh == 0
    if not is_right then
      return false, ("%s: %d Wh, captured: %s"):format(card, session.wh, captured[card])
    end
    count = count + (captured[card] and 1 or 0)
    total = total + cents
  end
  return total > 0, ("%d sessions were captured once each, for %d cents"):format(count, total)
end

-- Real nodes on this machine

--- Returns a world whose chargers connect to any of the `ports`, and starts its payment API.
---@param ports integer[]
---@param payments_port integer
function World.on_ports(ports, payments_port)
  local world = World.new(function(...) return websocket.open(ports[math.random(#ports)], ...) end)
  local function pay(request) return world:pay(request) end
  dozor.behaviors.register("fake_payments", { init = function() return {} end, handle_call = pay })
  dozor.spawn("http_server", { { port = payments_port, behavior = "fake_payments" } }, { link = true })
  return world
end

--- Returns a function that calls the back office's API. It tries the nodes for a minute, until one answers.
---@param ports integer[]
function World.office_on_ports(ports)
  local headers = { authorization = keys.bearer "office", ["content-type"] = "application/json" }
  return function(path, json)
    for _ = 1, 300 do
      local url = ("http://127.0.0.1:%d/api/%s"):format(ports[math.random(#ports)], path)
      local ok, response =
        pcall(dozor.http.request, { method = "POST", url = url, headers = headers, json = json })
      if ok and response.status == 200 then return response.json end
      if ok and response.status < 500 then
        error(("%s: %d %s"):format(path, response.status, response.body))
      end
      dozor.sleep(200)
    end
    error("no node has answered " .. path)
  end
end

return World
