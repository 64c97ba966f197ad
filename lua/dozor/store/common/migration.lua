--- migration.lua - converts a store of the previous format, inside a transaction that its caller has begun.
--- A new table or index needs no statement here, because the current schema is applied.

local M = {}

--- Finds a workflow of dozor 0.2 that 0.3 has never changed. Its field names are split, because they do not
--- take the prefix of the tables.
local UNCONVERTED_WORKFLOW = [[SELECT supervisor, id FROM dozor_record
  WHERE CAST(state AS text) LIKE '%"dozor' || '_history":%'
    OR CAST(state AS text) LIKE '%"dozor' || '_run":%"unsaved_rows":%' LIMIT 1]]

---@alias dozor.store.Run fun(statement: string): table[] returns the statement's rows

--- Raises if a store of the previous format has data from an even earlier one.
---@param run dozor.store.Run
function M.check(run)
  local found = run(UNCONVERTED_WORKFLOW)[1]
  if not found then return end
  local text = "the workflow %s/%s has not changed since dozor 0.2. With dozor 0.3 running, convert it with "
    .. "`dozor workflows pause` and then `resume`, which also take --all; retry or forget a failed workflow"
  error({ message = text:format(found.supervisor, found.id), fatal = true }, 0)
end

--- Returns the number of records.
---@param run dozor.store.Run
---@param apply_schema fun() creates whatever the current schema has and the store lacks
---@return integer
function M.convert(run, apply_schema)
  M.check(run)
  run "ALTER TABLE dozor_record ADD COLUMN $RECEIPTS_COLUMN"
  run "ALTER TABLE dozor_record ADD COLUMN $FLAG_COLUMN"
  run "$DROP_CHANGED" -- what the schema cannot replace in place
  apply_schema()
  run "ALTER TABLE dozor_store ADD COLUMN oldest_version TEXT"
  run "UPDATE dozor_store SET format = $FORMAT, oldest_version = '$OLDEST_VERSION'"
  return run("SELECT count(*) AS count FROM dozor_record")[1].count
end

return M
