--- statements.lua - measures the statements of pg.lua, and reports the slow ones: to the log, and to the
--- process "$sql" (slow.lua), which lists them for operators. Every statement passes through `begin` and
--- `finish`, even if its process is killed.

local core = require "dozor.core"
local pg_excerpt = require "dozor.pg.excerpt"
local io = require "dozor.runtime.io"
local log = require "dozor.log"
local metrics = require "dozor.runtime.metrics"
local pool_names = require "dozor.runtime.pool_names"
local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"
local timings = require "dozor.runtime.timings"
local util = require "dozor.runtime.util"

local M = { LIST = "$sql" }

local SLOW_MS = 1000
local PERIOD_MS, MAX_LOGGED = 10000, 10 -- in each period, a worker logs this many different statements
local BUCKETS = { 0.00025, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30 }
local COMMANDS =
  util.set_of { "SELECT", "INSERT", "UPDATE", "DELETE", "MERGE", "CALL", "BEGIN", "COMMIT", "ROLLBACK" }
local CODES = 8 -- the number of error codes with which a statement can end

---@class dozor.pg.Source where statements come from
---@field url string
---@field pool? dozor.Pid
---@field labels? { pool: string } set by the first statement

---@class dozor.pg.Statement
---@field source dozor.pg.Source
---@field sql string
---@field began_ms number
---@field slow_at? number when the statement becomes slow; nil after `report_slow`
---@field logged_text? string
---@field has_span? true

local durations, failures, slow

local function define_metrics()
  durations = metrics.define("histogram", "dozor_sql_duration_seconds", {
    help = "Time that an SQL statement takes, without its wait in the pool's queue.",
    labels = { "pool" },
    buckets = BUCKETS,
    max_series = pool_names.MAX_POOLS,
  })
  failures = metrics.define("counter", "dozor_sql_failures_total", {
    help = "SQL statements that have failed or have been cancelled, by error code.",
    labels = { "pool", "code" },
    max_series = pool_names.MAX_POOLS * CODES,
  })
  slow = metrics.define("gauge", "dozor_sql_slow_statements", {
    help = "SQL statements that have been running for more than a second.",
    labels = { "pool" },
    max_series = pool_names.MAX_POOLS,
  })
end

local period = { ends_ms = 0 }
local left_out = 0

--- Applies the rate limit, and logs a slow statement. Returns false if the line is suppressed.
local function log_slow(pool, text)
  local now, key = core.now(), pool .. " " .. text
  if now >= period.ends_ms then period = { ends_ms = now + PERIOD_MS, count = 0, is_logged = {} } end
  if period.is_logged[key] or period.count == MAX_LOGGED then
    left_out = left_out + 1
    return false
  end
  period.is_logged[key] = true
  period.count = period.count + 1

  local fields = { pool = pool, statement = text, left_out = left_out > 0 and left_out or nil }
  left_out = 0
  log.warn("an SQL statement has been running for more than a second", fields)
  return true
end

local function add_to_list(entry)
  if not core.whereis_dest(M.LIST) then -- another process may be faster
    pcall(spawn.hidden, "dozor.pg.slow", {}, { name = M.LIST, rank = "service" })
  end
  process.cast(M.LIST, entry)
end

--- Call once, when the time `statement.slow_at` has come. Waits briefly.
---@param statement dozor.pg.Statement
---@param session? integer the server's pid for the connection, if that is open
function M.report_slow(statement, session)
  local source, text = statement.source, pg_excerpt.of(statement.sql)
  statement.slow_at = nil
  slow:inc(1, source.labels)
  if log_slow(source.labels.pool, text) then statement.logged_text = text end

  add_to_list {
    pid = core.self(),
    pool = source.pool,
    pool_name = source.labels.pool,
    url = source.url,
    session = session,
    text = text,
    since = core.wall_ms() - (core.now() - statement.began_ms),
    is_logged = statement.logged_text ~= nil,
  }
end

--- Does not wait, and needs no running process.
local function record(statement, code)
  local labels, took_ms = statement.source.labels, core.now() - statement.began_ms
  durations:observe(took_ms / 1000, labels)
  if code then failures:inc(1, { pool = labels.pool, code = code }) end
  if not statement.slow_at then slow:dec(1, labels) end

  if not statement.logged_text then return end
  log.warn("a slow SQL statement has ended", {
    pool = labels.pool,
    statement = statement.logged_text,
    duration_ms = math.floor(took_ms),
    outcome = code or "ok",
  })
end

local function record_cancelled(statement) record(statement, "cancelled") end

--- The span follows OpenTelemetry's semantic conventions for databases, and has none of the statement's text.
local function begin_span(statement)
  local word = (statement.sql:match "^%s*(%a+)" or ""):upper()
  local command = COMMANDS[word] and word or nil
  core.begin_measurement(timings.CLIENT)
  core.describe_span(command or "postgresql", "db.system.name", "postgresql", "db.operation.name", command)
  statement.has_span = true
end

--- May wait.
---@param source dozor.pg.Source
---@param sql string
---@return dozor.pg.Statement
function M.begin(source, sql)
  if not slow then define_metrics() end -- `slow` is defined last
  if not source.labels then
    local pool = source.pool
    source.labels = { pool = pool and pool_names.of(pool, process.info(pool)) or pool_names.NONE }
    slow:inc(0, source.labels)
  end

  local now = core.now()
  local statement = { source = source, sql = sql, began_ms = now, slow_at = now + SLOW_MS }
  io.resources()[statement] = record_cancelled
  if core.is_recording() then begin_span(statement) end
  return statement
end

---@param statement dozor.pg.Statement
---@param code? string the code of its error
function M.finish(statement, code)
  io.resources()[statement] = nil
  if statement.has_span then core.end_measurement(code) end
  record(statement, code)
  if not statement.slow_at then process.cast(M.LIST, { pid = core.self(), has_ended = true }) end
end

return M
