--- notes.lua - the small text files beside an SQLite store, which say whether a host may use it. one_file.lua
--- and neighbours.lua give them their meaning. This module also runs outside a host.

local luv = require "luv"

local M = {}

--- The line of NAME.db.here that makes the note count only while the file exists.
M.OPENED = "opened\n"

--- Returns a note's text, or nil if there is no such note. Needs a descriptor only if there is one.
---@param path string
---@return string? text empty if the note cannot be read
---@return string? error
function M.read(path)
  local stat = luv.fs_stat(path)
  if not stat then return nil end

  local fd, err, code = luv.fs_open(path, "r", 0)
  if code == "ENOENT" then return nil end
  if not fd then return "", err end

  local text = luv.fs_read(fd, luv.fs_fstat(fd).size, 0)
  luv.fs_close(fd)
  return text or ""
end

local function flush_directory(directory)
  local fd = luv.fs_open(directory, "r", 0)
  if not fd then return end
  luv.fs_fsync(fd)
  luv.fs_close(fd)
end

--- Replaces a note in one step, flushes it, and follows no link. If root writes the note, it belongs to the
--- directory's owner, because a node may run as a service account.
---@param path string
---@param text string
---@return string? error the note is then unchanged
function M.write(path, text)
  local directory = path:match "^.*/" or "."
  local fd, partial = luv.fs_mkstemp(path .. ".partial-XXXXXX")
  if not fd then return (partial:gsub(": $", "")) end

  local owner = luv.getuid() == 0 and luv.fs_stat(directory)
  if owner then luv.fs_fchown(fd, owner.uid, owner.gid) end
  local ok, err = luv.fs_write(fd, text)
  if ok then
    ok, err = luv.fs_fsync(fd)
  end
  luv.fs_close(fd)

  if ok then
    ok, err = luv.fs_rename(partial, path)
  end
  if ok then return flush_directory(directory) end
  luv.fs_unlink(partial)
  return err
end

--- Returns the command that lets a host use this file, even without the state that another file may have.
---@param path string the database file
---@return string
function M.keep_command(path)
  if not path:find "^/" then path = (luv.cwd() or ".") .. "/" .. path:gsub("^%./", "") end
  if path:find "[^%w/._@+-]" then path = "'" .. path:gsub("'", [['\'']]) .. "'" end
  return ("`dozor state keep --store %s`"):format(path)
end

return M
