--- restore.lua - `dozor state restore BACKUP [--store WHERE]`. It runs while the store's host is stopped.

local uv = require "luv"
local files = require "dozor.store.files"

local function refuse(text, ...) error({ misuse = text:format(...) }, 0) end

--- Returns the store's file: `where` itself, or the only store in the directory `where`.
local function file_of(where)
  if where:find "://" then
    refuse "only SQLite stores can be restored with this command; for PostgreSQL use pg_restore or psql"
  end
  if where:find "%.db$" then return where end
  local found = {}
  for _, path in ipairs(require("dozor.cli.running").paths_in(where)) do
    found[#found + 1] = path:match "([^/]*%.db)%.lock$"
  end
  if #found == 1 then return where .. "/" .. found[1] end
  local form = "%s contains %s; specify a store file, which is named after its node or script: --store %s/%s"
  refuse(form, where, #found == 0 and "no store" or "several stores", where, found[1] or "main.db")
end

---@param backup string?
---@param where string? the option --store
---@return integer exit_code
return function(backup, where)
  if not backup then refuse "missing backup file; usage: dozor state restore FILE [--store WHERE]" end
  local path = file_of(where or "dozor-state")
  uv.fs_mkdir(path:match "^(.*)/" or ".", 448) -- rwx for the owner
  local ok, aside = pcall(files.restore, backup, path) ---@type boolean, any
  if not ok and type(aside) ~= "table" then error(aside, 0) end
  if not ok then refuse("nothing was restored: %s", aside.message) end
  print(("restored %s from %s"):format(path, backup))
  if aside then print("the previous records were saved in " .. aside) end
  return 0
end
