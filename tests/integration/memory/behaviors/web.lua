--- web.lua - routes that take memory in different ways. The slow one waits until the file $GATE exists.

local dozor = require "dozor"

local M = {}

-- Without the scale, thousands of waiting handlers would take all the time of an emulated machine.
local POLL_MS = 300 * (os.getenv "DOZOR_TEST_TIME_SCALE" or 1)

function M.init() return { history = {} } end

local cache = {}

--- Keeps almost half of the container, and then makes more garbage than fits.
local function churn()
  for i = 1, 280000 do cache[i] = { id = i, name = "n" .. i } end
  for i = 1, 1000000 do _G.garbage = { i, i, i, i, i, i, i, i } end
  return tostring(#cache)
end

local function wait_for_gate(request)
  repeat dozor.sleep(POLL_MS) until dozor.uv.fs_access(os.getenv "GATE", "r")
  return { count = #request.json }
end

M.handle_call = dozor.http.routes {
  ["GET /"] = function() return "up" end,
  ["GET /churn"] = churn,
  ["GET /documents/:id"] = function(request)
    return dozor.call(dozor.address("documents", request.params.id), "view", 600000) .. "\n"
  end,
  ["GET /reports/:id"] = function(request) return request.params.id:rep(500000) end,
  ["POST /slow"] = wait_for_gate,

  ["GET /remember"] = function(_, session)
    for i = 1, 1000 do table.insert(session.history, { i }) end
    return "remembered"
  end,
}

return M
