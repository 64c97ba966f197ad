--- neighbours.lua - finds saved state that a rename has left behind. An SQLite file is named after a node, a
--- script or a config, so a rename gives the host a new, empty file beside the old one. This module also
--- runs outside a host.
---
--- A new file gets the note NAME.db.unused. It lists the root supervisors that had saved state in the unused
--- files of the directory at that time, and these must not start on the new file. `dozor state restore`
--- removes the note, and `dozor state keep` empties it.

local file_lock = require "dozor.store.common.file_lock"
local luv = require "luv"
local notes = require "dozor.store.sqlite.notes"
local sqlite = require "dozor.store.sqlite.engine"
local util = require "dozor.runtime.util"

local M = {}

---@class dozor.store.Neighbour an unused file that has saved state
---@field name string its name in the directory
---@field changed_s number the Unix time of its last change
---@field roots string[] the paths of the root supervisors that have saved state in it

local function directory_of(path) return path:match "^.*/" or "./" end

local function encode(word) return util.percent_encode(word, "[%c %%]") end

--- Whether a running host has the store open.
---@param path string the database file
---@return boolean
function M.is_in_use(path)
  local fd = luv.fs_open(path .. ".lock", "r", 0)
  local is_locked = fd ~= nil and file_lock.flock(fd, file_lock.EX + file_lock.NB) ~= 0
  if fd then luv.fs_close(fd) end
  return is_locked
end

--- Whether the file is that of another config of the project, which has therefore not been renamed.
local function has_own_config(settings, directory, name)
  if not (settings.project and luv.fs_stat(directory .. name .. ".nodes")) then return false end
  return luv.fs_stat(settings.project .. "/" .. name:gsub("db$", "lua")) ~= nil
end

--- A reader may leave an empty log, whose time says nothing about the records.
local function last_change_s(path)
  local file, log = luv.fs_stat(path), luv.fs_stat(path .. "-wal")
  local stat = log and log.size > 0 and log or file
  return stat and stat.mtime.sec + stat.mtime.nsec / 1e9 or 0
end

--- Returns the unused files with saved state in the directory of a file that does not exist yet. The latest
--- comes first, because a restore after an earlier rename has left an outdated one.
---@param settings dozor.store.Settings
---@param on_error fun(message: string) is told why a file or the directory cannot be read, and may raise
---@return dozor.store.Neighbour[]
function M.find(settings, on_error)
  local directory, found = directory_of(settings.path), {}
  local entries, err = luv.fs_scandir(directory)
  if not entries then
    on_error(err)
    return found
  end

  for name in luv.fs_scandir_next, entries do
    local is_unused = name:find "%.db$" and not M.is_in_use(directory .. name)
    if is_unused and not has_own_config(settings, directory, name) then
      local changed_s = last_change_s(directory .. name)
      local roots, problem = sqlite.read_file(directory .. name, settings.prefix, sqlite.saved_roots)
      if problem then on_error(problem) end
      if roots and roots[1] then
        table.insert(found, { name = name, roots = roots, changed_s = changed_s })
      end
    end
  end

  table.sort(found, function(a, b) return a.changed_s > b.changed_s end)
  return found
end

--- Returns the text of NAME.db.unused.
---@param found dozor.store.Neighbour[]
---@return string
function M.note_of(found)
  local lines = {}
  for _, neighbour in ipairs(found) do
    for _, root in ipairs(neighbour.roots) do
      table.insert(lines, ("%s %s\n"):format(encode(root), encode(neighbour.name)))
    end
  end
  return table.concat(lines)
end

--- Returns why a root supervisor must not use a file, or nil if it may. The refusal ends when the other file
--- is moved away.
---@param path string the database file
---@param note string the text of its NAME.db.unused
---@param root string the supervisor's path
---@return string?
function M.refusal(path, note, root)
  for listed, name in note:gmatch "%f[^\n%z]([^ \n]+) ([^\n]+)" do
    local other = directory_of(path) .. util.percent_decode(name)
    if listed == encode(root) and luv.fs_stat(other) then
      local text = "the saved state of %s is in %s, but this host uses %s. To use that state, stop this host "
        .. "and run: dozor state restore %s --store %s, and then move the old file away. "
        .. "To start with no state, run %s"
      return text:format(root, other, path, other, path, notes.keep_command(path))
    end
  end
end

return M
