--- borrower.lua - routes that refer to a module's data while they wait for the process "gate".

local dozor = require "dozor"
local table_new = require "table.new"

local in_flight, cache = {}, nil

local function register()
  local context = { rows = table_new(2 ^ 17, 0) }
  in_flight[context] = true
  dozor.call("gate", "pass", "infinity")
  in_flight[context] = nil
  return "served"
end

local function read_cache()
  cache = cache or { rows = table_new(57 * 2 ^ 17, 0) }
  local shared = cache
  dozor.call("gate", "pass", "infinity")
  cache = nil
  return "served " .. #shared.rows
end

return { init = function() return {} end, handle_call = dozor.http.routes { ["GET /register"] = register, ["GET /cache"] = read_cache } }
