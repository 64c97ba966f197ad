--- locks.lua - asks PostgreSQL which session is blocking a statement or the store. Each question opens a
--- connection of its own, because the others are the ones that wait, and reads only the system catalogue.
--- If the server does not reply in time, the result is the same as without a lock.

local core = require "dozor.core"
local pg_excerpt = require "dozor.pg.excerpt"
local location = require "dozor.store.location"
local log = require "dozor.log"
local pg = require "dozor.pg"
local process = require "dozor.process"

local M = {}

local TIMEOUT_MS = 700
local STORE_PERIOD_MS = 10000

M.STANDBY_WAIT = "the store's commits are waiting for a synchronous standby (SyncRep)"

---@class dozor.pg.Blocker Only a privileged role sees the last four fields for another role's session.
---@field session integer the server's pid; 0 for a prepared transaction
---@field client? string the application's name, or else the role
---@field lock? string for the store, the lock's mode and table
---@field awaits_standby? boolean for the store, whether the session's commit waits for a synchronous standby
---@field state? string such as "idle in transaction"
---@field age_ms? integer of the transaction
---@field statement? string the session's last statement, from excerpt.lua

local COLUMNS =
  [[coalesce(pid, 0) AS session, coalesce(nullif(application_name, ''), usename::text) AS client,
  state, (extract(epoch FROM now() - xact_start) * 1000)::bigint AS age_ms,
  CASE WHEN state IS NOT NULL THEN query END AS statement]]

--- Follows each chain of waits to a session that is not waiting.
local BLOCKERS = ([[WITH RECURSIVE chain (waiter, pid) AS (
    SELECT pid, unnest(pg_blocking_pids(pid)) FROM pg_stat_activity
      WHERE pid = ANY ($1::text::int[]) AND wait_event_type = 'Lock'
    UNION SELECT waiter, unnest(pg_blocking_pids(pid)) FROM chain)
  SELECT DISTINCT ON (waiter) waiter, %s FROM chain LEFT JOIN pg_stat_activity USING (pid)
  WHERE cardinality(pg_blocking_pids(pid)) = 0 ORDER BY waiter, xact_start]]):format(COLUMNS)

--- The store's writes give up after a brief wait, so there may be no waiter to follow. A lock on a whole
--- table blocks them, even while it is only requested. A session that has locked rows has a weak lock on
--- their table, like every writer, so it counts only if its transaction is a second old and is not waiting.
--- A commit that waits for a synchronous standby keeps its locks. It comes first, because no other commit
--- could finish either.
local STORE_BLOCKER = ([[SELECT %s, mode || ' on ' || relname AS lock, awaits_standby
  FROM pg_locks l JOIN pg_class c ON c.oid = l.relation LEFT JOIN pg_stat_activity a USING (pid),
    LATERAL (SELECT mode ~ '^(Share|ShareRowExclusive|Exclusive|AccessExclusive)Lock$' AS is_strong,
      (wait_event = 'SyncRep' AND query_start < now() - interval '1 s') IS TRUE AS awaits_standby) kind
  WHERE locktype = 'relation'
    AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
    AND relkind = 'r' AND relname::text ~ $1 AND pg_table_is_visible(c.oid)
    AND (awaits_standby OR is_strong OR mode IN ('RowShareLock', 'RowExclusiveLock') AND granted
      AND coalesce(xact_start < now() - interval '1 s', state IS NULL)
      AND wait_event_type IS DISTINCT FROM 'Lock' AND wait_event IS DISTINCT FROM 'SyncRep')
  ORDER BY awaits_standby DESC, is_strong DESC, granted DESC, xact_start LIMIT 1]]):format(COLUMNS)

local function open_and_ask(url, sql, parameter, must_be_primary)
  local connection = pg.new(url) ---@cast connection dozor.pg.ConnectionImpl
  connection.source = nil
  connection.keeps_settings = true
  if must_be_primary then connection.settings.target_session_attrs = "read-write" end

  local ok, rows = pcall(connection.query, connection, sql, { parameter }, TIMEOUT_MS)
  connection:close()
  return ok and rows or {}
end

---@return table[]
local function ask(...)
  local ok, rows = pcall(open_and_ask, ...)
  if ok then
    for _, row in ipairs(rows or {}) do
      row.client = row.client and core.printable(row.client:gsub("%s", " "))
      row.statement = row.statement and pg_excerpt.of(row.statement)
    end
  end
  return ok and rows or {}
end

--- Returns the blocker of each of these sessions that is waiting for a lock. Waits.
---@param url string
---@param sessions integer[]
---@return table<integer, dozor.pg.Blocker>
function M.blockers(url, sessions)
  local by_waiter = {}
  for _, row in ipairs(ask(url, BLOCKERS, "{" .. table.concat(sessions, ",") .. "}")) do
    by_waiter[row.waiter] = row
    row.waiter = nil
  end
  return by_waiter
end

--- Returns the session that is most likely blocking this node's store, which must be PostgreSQL. Waits.
---@return dozor.pg.Blocker?
function M.store_blocker()
  local tables = ("^%s_(store|lease|record|request|message|history_.*)$"):format(core.store_prefix or "dozor")
  return ask(location.url(), STORE_BLOCKER, tables, true)[1]
end

--- For example, "session 4711 (psql), idle in transaction, began its transaction 22 s ago: LOCK audit".
---@param blocker dozor.pg.Blocker
---@return string
function M.describe(blocker)
  if blocker.session == 0 then return "a prepared transaction (see pg_prepared_xacts)" end

  local parts = { ("session %d (%s)"):format(blocker.session, blocker.client or "?") }
  parts[#parts + 1] = blocker.state
  if blocker.age_ms then
    parts[#parts + 1] = ("began its transaction %d s ago"):format(blocker.age_ms / 1000)
  end
  return table.concat(parts, ", ") .. (blocker.statement and ": " .. blocker.statement or "")
end

--- The body of "@store_locks", which the store starts when it has to wait. The process keeps its name for
--- STORE_PERIOD_MS, which limits the rate, and shows `dozor status` that a lock is worth looking for.
---@param name string
function M.log_store_blocker(name)
  if not pcall(process.register, name) then return end

  local blocker = M.store_blocker()
  if not blocker then -- a transaction that has locked rows may still be too young
    process.sleep(1000)
    blocker = M.store_blocker()
  end

  if blocker and blocker.awaits_standby then
    log.warn(M.STANDBY_WAIT)
  elseif blocker then
    log.warn(
      "another database session has locked the store",
      { lock = blocker.lock, cause = M.describe(blocker) }
    )
  end

  process.sleep(STORE_PERIOD_MS)
end

return M
