--- caller.lua - uses external services on request.

local dozor = require "dozor"
local clock = require "wall_clock"
local postgres = dozor.behaviors.get "postgres"

local M = {}

local jobs = {
  request = function(options) return dozor.http.request(options) end,
  query = function(db) return postgres.query(db, "SELECT 1") end,
  today = function() return clock.today() end,
  mail = function(to) return require("mailer").send(to) end,
  cache = function(key)
    local client = require("cache_client").connect "cache.example"
    client:set(key, 1)
    return client:get(key)
  end,
}

function M.init() return {} end

function M.handle_call(msg)
  local ok, result = pcall(jobs[msg[1]], msg[2])
  return { ok = ok, result = result }
end

return M
