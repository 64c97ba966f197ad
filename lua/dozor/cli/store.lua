--- store.lua - the subcommands of `dozor state` that work on a store without asking a host. Each
--- function takes the command's words and options, and returns the exit code.

local luv = require "luv"
local files = require "dozor.store.sqlite.files"
local notes = require "dozor.store.sqlite.notes"
local postgres = require "dozor.store.postgres.engine"
local postgres_admin = require "dozor.store.postgres.admin"

local M = {}

local PROGRESS_NS = 1e9

local function refuse(text, ...) error({ misuse = text:format(...) }, 0) end

local function refuse_extra(word)
  if word then refuse("unexpected argument '%s'; use --store to specify the store", word) end
end

--- Returns the result of a function of the store, or refuses the command with its error.
local function attempt(consequence, fn, ...)
  local ok, result = pcall(fn, ...) ---@type boolean, any
  if not ok and type(result) ~= "table" then error(result, 0) end
  if not ok then refuse("%s: %s", consequence, result.message) end
  return result
end

--- Returns the names of the stores in a directory.
local function stores_in(directory)
  local found = {}
  for _, path in ipairs(require("dozor.cli.running").paths_in(directory)) do
    found[#found + 1] = ("/" .. path):match "/([^/]*%.db)%.lock$"
  end
  return found
end

--- Returns the store's file: `where` itself, or the only store in the directory `where`.
local function file_of(where)
  if where:find "%.db$" then return where end
  local found = stores_in(where)
  if #found == 1 then return where .. "/" .. found[1] end

  local form = "%s contains %s; specify a store file, which is named after its node or script: --store %s/%s"
  refuse(form, where, #found == 0 and "no store" or "several stores", where, found[1] or "main.db")
end

local function prefix_of(options)
  local prefix = options.prefix or "dozor"
  if #prefix > 40 or not prefix:find "^%l[%l%d_]*$" then
    refuse "--store-prefix must be up to 40 characters from a-z, 0-9 and _, starting with a letter"
  end
  return prefix
end

local function restore_to_postgres(file, options)
  local backup, printed_ns = files.open_backup(file, prefix_of(options)), luv.hrtime()
  local settings = { url = options.store, prefix = options.prefix or backup.prefix }

  local ok, err = pcall(postgres_admin.restore, settings, backup, function(name, done, total)
    if done < total and luv.hrtime() - printed_ns < PROGRESS_NS then return end
    printed_ns = luv.hrtime()
    io.stderr:write(("%s_%s: %d of %d rows\n"):format(settings.prefix, name, done, total))
  end)

  backup:close()
  if not ok then error(err, 0) end
end

local function write_note(path, text)
  local err = notes.write(path, text)
  if err then refuse("cannot write %s: %s", path, err) end
end

function M.restore(words, options)
  local backup = words[2] or refuse "missing backup file; usage: dozor state restore FILE [--store WHERE]"
  refuse_extra(words[3])

  if options.store and options.store:find "://" then
    attempt("nothing was restored", restore_to_postgres, backup, options)
    print("restored the PostgreSQL store from " .. backup)
    return 0
  end

  local path = file_of(options.store or "dozor-state")
  luv.fs_mkdir(path:match "^(.*)/" or ".", 448) -- rwx for the owner
  local aside = attempt("nothing was restored", files.restore, backup, path)
  write_note(path .. ".here", notes.OPENED) -- a backup without records counts too
  os.remove(path .. ".unused")

  print(("restored %s from %s"):format(path, backup))
  if aside then print("the previous records were saved in " .. aside) end
  return 0
end

--- Returns the file that `keep` means by a directory. Refuses if only hosts with other files have used it.
local function default_file(directory)
  local other
  for _, path in ipairs(require("dozor.cli.running").paths_in(directory)) do
    local name = path:match "/([^/]*%.db)[^/]*$"
    if name == "cluster.db" then return directory .. "/cluster.db" end
    other = name or other
  end

  if other then
    refuse("%s has no cluster.db; specify the file, as in --store %s/%s", directory, directory, other)
  end
  return directory .. "/cluster.db"
end

--- Makes a file the cluster's store (store/one_file.lua), whether or not it exists and its node is running.
function M.keep(words, options)
  refuse_extra(words[2])
  local where = options.store or os.getenv "DOZOR_STORE" or "dozor-state"
  if where:find "://" or where == "memory" then
    refuse "`dozor state keep` applies only to an SQLite store"
  end

  local path = where:find "%.db$" and where or default_file(where)
  luv.fs_mkdir(path:match "^(.*)/" or ".", 448) -- rwx for the owner
  write_note(path .. ".here", luv.fs_stat(path) and notes.OPENED or "")
  write_note(path .. ".unused", "")

  local holder = (notes.read(path .. ".elsewhere") or ""):match "%S+"
  if holder then
    print(("the cluster's file was last seen on %s; its state will not be used"):format(holder))
  end
  print(path .. " is the cluster's store; do not run this command on another machine")
  return 0
end

function M.schema(words, options)
  refuse_extra(words[2])
  print(table.concat(postgres.schema(prefix_of(options)), ";\n") .. ";")
  return 0
end

return M
