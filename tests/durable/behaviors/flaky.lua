--- A durable child that takes 3 s to fail in `init` if its id begins with "bad".
local dozor = require "dozor"

local M = { durable = true }

function M.init(id)
  if not id:find "^bad" then return {} end
  dozor.sleep(3000)
  error "a planned failure"
end

function M.handle_call() return true end

function M.handle_cast() end

return M
