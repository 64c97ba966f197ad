--- history_check.lua - the simulator's own check of histories. It follows the saves that the simulated store
--- commits, with its own bookkeeping, and fails the run if a history gets a gap or a duplicate, or if its
--- rows are left without a record.

local core = require "dozor.core"

local M = {}

local NAME = "every history has no gap and no duplicate"

local function fail(text, ...) core.sim_failed(core.sim_check(NAME), text:format(...)) end

---@param last_seqs table<string, integer> by history id
---@param save dozor.store.Save that has just been applied
---@param previous_id? string the record's history before the save
local function check_save(last_seqs, save, previous_id)
  local change = save.history
  if not save.value and (change or previous_id) and not (change and change.is_retired) then
    fail("%s has a history, but no state", save.key)
  end
  if not change then return end
  if previous_id and previous_id ~= change.id then fail("%s has abandoned its history", save.key) end
  if change.is_retired then return end
  local first, expected = change.last_seq - #change.rows + 1, (last_seqs[change.id] or 0) + 1
  if first < expected then fail("the history of %s has the row %d twice", save.key, first) end
  if first > expected then fail("the history of %s lacks the row %d", save.key, expected) end
  last_seqs[change.id] = change.last_seq
end

--- Returns an engine that commits to `records`, and checks each save.
---@param records table the memory engine
---@return table
function M.wrap(records)
  local checked, last_seqs = setmetatable({}, { __index = records }), {}
  function checked.commit(_, batch)
    if not core.sim_phase() then return records:commit(batch) end -- under `dozor test`
    local results = {}
    for i, operation in ipairs(batch) do
      local record = operation[1] == "save" and records.records[operation.key] or nil
      local version, previous_id = record and record.version, record and record.history_id
      results[i] = records:commit({ operation })[1]
      if record and record.version ~= version then check_save(last_seqs, operation, previous_id) end
    end
    return results
  end
  return checked
end

return M
