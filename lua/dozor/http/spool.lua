--- spool.lua - the files into which uploads are written. Such a file has no name until it is saved
--- (O_TMPFILE), so a crash or a killed node leaves nothing behind. On a file system that cannot do that, such
--- as NFS, it has a hidden name and is locked, and the next node to use the folder removes it if it is not.
---
--- Every function may wait: slow operations run on libuv's threads, so that a disk does not block the worker.

local core = require "dozor.core"
local descriptors = require "dozor.runtime.descriptors"
local errors = require "dozor.runtime.errors"
local ffi = require "ffi"
local file_lock = require "dozor.store.common.file_lock"
local handles = require "dozor.runtime.handles"
local io = require "dozor.runtime.io"
local process = require "dozor.process"
local uv = require "dozor.uv"

ffi.cdef [[
int dozor_spool_linkat(int, const char *, int, const char *, int) __asm__("linkat");
int dozor_spool_getdtablesize(void) __asm__("getdtablesize");
]]

local M = {}

local C = ffi.C
local AT_FDCWD, AT_SYMLINK_FOLLOW = -100, 0x400
local EWOULDBLOCK, EEXIST = 11, 17
local O_TMPFILE = 0x400000 + (ffi.arch == "arm64" and 0x4000 or 0x10000)
local FILE_MODE, FOLDER_MODE = tonumber("666", 8), tonumber("777", 8) -- the umask applies
local LACKS_TMPFILE = { ENOTSUP = true, EISDIR = true } -- see open(2)
local LACKS_DIRECTORY_FSYNC = { EINVAL = true, EBADF = true } -- as on some shared folders and SMB mounts
local HIDDEN_NAME, HIDDEN_PATTERN = "%s/.dozor-upload-%.0f", "^%.dozor%-upload%-%d+$"
local ENTRIES_PER_TURN = 1000
local DESCRIPTOR_SHARE = 0.75 -- uploads leave the rest of the node's descriptors to its other work

---@class dozor.http.SpoolFile
---@field fd integer
---@field luv table the unwrapped module, which also works after the file's process has ended
---@field hidden? string the file's temporary path, if it has one
---@field is_busy? boolean one of libuv's threads is working on the file
---@field is_released? boolean

--- Keeps the files alive until they are closed, because `io.resources` has weak keys.
---@type table<dozor.http.SpoolFile, true>
local open_files = {}
local is_swept = {} ---@type table<string, true> by folder, on this worker

--- Returns the result of a file operation, or raises `no_space`, `overloaded` or `io`.
local function checked(result, failure)
  if result then return result end

  descriptors.check(failure)
  local is_full = failure:find "^ENOSPC" or failure:find "^EDQUOT" or failure:find "system error %-122"
  errors.raise(is_full and "no_space" or "io", "cannot store an upload: " .. failure)
end

-- ------------------------------------------------------------------------------------------------ closing --

local function ignore() end

--- A file stays open while a thread works on it. Otherwise its descriptor could be reused, and the pending
--- write would go to another file.
---@param file dozor.http.SpoolFile
local function close_if_done(file)
  if file.is_busy or not file.is_released or not open_files[file] then return end
  open_files[file] = nil

  if file.hidden then file.luv.fs_unlink(file.hidden) end
  -- Closing an unsaved file frees its blocks, which takes long for a large one.
  file.luv.fs_close(file.fd, not core.simulated and ignore or nil)
end

--- Closes the file, which vanishes unless it has been saved. Does not wait, and may be repeated. It is called
--- automatically when the file's process ends.
---@param file dozor.http.SpoolFile
function M.release(file)
  file.is_released = true
  close_if_done(file)
end

---@return dozor.http.SpoolFile
local function adopt(fd, hidden)
  local file = { fd = fd, hidden = hidden, luv = select(2, handles.of_process()) }
  open_files[file] = true
  io.resources()[file] = M.release
  return file
end

--- Runs a function of `uv` on libuv's threads, and returns that function's result and error. A simulation has
--- no such threads, so in a simulation `operation` is called directly.
---@param file dozor.http.SpoolFile is kept open while the operation runs
local function attempt(file, operation, ...)
  if core.simulated then return operation(...) end

  local function on_finished()
    file.is_busy = false
    close_if_done(file)
  end

  local arguments = { ... }
  local failure, result = process.await(function(done)
    local function callback(...)
      on_finished()
      done(...)
    end
    handles.if_orphaned[callback] = on_finished
    table.insert(arguments, callback)
    checked(operation(unpack(arguments)))
    file.is_busy = true
  end, "infinity")
  return not failure and result, failure
end

local function run(file, operation, ...) return checked(attempt(file, operation, ...)) end

-- ------------------------------------------------------------------------------------------------ folders --

--- Returns false if another open file has the lock, and nil if the file system has no locks.
local function lock(fd)
  if file_lock.flock(fd, file_lock.EX + file_lock.NB) == 0 then return true end
  if ffi.errno() == EWOULDBLOCK then return false end
end

