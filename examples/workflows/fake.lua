--- fake.lua - a fake of the outside service, which fails the first attempt of every step after its effect.

local test = require "dozor.test"

local M = {}

--- `answer(path, json)` returns the body of a response, or false to refuse.
--- Returns the paths that have had an effect.
function M.start(answer)
  local effects, bodies = {}, {}
  test.http(function(request)
    local path, key = request.url:match "%.org(.*)", request.headers["idempotency-key"]
    if bodies[key] then return { status = 200, json = bodies[key] } end
    local body = answer and answer(path, request.json)
    if body == false then return { status = 422 } end
    bodies[key] = body or {}
    table.insert(effects, path)
    return { status = 503 }
  end)
  return effects
end

return M
