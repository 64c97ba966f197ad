--- users.lua - which running nodes use a shared SQLite store. This module also runs outside a host.
---
--- NAME.db.nodes has a line for each node: its id, and then the ids that its config lists. The node's agent
--- locks the line's first byte. The kernel releases that lock after any crash, unlike a lease.

local ffi = require "ffi"
local luv = require "luv"

ffi.cdef [[
struct dozor_range_lock { short type, whence; int64_t start, len; int pid; };
int dozor_lock_range(int fd, int command, ...) __asm__("fcntl");
]]

local M = {}

local F_OFD_GETLK, F_OFD_SETLK = 36, 37
local F_RDLCK, F_WRLCK, F_UNLCK = 0, 1, 2
local LINGER_MS = 2000 -- how long the agent of a host that was killed may keep its lock

---@class dozor.store.User
---@field id string
---@field listed string[] the nodes of its config; empty without a config

---@return any
local function range(type, offset)
  local lock = { type = type, start = offset, len = 1 }
  return ffi.new("struct dozor_range_lock[1]", { lock })
end

local function is_locked(fd, offset)
  local lock = range(F_WRLCK, offset)
  return ffi.C.dozor_lock_range(fd, F_OFD_GETLK, lock) == 0 and lock[0].type ~= F_UNLCK
end

local function contents_of(fd) return luv.fs_read(fd, luv.fs_fstat(fd).size, 0) or "" end

local function has_word(text, word) return (" " .. text .. " "):find(" " .. word .. " ", 1, true) ~= nil end

--- Returns the id of a running node for which `matches(id, listed)` is true.
local function find_running(fd, matches)
  for offset, id, listed in contents_of(fd):gmatch "%f[^%s%z]()(%S+) ([^\n]*)" do
    if matches(id, listed) and is_locked(fd, offset - 1) then return id end
  end
end

--- Calls `find` until it finds no node. Returns an error message if one remains after LINGER_MS.
local function refusal_after_waiting(path, find)
  -- Workers also load this file. They must not get the C types of posix.lua, which users' code declares too.
  local posix = require "dozor.store.common.posix"
  local deadline = posix.now_ms() + LINGER_MS
  for id in find do
    if posix.now_ms() > deadline then
      local text = "%s: the store is in use by the running node %s, which this config does not list; "
        .. "stop that node, or choose another directory with host.store or --store"
      return text:format(path, id)
    end
    posix.sleep(20)
  end
end

local function add_line(fd, line)
  if not find_running(fd, function() return true end) then luv.fs_ftruncate(fd, 0) end

  local text = contents_of(fd)
  local offset = (("\n" .. text):find("\n" .. line, 1, true) or #text + 1) - 1

  -- The store must open on a full disk too. The node is then not listed, and refuses no launch.
  if luv.fs_write(fd, line, offset) ~= #line then return luv.fs_ftruncate(fd, #text) end
  ffi.C.dozor_lock_range(fd, F_OFD_SETLK, range(F_RDLCK, offset))
end

--- Records that a node uses the store, until this OS process exits. Of two clusters that were launched before
--- either had opened the store, only the first one gets it.
---@param fd integer the open file NAME.db.nodes
---@param settings dozor.store.Settings
---@param in_turn fun(fn: function): any calls `fn` while holding the store's write lock
---@return string? refusal
function M.add(fd, settings, in_turn)
  local user = assert(settings.user)
  local own = table.concat(user.listed, " ")

  local function is_of_another_cluster(id, listed)
    if settings.is_replacement or own == "" or listed == "" then return false end
    return not has_word(own, id) and not has_word(listed, user.id)
  end

  local function try_to_add()
    local other = find_running(fd, is_of_another_cluster)
    if not other then add_line(fd, ("%s %s\n"):format(user.id, own)) end
    return other
  end

  return refusal_after_waiting(settings.path, function() return in_turn(try_to_add) end)
end

--- Whether a running node uses the store. Changes no file.
---@param path string the database file
---@param node string
---@return boolean? is_user nil if the list of users cannot be opened
---@return string? error
function M.includes(path, node)
  local fd, err, code = luv.fs_open(path .. ".nodes", "r", 0)
  if code == "ENOENT" then return false end
  if not fd then return nil, err end

  local found = find_running(fd, function(id) return id == node end)
  luv.fs_close(fd)
  return found ~= nil
end

--- Refuses a launch if a running node that its config does not list uses the store. Changes no file.
---@param launch { config: string, path: string, listed: string[] } the store's path is without ".db"
---@return integer exit_code
function M.main(launch)
  local path, own = launch.path .. ".db", table.concat(launch.listed, " ")
  local fd = luv.fs_open(path .. ".nodes", "r", 0)
  if not fd then return 0 end

  local function is_unlisted(id) return not has_word(own, id) end
  local refusal = refusal_after_waiting(path, function() return find_running(fd, is_unlisted) end)
  luv.fs_close(fd)

  if refusal then io.stderr:write(("dozor: %s: %s\n"):format(launch.config, refusal)) end
  return refusal and 1 or 0
end

return M