local function remove_if_unlocked(path)
  local fd = uv.fs_open(path, "r+", 0) -- NFS locks only a file that is open for writing
  if not fd then return end

  if lock(fd) then uv.fs_unlink(path) end
  M.release(adopt(fd))
end

--- Removes the hidden files that killed nodes have left.
local function sweep(folder)
  local directory = checked(uv.fs_opendir(folder, nil, ENTRIES_PER_TURN))
  is_swept[folder] = true

  for entries in function() return uv.fs_readdir(directory) end do
    for _, entry in ipairs(entries) do
      if entry.name:find(HIDDEN_PATTERN) then remove_if_unlocked(folder .. "/" .. entry.name) end
    end
    if #entries == ENTRIES_PER_TURN then io.sleep(0) end
  end
  uv.fs_closedir(directory)
end

local function make_folder(path)
  local parent = path:match "^(.*[^/])/+[^/]"
  if parent and not uv.fs_stat(parent) then make_folder(parent) end

  local is_made, failure, code = uv.fs_mkdir(path, FOLDER_MODE)
  checked(is_made or code == "EEXIST", failure)
end

--- Returns the folder's absolute path. Creates the folder if necessary, and sweeps it at its first use.
---@param path string
---@return string folder
function M.prepare(path)
  local folder = uv.fs_realpath(path)
  if not folder then
    make_folder(path)
    folder = checked(uv.fs_realpath(path))
  end

  if not is_swept[folder] then sweep(folder) end
  return folder
end

--- Returns the number of bytes that the folder's disk can still take.
---@param folder string
---@return number
function M.free_bytes(folder)
  local disk = checked(uv.fs_statfs(folder))
  return disk.blocks == 0 and math.huge or disk.bavail * disk.bsize -- some file systems report no size
end

-- -------------------------------------------------------------------------------------------------- files --

--- Tries again if the name is taken, or if another node's sweep has found the file before it was locked.
---@return dozor.http.SpoolFile
local function create_hidden(folder)
  while true do
    local path = HIDDEN_NAME:format(folder, core.random_id())
    local fd, failure, code = uv.fs_open(path, "wx", FILE_MODE)
    if code ~= "EEXIST" then
      local file = adopt(checked(fd, failure), path)
      if lock(file.fd) ~= false and uv.fs_stat(path) then return file end
      M.release(file)
    end
  end
end

--- Creates an empty file, which the running process owns. Raises `overloaded` if descriptors are scarce.
---@param folder string from `prepare`
---@return dozor.http.SpoolFile
function M.create(folder)
  local fd, failure, code = uv.fs_open(folder, O_TMPFILE + uv.constants.O_WRONLY, FILE_MODE)
  local file = LACKS_TMPFILE[code] and create_hidden(folder) or adopt(checked(fd, failure))

  -- The kernel hands out the lowest free descriptor, so all lower ones are in use.
  if file.fd >= DESCRIPTOR_SHARE * C.dozor_spool_getdtablesize() then
    M.release(file)
    errors.raise(
      "overloaded",
      "too few file descriptors are left for an upload; raise the limit on open files"
    )
  end
  return file
end

--- Appends the strings to the file. Raises `no_space` or `io`.
---@param file dozor.http.SpoolFile
---@param strings string[] not empty
function M.append(file, strings)
  local size = 0
  for _, data in ipairs(strings) do
    size = size + #data
  end

  -- After a short write, the next one reports the cause.
  local written = run(file, uv.fs_write, file.fd, strings, -1)
  if written < size then return M.append(file, { table.concat(strings):sub(written + 1) }) end
end

--- Gives the file a hidden name, because only a rename can replace another file atomically.
---@param file dozor.http.SpoolFile
local function link_hidden(file, folder)
  lock(file.fd)
  while not file.hidden do
    local path = HIDDEN_NAME:format(folder, core.random_id())
    if
      C.dozor_spool_linkat(AT_FDCWD, "/proc/self/fd/" .. file.fd, AT_FDCWD, path, AT_SYMLINK_FOLLOW) == 0
    then
      file.hidden = path
    else
      local errno = ffi.errno()
      checked(errno == EEXIST, file.luv.translate_sys_error(errno))
    end
  end
end

--- Gives the file a name, replacing any other file with it, and returns once both are on the disk. Raises
--- `no_space`, `overloaded` or `io`.
---@param file dozor.http.SpoolFile
---@param folder string the one in which the file was created
---@param name string
---@return string path
function M.save(file, folder, name)
  local path = folder .. "/" .. name
  run(file, uv.fs_fsync, file.fd)

  local directory = adopt(checked(uv.fs_open(folder, "r", 0)))
  local ok, err = pcall(function()
    link_hidden(file, folder)
    run(file, uv.fs_rename, file.hidden, path)
    uv.fs_unlink(file.hidden) -- a rename does nothing if the file already has that name
    file.hidden = nil

    local is_flushed, failure = attempt(directory, uv.fs_fsync, directory.fd)
    checked(is_flushed or LACKS_DIRECTORY_FSYNC[failure:match "^%u+"], failure)
  end)

  M.release(directory)
  if not ok then error(err, 0) end
  return path
end

return M
