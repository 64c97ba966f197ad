--- sql.lua - finds this node's slow SQL statements and the locks on its store, and describes them for
--- `dozor status` and `dozor why`.

local core = require "dozor.core"
local store = require "dozor.store.client"
local locks = require "dozor.pg.locks"
local nodes = require "dozor.control.nodes"
local pool = require "dozor.pool"
local process = require "dozor.process"
local statements = require "dozor.pg.statements"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local POOLS, SHOWN = 5, 5 -- how many pools are examined, and how many different statements of each are shown
local REPLY_MS = 250

---@class dozor.inspect.SlowPool
---@field name string
---@field pid? dozor.Pid nil for the connections outside any pool
---@field queued integer the calls that are waiting for a connection
---@field statements dozor.inspect.SlowStatement[] the blocked ones first, and then the oldest

---@class dozor.inspect.SlowStatement the running statements that have the same text
---@field text string
---@field count integer
---@field since number Unix ms, of the oldest
---@field blocker? dozor.pg.Blocker

---@param running dozor.pg.SlowStatement[] of one pool
---@return dozor.inspect.SlowPool
local function describe_pool(running)
  local first, sessions = running[1], {}
  for _, statement in ipairs(running) do
    sessions[#sessions + 1] = statement.session
  end

  local stats = first.pool and nodes.try(pool.stats, first.pool, REPLY_MS)
  local blockers, list = locks.blockers(first.url, sessions), {}
  for i, group in ipairs(util.group_by(running, function(statement) return statement.text end)) do
    list[i] = { text = group[1].text, count = #group, since = group[1].since }
    for _, statement in ipairs(group) do
      list[i].blocker = list[i].blocker or blockers[statement.session]
    end
  end

  table.sort(list, function(a, b)
    if (a.blocker == nil) ~= (b.blocker == nil) then return a.blocker ~= nil end
    return a.since < b.since
  end)

  local queued = stats and stats.queued or 0
  return { name = first.pool_name, pid = first.pool, queued = queued, statements = util.first(list, SHOWN) }
end

--- Returns the pools of this node that are running slow statements. Costs nothing if there are none.
---@param only? dozor.Pid a pool
---@return dozor.inspect.SlowPool[]
function M.slow_pools(only)
  if not core.whereis_dest(statements.LIST) then return {} end

  local ok, running = pcall(process.call, statements.LIST, "list", REPLY_MS)
  local groups = util.group_by(ok and running or {}, function(statement)
    if not only or statement.pool == only then return statement.pool or statement.url end
  end)
  return nodes.run_all(util.first(groups, POOLS), describe_pool)
end

--- Returns the session that has locked this node's store, if the store has recently had to wait.
---@param has_failed boolean
---@return dozor.pg.Blocker?
function M.store_blocker(has_failed)
  if store.may_be_locked(has_failed) then return locks.store_blocker() end
end

--- Describes a slow statement, as in "2 statements have been running for up to 12 s: SELECT 1".
---@param statement dozor.inspect.SlowStatement
---@param most integer bytes of the statement
---@return string
function M.statement_text(statement, most)
  local subject = statement.count == 1 and "a statement has" or statement.count .. " statements have"
  local doing = statement.blocker and "waiting for a lock" or "running"
  local bound = statement.count == 1 and "" or "up to "
  local took = text.duration(core.wall_ms() - statement.since)
  return ("%s been %s for %s%s: %s"):format(subject, doing, bound, took, text.line(statement.text, most))
end

---@param slow dozor.inspect.SlowPool
function M.print(out, slow)
  for _, statement in ipairs(slow.statements) do
    out("  %s\n", M.statement_text(statement, 400))
    if statement.blocker then out("    blocked by %s\n", locks.describe(statement.blocker)) end
  end

  if slow.queued > 0 then
    out("  %s waiting for a connection\n", text.plural(slow.queued, "call is", "calls are"))
  end
end

return M
