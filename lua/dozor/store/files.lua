--- files.lua - the files of an SQLite store, as the agent handles them: locks, flushing and backups.
--- Every function raises { message =, fatal = }.

local ffi = require "ffi"
local operations = require "dozor.store.operations"
local posix = require "dozor.store.posix"
local sqlite = require "dozor.store.sqlite"

local C = ffi.C
local M = {}

local O_RDWR, O_CREAT, O_CLOEXEC = 2, 64, 524288
local LOCK_SH, LOCK_EX, LOCK_NB, LOCK_UN = 1, 2, 4, 8
local OWNER_ONLY = 384 -- rw-------
local LOCK_MS = 2000 -- how long the agent of a host that was killed may still be at work

local function fail(message, fatal) error({ message = message, fatal = fatal }, 0) end

local function fail_with_errno(path, fatal) fail(path .. ": " .. posix.error_text(), fatal) end

local function create(path)
  local fd = C.open(path, bit.bor(O_RDWR, O_CREAT, O_CLOEXEC), ffi.cast("int", OWNER_ONLY))
  if fd < 0 then fail_with_errno(path, true) end
  return fd
end

--- A store belongs to one host at a time, or to nodes that all share it.
---@return integer fd
local function lock(path, shared)
  local fd = create(path)
  local deadline = posix.now_ms() + LOCK_MS
  while C.flock(fd, (shared and LOCK_SH or LOCK_EX) + LOCK_NB) ~= 0 do
    if ffi.errno() ~= posix.EWOULDBLOCK then fail_with_errno(path, true) end
    if posix.now_ms() > deadline then fail(path .. ": another host uses this store", true) end
    posix.sleep(20)
  end
  return fd
end

local function size_of(path)
  local file = io.open(path)
  if not file then return end
  local size = file:seek "end"
  file:close()
  return size
end

--- To SQLite an empty file is a new one. The lock file is empty, too, until the store has been opened once.
local function refuse_truncated(path)
  if size_of(path) == 0 and size_of(path .. ".lock") > 0 then
    fail(
      path .. ": is empty, and had records before. Put a backup in its place, or delete it to begin anew",
      true
    )
  end
end

local function refuse_deleted(path)
  if C.access(path, 0) ~= 0 then fail(path .. ": has been deleted while the host used it", true) end
end

--- Agents that share a file write in turn. SQLite itself would let them sleep and try again.
---@param turn integer? the descriptor to lock; nil if the file is not shared
local function in_turn(turn, path, fn, ...)
  if not turn then return fn(...) end
  while C.flock(turn, LOCK_EX) ~= 0 do
    if ffi.errno() ~= posix.EINTR then fail_with_errno(path, false) end
  end
  local ok, result = pcall(fn, ...)
  C.flock(turn, LOCK_UN)
  if not ok then error(result, 0) end
  return result
end

--- Makes the function that runs every second. It flushes SQLite's log of commits, unless each commit does. It
--- also checks that the file is still there: writes to a deleted file succeed, and are lost.
local function maintenance(path, flushes)
  local log = -1
  return function()
    refuse_deleted(path)
    if not flushes then return end
    if log < 0 then log = C.open(path .. "-wal", bit.bor(O_RDWR, O_CLOEXEC)) end
    if log < 0 then fail_with_errno(path .. "-wal", true) end
    if C.fdatasync(log) ~= 0 then fail_with_errno(path, false) end
  end
end

--- Takes a turn only to create the file, so that a stuck save does not keep a new lease agent from working.
local function open_leases(settings)
  local path, db = settings.path, sqlite.open(settings)
  if (size_of(path .. "-leases") or 0) == 0 then in_turn(create(path .. ".turn"), path, db.set_up, db) end
  return db
end

--- Locks and opens the store, and returns its engine.
---@param settings dozor.store.Settings
function M.open(settings)
  local path = settings.path
  if settings.only_leases then return open_leases(settings) end
  local held = lock(path .. ".lock", settings.shared)
  if settings.again then refuse_deleted(path) end
  local turn = settings.shared and create(path .. ".turn") or nil
  local db = in_turn(turn, path, function() -- a file that another node is creating is empty, too
    refuse_truncated(path)
    local opened = sqlite.open(settings)
    if not settings.again then opened:set_up() end -- else a full disk is waited for
    C.write(held, "opened\n", 7)
    return opened
  end)
  return {
    commit = function(_, batch)
      return in_turn(turn and not operations.only_reads(batch) and turn, path, db.commit, db, batch)
    end,
    maintain = maintenance(path, not settings.flush),
    close = function() db:close() end,
  }
end

--- Copies the store to the file `settings.backup`, which gets its name when it is complete and on the disk.
--- Like the store, it is readable by its owner only.
---@param settings dozor.store.Settings
---@param is_cancelled fun(): boolean
function M.back_up(settings, is_cancelled)
  local file = settings.backup
  refuse_deleted(settings.path)
  local db = sqlite.open(settings)
  local template = file .. ".partial-XXXXXX"
  local name = ffi.new("char[?]", #template + 1, template)
  local fd = C.mkstemp(name)
  if fd < 0 then fail_with_errno(file, true) end
  local partial = ffi.string(name)
  local ok, err = pcall(function()
    db:copy_to(partial)
    if C.fdatasync(fd) ~= 0 then fail_with_errno(file, true) end
    if is_cancelled() then fail("the backup was cancelled", true) end
    if (size_of(file) or 0) > 0 then fail(file .. ": has been made by somebody else meanwhile", true) end
    assert(os.rename(partial, file))
  end)
  db:close()
  if ok then return end
  os.remove(partial)
  os.remove(partial .. "-journal")
  error(err, 0)
end

return M
