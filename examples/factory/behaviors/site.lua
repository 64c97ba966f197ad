--- site.lua - knows the temperature of each machine of a site, and warns when one exceeds its limit. The call "status"
--- returns { updates = 12, machines = { oven = { celsius = 64.5, is_hot = false }, ... } }.

local dozor = require "dozor"
local limits = require "lib.limits"

local M = {}

function M.init(name) return { name = name, updates = 0, machines = {} } end

function M.handle_cast(update, site)
  local before = site.machines[update.machine]
  local is_hot = update.celsius > limits.max_celsius(update.machine)
  if is_hot and not (before and before.is_hot) then
    dozor.log.warn("a machine is too hot", { site = site.name, machine = update.machine, celsius = update.celsius })
  end
  site.machines[update.machine] = { celsius = update.celsius, is_hot = is_hot }
  site.updates = site.updates + 1
end

function M.handle_call(msg, site)
  if msg == "status" then return { updates = site.updates, machines = site.machines } end
end

return M
