--- flagged.lua - finds the failed workflows and the large records in this node's store. They are read through
--- an index, so other records cost nothing.

local store = require "dozor.store.client"
local store_operations = require "dozor.store.common.operations"
local records = require "dozor.inspect.records"
local root_of = require("dozor.runtime.path").root_of
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

---@class dozor.inspect.Flagged the records of one root supervisor that have the same flag
---@field flag "large"|"step"|"other" see `list_flagged` in store/common/operations.lua
---@field supervisor string
---@field count integer
---@field is_partial boolean the count is a lower bound
---@field since number when the oldest of the counted records was saved, in Unix ms
---@field example string the path of the newest
---@field size integer of the example, in bytes
---@field cause? string why the example has failed

--- Describes the group with which a page begins.
---@return dozor.inspect.Flagged
local function first_group(rows)
  local newest = rows[1]
  local group = { flag = newest.flag, supervisor = root_of(newest.key), count = 0, since = newest.at }
  for _, row in ipairs(rows) do
    if row.flag ~= group.flag or root_of(row.key) ~= group.supervisor then break end
    group.count = group.count + 1
    group.since = math.min(group.since, row.at)
    if row.at > newest.at then newest = row end
  end

  group.is_partial = group.count == store_operations.FLAGGED_PAGE
  group.example = newest.key
  group.size = newest.size

  local workflow = group.flag ~= "large" and workflow_records.read(newest.key)
  if workflow and workflow.error ~= nil then group.cause = workflow_records.cause_of(workflow) end
  return group
end

--- Reads this node's store, which must be open. Raises if it is unavailable.
---@return { groups: dozor.inspect.Flagged[], is_shared: boolean }
function M.totals()
  local groups, flag, after = {}, "", ""
  while true do
    local rows = records.inspect("list_flagged", flag, after)
    if not rows[1] then return { groups = groups, is_shared = store.shared() } end

    table.insert(groups, first_group(rows))
    flag, after = rows[1].flag, root_of(rows[1].key) .. "0" -- "0" is the byte after "/"
  end
end

return M
