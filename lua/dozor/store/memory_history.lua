--- memory_history.lua - the histories of the memory engine. See operations.lua.

local core = require "dozor.core"
local common = require "dozor.store.operations"

local M = {}
M.__index = M

local NEVER = math.huge

function M.new() return setmetatable({ by_id = {} }, M) end

--- `first` and `last` enclose the numbers of a history's rows. Nothing of it expires before `due_at`.
local function history_of(self, id, next_seq)
  local history = self.by_id[id]
    or { rows = {}, expiries = {}, first = next_seq, last = next_seq - 1, due_at = NEVER }
  self.by_id[id] = history
  return history
end

---@param change dozor.store.HistoryChange
---@param now_ms number
function M:apply(change, now_ms)
  local at, saved_seq = math.floor(now_ms), change.last_seq - #change.rows
  local history = history_of(self, change.id, saved_seq + 1)
  for i, body in ipairs(change.rows) do
    local expires_at = change.keep_ms and at + change.keep_ms or NEVER
    history.rows[saved_seq + i] = { at = at, body = body, expires_at = expires_at }
    history.last = saved_seq + i
    history.due_at = math.min(history.due_at, expires_at)
  end
  for seq, body in pairs(change.replaced or {}) do
    if history.rows[seq] then history.rows[seq].body = body end
  end
  for through_seq, keep_ms in pairs(change.expiries or {}) do
    history.expiries[through_seq] = keep_ms and at + keep_ms or nil
    history.due_at = math.min(history.due_at, history.expiries[through_seq] or NEVER)
  end
end

--- Returns the result of `read_history`.
---@param id? string
function M:read(id, after_seq, limit, is_descending)
  local history, page = self.by_id[id], common.new_history_page(limit, common.READ_BYTES)
  if not history then return page.result end
  local from, to, step = math.max(after_seq + 1, history.first), history.last, 1
  if is_descending then
    from = math.min(after_seq - 1, history.last)
    to = history.first
    step = -1
  end
  for seq = from, to, step do
    local row = history.rows[seq]
    if row and page.add({ seq = seq, at = row.at, body = row.body }, core.stored_size(row.body)) then
      break
    end
  end
  return page.result
end

local function purge(history, now_ms)
  local through = 0
  history.due_at = NEVER
  for through_seq, expires_at in pairs(history.expiries) do
    if expires_at <= now_ms then
      through = math.max(through, through_seq)
      history.expiries[through_seq] = nil
    else
      history.due_at = math.min(history.due_at, expires_at)
    end
  end
  for seq, row in pairs(history.rows) do
    if seq <= through or row.expires_at <= now_ms then
      history.rows[seq] = nil
    else
      history.due_at = math.min(history.due_at, row.expires_at)
    end
  end
  while history.first <= history.last and not history.rows[history.first] do
    history.first = history.first + 1
  end
end

--- Deletes everything that has expired at once, like `purge_requests` in memory.lua.
function M:purge(now_ms)
  for id, history in pairs(self.by_id) do
    if history.due_at <= now_ms then purge(history, now_ms) end
    if not next(history.rows) and not next(history.expiries) then self.by_id[id] = nil end
  end
end

return M
