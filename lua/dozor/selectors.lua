--- selectors.lua - `dozor.selectors`: named functions that choose a node for a child. A spec refers to one as
--- `node_selector = "name"`.

local core = require "dozor.core"
local check = require "dozor.check"
local sources = require "dozor.runtime.release.sources"

local M = {}

--- Registers a selector on this node. It runs as a process on this worker. See _meta/dozor.lua.
---@param name string
---@param fn fun(nodes: dozor.NodeRecord[], child_id: string): string?
function M.register(name, fn)
  check.text("name", name)
  check.func("selector", fn)
  if sources.note_once(("registers the selector '%s'"):format(name)) then return end
  if not core.register_selector(name, fn) then
    check.fail("name", "different from the names of built-in and registered selectors", name)
  end
end

return M
