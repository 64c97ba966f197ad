--- slow.lua - the behaviour of "$sql", which lists the slow statements that are running on this node. The
--- first slow statement starts it. It also logs which session is blocking a statement.

local locks = require "dozor.pg.locks"
local log = require "dozor.log"
local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"

local M = {}

local MAX_LISTED = 100

---@class dozor.pg.SlowStatement
---@field pid dozor.Pid the process that is running it
---@field pool? dozor.Pid
---@field pool_name string
---@field url string may contain a password
---@field session? integer the server's pid
---@field text string from excerpt.lua
---@field since number Unix ms
---@field is_logged boolean

function M.init() return { running = {}, monitors = {}, unexplained = {} } end

local function remove(state, pid)
  if state.monitors[pid] then process.demonitor(state.monitors[pid]) end
  state.monitors[pid] = nil
  state.running[pid] = nil
  state.unexplained[pid] = nil
end

---@param statement dozor.pg.SlowStatement
local function log_blocker(statement)
  local blocker = locks.blockers(statement.url, { statement.session })[statement.session]
  if not blocker then return end
  local fields = { pool = statement.pool_name, statement = statement.text, cause = locks.describe(blocker) }
  log.warn("an SQL statement is waiting for a lock", fields)
end

--- The body of a helper. There is one at a time, so that a struggling server gets only one more connection.
local function explain(state)
  local pid, statement = next(state.unexplained)
  while pid do
    state.unexplained[pid] = nil
    log_blocker(assert(statement))
    pid, statement = next(state.unexplained)
  end
  state.is_explaining = false
end

---@param statement dozor.pg.SlowStatement|{ pid: dozor.Pid, has_ended: true }
function M.handle_cast(statement, state)
  remove(state, statement.pid)
  if statement.has_ended then return end

  state.running[statement.pid] = statement
  state.monitors[statement.pid] = process.monitor(statement.pid)

  if not (statement.is_logged and statement.session) then return end
  state.unexplained[statement.pid] = statement
  if state.is_explaining then return end
  state.is_explaining = true
  spawn.hidden(function() explain(state) end)
end

function M.handle_info(down, state) remove(state, down.pid) end

--- Replies with the oldest statements, oldest first.
function M.handle_call(_, state) return util.first(util.sorted_values(state.running, "since"), MAX_LISTED) end

return M
