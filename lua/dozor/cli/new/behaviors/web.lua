--- web.lua - what each HTTP connection runs.

local dozor = require "dozor"

local M = {}

local function is_page(name)
  for _, child in ipairs(dozor.behaviors.get("pages").children) do
    if child.global == name then return true end
  end
end

--- A page that starts again is away for a moment. Its visitors wait, a second at most.
local function ask(page, msg)
  for _ = 1, 100 do
    local ok, answer = pcall(dozor.call, page, msg)
    if ok then return answer end
    -- a crash is not repeated
    if answer.code ~= "noproc" and answer.reason ~= "shutdown" then error(answer) end
    dozor.sleep(10)
  end
  return dozor.http.response { status = 503, body = "This page is down. Try again soon.\n" }
end

function M.init() return {} end

M.handle_call = dozor.http.routes {
  ["GET /:page"] = function(request)
    local page = request.params.page
    if is_page(page) then return ask(page, { visitor = request.query.visitor }) end
    return nil -- 404
  end,
}

return M
