-- A listed child of cluster.lua, or a guest of main.lua. It reports where it runs, and which editions of its spec and of
-- this file it has.
local dozor = require "dozor"

local CODE_EDITION = 0 -- mixed.lua raises it before each reload

local M = {}

function M.init(edition) return { edition = edition } end

function M.handle_call(_, member)
  return { spec = member.edition, code = CODE_EDITION, pid = dozor.self(), node = dozor.node():match "^%w+" }
end

return M
