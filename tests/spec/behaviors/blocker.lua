--- blocker.lua - replies to "worker" with its worker's number. Any other call is a path: the process blocks its worker, creates
--- that file once the turn counts as long, and goes on when the file has been removed.

local dozor = require "dozor"

local M = {}

function M.init() return {} end

function M.handle_call(msg)
  if msg == "worker" then return tostring(dozor.info(dozor.self()).worker) end
  dozor.uv.sleep(100)
  assert(io.open(msg, "w")):close()
  while dozor.uv.fs_stat(msg) do dozor.uv.sleep(1) end
  return "released"
end

return M
