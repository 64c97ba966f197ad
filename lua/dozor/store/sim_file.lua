--- sim_file.lua - an append-only list of values in a file that outlives simulated hosts. Every host can read
--- the list and append to it.

local core = require "dozor.core"
local buffer = require "string.buffer"
local frame = require "dozor.store.common.frame"

local M = {}
M.__index = M

---@param name "store"|"notes"|"stubs" "store" is on the node's store disk; the others belong to the whole run
---@param apply fun(value: any): any is called once for each value, in order. It must not wait, or another
---   host could append between the read and the write of `add`
function M.open(name, apply) return setmetatable({ name = name, apply = apply, at = 0 }, M) end

--- Reads the new values, and returns the result of `apply` for the last one. A power cut may have left a
--- partial value, which `add` overwrites.
---@return any
function M:catch_up()
  local input, last = buffer.new():put(core.sim_read(self.name, self.at)), nil
  for bytes in frame.next, input do
    self.at = self.at + 4 + #bytes
    last = self.apply(frame.decode(bytes))
  end
  return last
end

--- Appends a value, and returns the result of `apply` for it. Returns nil if the write has failed or its
--- outcome is unknown.
---@param value any
---@param flush boolean true if the value must survive a power cut
---@return any
function M:add(value, flush)
  self:catch_up()
  if core.sim_write(self.name, self.at, frame.encode(value), flush) then return self:catch_up() end
end

--- Reads the new values, and returns false if the disk is broken.
---@return boolean
function M:is_writable()
  self:catch_up()
  return core.sim_write(self.name, self.at, "", false)
end

--- Makes all earlier writes survive a power cut.
function M:flush()
  self:catch_up()
  core.sim_write(self.name, self.at, "", true)
end

return M
