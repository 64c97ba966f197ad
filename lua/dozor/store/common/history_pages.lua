--- history_pages.lua - reads a page of a history, for `dozor.history` and `dozor history`.

local core = require "dozor.core"
local store_operations = require "dozor.store.common.operations"

local M = {}

---@alias dozor.store.ReadHistory fun(after_seq: integer, limit: integer, is_descending: boolean): table

--- Returns the seq after which the rows are no older than `since`. The time has no index, so this bisects.
local function seq_before(read, since)
  local last = read(store_operations.LAST_SEQ, 1, true).rows[1]
  local low, high = 0, last and last.seq or 0
  while low < high do
    local middle = math.floor((low + high) / 2)
    local row = read(middle, 1, false).rows[1]
    if row and row.at < since then
      low = row.seq
    else
      high = middle
    end
  end
  return low
end

--- Gives the flag of a row or a change its public name. It is saved as `is_cut`.
local function rename_flag(part)
  part.is_truncated = part.is_cut
  part.is_cut = nil
end

--- Returns a page of rows, and the value of `options.after` for the next page, if there may be one.
---@param read dozor.store.ReadHistory runs the operation `read_history` for the record
---@param options dozor.HistoryPageOptions with a `limit`
---@return dozor.HistoryRow[] rows
---@return integer? cursor
function M.read(read, options)
  local is_descending, since = options.descending == true, options.since
  local after_seq = options.after
  if is_descending then
    after_seq = after_seq or store_operations.LAST_SEQ
  elseif since and (after_seq or 0) == 0 then
    after_seq = seq_before(read, since)
  end

  local page, rows = read(after_seq or 0, options.limit, is_descending), {}
  for _, saved in ipairs(page.rows) do
    local is_too_old = since and saved.at < since
    if is_too_old and is_descending then return rows, nil end

    if not is_too_old then
      local row = core.unpack(saved.body, true)[4]
      row.seq = saved.seq
      row.at = saved.at

      if row.is_cut then
        rename_flag(row)
        for _, change in pairs(row.changes or {}) do
          rename_flag(change)
        end
      end

      rows[#rows + 1] = row
    end
  end

  return rows, page.has_more and page.rows[#page.rows].seq or nil
end

return M
