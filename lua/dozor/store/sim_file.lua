--- sim_file.lua - a list of values in a file that outlives simulated hosts: each of them reads it, and adds
--- to its end.

local core = require "dozor.core"
local buffer = require "string.buffer"
local frame = require "dozor.store.frame"

local M = {}
M.__index = M

---@param name "store"|"notes"|"stubs" the disk that the node's store is on, or a file of the whole run
---@param apply fun(value: any): any gets each value once, in order
function M.open(name, apply) return setmetatable({ name = name, apply = apply, at = 0 }, M) end

--- Reads the new values, and returns the result of `apply` for the last. A power cut may have left half a
--- value: add() writes over it.
---@return any
function M:catch_up()
  local input, last = buffer.new():put(core.sim_read(self.name, self.at)), nil
  for bytes in frame.next, input do
    self.at = self.at + 4 + #bytes
    last = self.apply(buffer.decode(bytes))
  end
  return last
end

--- Adds a value, and returns the result of `apply` for it; nil if the write failed or its outcome is unknown.
---@param value any
---@param flush boolean is it to outlive a power cut?
---@return any
function M:add(value, flush)
  self:catch_up()
  if core.sim_write(self.name, self.at, frame.wrap(buffer.encode(value)), flush) then
    return self:catch_up()
  end
end

--- Reads the new values. False while the disk is broken.
---@return boolean
function M:is_writable()
  self:catch_up()
  return core.sim_write(self.name, self.at, "", false)
end

--- Makes all earlier writes outlive a power cut.
function M:flush()
  self:catch_up()
  core.sim_write(self.name, self.at, "", true)
end

return M
