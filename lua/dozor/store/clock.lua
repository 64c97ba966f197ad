--- clock.lua - makes `dozor.wall_ms` follow PostgreSQL's clock, so that all nodes agree on what is due.

local core = require "dozor.core"
local log = require "dozor.log"
local runtime_settings = require "dozor.runtime.settings"

local M = {}

local TOLERANCE_MS = 1000

--- Takes the time from a reply of the database. The database has read its clock at some moment of the round
--- trip, so the offset changes only if no such moment explains the difference.
---@param database_ms integer Unix ms
---@param sent_at number when the request was sent, on the clock of `core.boot_ms`
function M.follow(database_ms, sent_at)
  local uncertainty_ms = (core.boot_ms() - sent_at) / 2
  local measured_ms = math.floor(database_ms + uncertainty_ms - core.local_wall_ms())
  local function is_plausible(ms) return math.abs(measured_ms - ms) <= TOLERANCE_MS + uncertainty_ms end

  local offset_ms = runtime_settings.get "wall_offset_ms" or 0
  if is_plausible(offset_ms) then return core.set_wall_offset(offset_ms) end

  offset_ms = is_plausible(0) and 0 or measured_ms
  core.set_wall_offset(offset_ms)
  runtime_settings.set("wall_offset_ms", offset_ms)

  if offset_ms == 0 then return log.info "this node's clock agrees with the database's again" end
  local text = "this node's clock is %.1f s %s the database's; alarms and workflows follow the database"
  log.warn(text:format(math.abs(offset_ms) / 1000, offset_ms > 0 and "behind" or "ahead of"))
end

return M
