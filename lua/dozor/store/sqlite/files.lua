--- files.lua - the files of an SQLite store: locks, flushing, backups, and checks that no other program has
--- changed the files. This module runs outside a host. Every function raises { message =, fatal = }.
---
--- NAME.db contains the records, NAME.db-wal the latest commits, and NAME.db-leases the leases. NAME.db.lock
--- is locked while the store is in use. NAME.db.turn is the write lock of the nodes that share the store,
--- and NAME.db.nodes lists them (users.lua). notes.lua writes the other files that begin with NAME.db.
---
--- SQLite applies a write-ahead log to any database file with the matching name, even to a backup that was
--- copied there after a power failure. To detect that, a database that is opened without a log gets a random
--- *stamp* in its header, and the lock file keeps a copy. A log is valid only for the database with that
--- stamp.
---
--- No file is written through a symbolic link. The user root may restore a store in a folder that belongs to
--- a service account, and that account could replace any file there with a link. The path of the folder
--- itself may contain links.

local ffi = require "ffi"
local file_lock = require "dozor.store.common.file_lock"
local neighbours = require "dozor.store.sqlite.neighbours"
local notes = require "dozor.store.sqlite.notes"
local store_operations = require "dozor.store.common.operations"
local posix = require "dozor.store.common.posix"
local sqlite = require "dozor.store.sqlite.engine"
local users = require "dozor.store.sqlite.users"
local luv = require "luv"

local C = ffi.C
local M = {}

local SEEK_END = 2
local O_NOFOLLOW = ffi.arch == "arm64" and 0x8000 or 0x20000
local OWNER_ONLY = 384 -- rw-------
local LOCK_MS = 2000 -- how long the agent of a host that was killed may keep the lock
local CHECK_MS = 20 -- the minimum interval between the file checks around commits
local READER_MS = 50 -- how long one connection serves queries
local NO_STAMP = 0
local TRUNCATED_LOG = "%s-wal: the file was truncated while in use"
local SQLITE_SUFFIXES = { "-wal", "-shm", "-leases", "-leases-wal", "-leases-shm" }
local LOG_MAGIC = "\x37\x7f\x06" -- how a log begins in either byte order (SQLite's file format, section 4.1)

local function fail(fatal, text, ...) error({ message = text:format(...), fatal = fatal }, 0) end

--- Returns the result of a function of luv, or raises its error.
local function result_or_raise(path, result, err)
  if not result then fail(true, "%s: %s", path, (err:gsub(": /.*", ""))) end
  return result
end

local function open(path, flags) return result_or_raise(path, luv.fs_open(path, flags, OWNER_ONLY)) end

local function refuse_link(path)
  local stat = luv.fs_lstat(path)
  if not (stat and stat.type == "link") then return end
  fail(true, "%s: a store's file must not be a symbolic link; link to the store's folder instead", path)
end

local function create(path)
  refuse_link(path) -- only for its message; O_NOFOLLOW also covers a link that appears after this check
  return open(path, bit.bor(luv.constants.O_RDWR, luv.constants.O_CREAT, O_NOFOLLOW))
end

local function real_path(path) return result_or_raise(path, luv.fs_realpath(path)) end

local function size_of(path)
  local stat = luv.fs_stat(path)
  return stat and stat.size
end

local function directory_of(path) return path:match "^(.+)/" or path:match "^/" or "." end

--- Flushes a directory to the disk. Does nothing if the file system does not support fsync on directories.
local function flush_directory(path)
  local fd = open(path, "r")
  local ok, err, code = luv.fs_fsync(fd)
  result_or_raise(path, ok or code == "EINVAL" or code == "EBADF", err)
  luv.fs_close(fd)
end

-- -------------------------------------------------------------------------------------------------- locks --

--- Locks the store: exclusively for a single host, or in shared mode for nodes that share it.
---@return integer fd
local function lock(path, shared)
  local fd = create(path)
  local deadline = posix.now_ms() + LOCK_MS
  while file_lock.flock(fd, (shared and file_lock.SH or file_lock.EX) + file_lock.NB) ~= 0 do
    if ffi.errno() ~= posix.EWOULDBLOCK then fail(true, "%s: %s", path, posix.error_text()) end
    if posix.now_ms() > deadline then fail(true, "%s: the store is in use by another host", path) end
    posix.sleep(20)
  end
  return fd
end

--- Calls `fn` while holding the write lock of a shared file. Waiting for flock() is faster than SQLite's own
--- locking, which sleeps and retries.
---@param turn integer? the descriptor to lock; nil if the file is not shared
local function with_file_lock(turn, path, fn, ...)
  if not turn then return fn(...) end
  while file_lock.flock(turn, file_lock.EX) ~= 0 do
    if ffi.errno() ~= posix.EINTR then fail(false, "%s: %s", path, posix.error_text()) end
  end

  local ok, result = pcall(fn, ...)
  file_lock.flock(turn, file_lock.UN)
  if not ok then error(result, 0) end
  return result
end

-- ------------------------------------------------------------------------------------------------- stamps --

local function noted_stamp(lock_fd)
  return tonumber((luv.fs_read(lock_fd, 32, 0) or ""):match "%d+") or NO_STAMP
end

local function note_stamp(lock_fd, stamp) luv.fs_write(lock_fd, ("opened %010d\n"):format(stamp), 0) end

--- Returns the stamp in the file's header (SQLite's user_version), or false if the file is not in WAL mode,
--- as is the case for a backup.
local function header_stamp(fd)
  local header = luv.fs_read(fd, 64, 0) or ""
  -- The 19th byte is the file format's write version, which is 2 in WAL mode.
  if #header < 64 or header:byte(19) ~= 2 then return false end
  local a, b, c, d = header:byte(61, 64)
  return ((a * 256 + b) * 256 + c) * 256 + d
end

local function has_stamp(fd, stamp)
  local found = header_stamp(fd)
  return found and (stamp == NO_STAMP or found == stamp)
end

--- Sets up and stamps the database. The lock file's stamp is cleared while the header changes, so that a
--- crash in between does not cause a mismatch.
local function set_up(store, db)
  local has_log = size_of(store.path .. "-wal") ~= nil
  local noted = noted_stamp(store.lock)
  if noted ~= NO_STAMP and not (has_log and has_stamp(store.fd, noted)) then
    note_stamp(store.lock, NO_STAMP)
    luv.fs_fdatasync(store.lock)
  end

  db:set_up()
  -- The stamp must fit in a signed 32-bit integer, and must differ from NO_STAMP.
  if not has_log then db:set_stamp(luv.hrtime() % 0x7ffffffe + 1) end
  local stamp = db:stamp()
  note_stamp(store.lock, header_stamp(store.fd) == stamp and stamp or NO_STAMP)
end

-- ------------------------------------------------------------------------------------------------- checks --

local function refuse_deleted(path)
  if not size_of(path) then fail(true, "%s: the file was deleted while in use", path) end
end

--- Raises if a store's file has been emptied. SQLite would treat an empty file as a new database. A lock file
--- that is not empty shows that the store has been opened before.
local function refuse_truncated(path)
  if size_of(path) ~= 0 or size_of(path .. ".lock") == 0 then return end
  local advice = "Restore a backup, or delete the file to start with no state"
  fail(true, "%s: the file is empty but once had records. %s", path, advice)
end

local function refuse_foreign_log(store)
  local path = store.path
  if (size_of(path .. "-wal") or 0) == 0 or size_of(path) == 0 then return end
  if has_stamp(store.fd, noted_stamp(store.lock)) then return end

  local text = "%s-wal: this log belongs to an earlier copy of %s and would corrupt the current database. "
    .. "If you restored a backup manually, delete %s-wal (`dozor state restore` does this for you)"
  fail(true, text, path, path:gsub("^.*/", ""), path)
end

--- Raises unless the path still names the opened file. Writes to a file that was deleted or replaced would
--- succeed, but be lost.
local function refuse_replaced(path, opened)
  local now = luv.fs_stat(path)
  if now and now.ino == opened.ino and now.dev == opened.dev then return end

  refuse_deleted(path)
  fail(true, "%s: the file was replaced while in use", path)
end

local function check_records_file(store)
  refuse_replaced(store.path, store.stat)
  if has_stamp(store.fd, store.stamp) then return end
  fail(true, "%s: the file was overwritten while in use", store.path)
end

--- SQLite never truncates a log that is in use. If another program does, SQLite writes beyond the end and
--- leaves a hole, so this check runs before and after every commit.
local function check_log_size(store)
  if not store.log then return end

  local size = tonumber(C.lseek(store.log, 0, SEEK_END))
  if size < store.log_size then fail(true, TRUNCATED_LOG, store.path) end
  store.log_size = size
end

local magic = ffi.new("char[?]", #LOG_MAGIC)

--- Fails if another program has truncated the WAL. Checks the header too, because a commit may have regrown
--- the file.
local function check_log(store)
  if not store.log then return end
  check_log_size(store)

  local has_header = C.pread(store.log, magic, #LOG_MAGIC, 0) == #LOG_MAGIC
    and ffi.string(magic, #LOG_MAGIC) == LOG_MAGIC
  if store.log_has_header and not has_header then fail(true, TRUNCATED_LOG, store.path) end
  store.log_has_header = has_header
end

--- Adds a file to those that `check_files` watches.
local function watch(store, path, stat) table.insert(store.watched, { path = path, stat = stat }) end

--- Checks all files of the store. If one of them were lost, the next agent or node would create its own, and
--- would not see this one's commits or locks. Call it only after the first commit, which opens them all.
local function check_files(store)
  check_records_file(store)

  if not store.log then
    store.log = open(store.path .. "-wal", "r+")
    for _, suffix in ipairs(SQLITE_SUFFIXES) do
      local path = store.path .. suffix
      watch(store, path, result_or_raise(path, luv.fs_stat(path)))
    end
  end

  for _, file in ipairs(store.watched) do
    refuse_replaced(file.path, file.stat)
  end
  check_log(store)
  store.checked_ms = posix.now_ms()
end

--- Refuses to create a file beside an unused one that has saved state. In a directory that the user has
--- named, only the supervisors of that state are refused later; see neighbours.lua.
local function check_neighbours(settings)
  local path, directory = settings.path, directory_of(settings.path)
  if notes.read(path .. ".unused") == "" then return end

  local found = neighbours.find(settings, function() end) -- another program's database need not be a store
  for _, neighbour in ipairs(found) do
    local other = directory .. "/" .. neighbour.name
    local text = ("%s does not exist, but %s has saved state. "):format(path, other)
      .. ("To use that state, stop this host and run: dozor state restore %s --store %s"):format(other, path)
    if other == settings.path_without_node then
      fail(true, "%s. To start with no state, move that file to another directory", text)
    end
    if settings.is_default then
      fail(true, "%s. If this is another program, start it once with --store %s", text, directory)
    end
    io.stderr:write(text, "\n")
  end

  if not found[1] then return os.remove(path .. ".unused") end
  local err = notes.write(path .. ".unused", neighbours.note_of(found))
  if err then fail(true, "%s", err) end
end

-- ------------------------------------------------------------------------------------------------- engine --

--- Takes the write lock only to create the file, so that a stuck save does not block a new lease agent.
local function open_leases(settings)
  local path, db = settings.path, sqlite.open(settings)
  if (size_of(path .. "-leases") or 0) == 0 then
    with_file_lock(create(path .. ".turn"), path, db.set_up, db)
  end
  return db
end

--- Opening the file costs more than a small query, so a connection is kept for READER_MS. An open connection
--- keeps the main agent from checkpointing and deleting the log when the host exits. This agent therefore
--- holds a shared flock() on the file meanwhile, for which `await_readers` waits.
local function open_for_queries(settings)
  local engine, db, fd, closes_at = {}, nil, nil, 0

  function engine.close()
    if db then db:close() end
    -- Close `fd` after the connection, because closing any descriptor of the file releases SQLite's locks.
    if fd then luv.fs_close(fd) end
    db, fd = nil, nil
  end

  --- Closes a connection whose time is up. Otherwise returns the milliseconds that it has left.
  function engine.expire()
    local left_ms = math.ceil(closes_at - posix.now_ms())
    if left_ms <= 0 then engine.close() end
    return db and left_ms
  end

  function engine.commit(_, batch)
    if not engine.expire() then
      db = sqlite.open { path = settings.path, prefix = settings.prefix, read_only = true }
      fd, closes_at = luv.fs_open(settings.path, "r", 0), posix.now_ms() + READER_MS
      if fd then file_lock.flock(fd, file_lock.SH + file_lock.NB) end
    end

    local ok, result = pcall(db.read_alone, db, batch[1])
    if ok then return { result } end
    engine.close()
    error(result, 0)
  end
  return engine
end

--- Gives the connections for queries time to close; see `open_for_queries`.
local function await_readers(fd)
  local deadline = posix.now_ms() + 2 * READER_MS
  while file_lock.flock(fd, file_lock.EX + file_lock.NB) ~= 0 and posix.now_ms() < deadline do
    posix.sleep(1)
  end
end

--- Must run under the write lock, because a file that another node is creating would look truncated.
local function open_records(store, settings)
  local path = store.path
  refuse_link(path) -- SQLite would keep the log beside the link's target, where no check looks for it
  if settings.is_replacement then refuse_deleted(path) end
  if not size_of(path) then check_neighbours(settings) end
  refuse_truncated(path)

  local db = sqlite.open(settings)
  store.fd = open(path, "r") -- never closed, because that would release SQLite's locks on the file
  refuse_foreign_log(store)

  -- A replacement agent leaves the setup to its first commit, which is retried if the disk is full.
  if not settings.is_replacement then set_up(store, db) end

  store.stat = luv.fs_fstat(store.fd)
  store.stamp = noted_stamp(store.lock)
  return db
end

--- Locks and opens the store, and returns its engine.
---@param settings dozor.store.Settings
function M.open(settings)
  if settings.role == "leases" then return open_leases(settings) end
  if settings.role == "queries" then return open_for_queries(settings) end

  local path = settings.path
  local store = { path = path, watched = {}, log_size = 0, checked_ms = -math.huge }
  store.lock = lock(path .. ".lock", settings.shared)
  watch(store, path .. ".lock", luv.fs_fstat(store.lock))

  local turn = settings.shared and create(path .. ".turn") or nil
  if turn then watch(store, path .. ".turn", luv.fs_fstat(turn)) end

  if settings.user then
    local refusal = users.add(
      create(path .. ".nodes"),
      settings,
      function(fn) return with_file_lock(turn, path, fn) end
    )
    if refusal then fail(true, "%s", refusal) end
  end

  local db = with_file_lock(turn, path, open_records, store, settings)
  local engine, is_open = {}, true

  --- Closing checkpoints the log into the database, so it is skipped if either file has been tampered with.
  function engine.close()
    if is_open then await_readers(store.fd) end
    if is_open and pcall(check_records_file, store) and pcall(check_log, store) then db:close() end
    is_open = false
  end

  --- Checks the files. A failure ends the agent, so the store is closed first, which saves the contents of a
  --- deleted log.
  local function check()
    local ok, err = pcall(check_files, store)
    if ok then return end
    engine.close()
    error(err, 0)
  end

  local function check_if_due()
    if posix.now_ms() - store.checked_ms > CHECK_MS then check() end
  end

  function engine.commit(_, batch)
    if store.log then check_if_due() end -- after a pause, another node may be using other files
    check_log_size(store)

    local needs_turn = turn and not store_operations.only_reads(batch)
    local ok, results = pcall(with_file_lock, needs_turn and turn, path, db.commit, db, batch)
    if not ok then
      check_records_file(store) -- may raise a more specific error than SQLite's
      error(results, 0)
    end

    check_log(store)
    check_if_due()
    return results
  end

  --- Flushes the log, unless every commit already flushes it.
  function engine.maintain()
    check()
    if settings.flush then return end
    local ok, err = luv.fs_fdatasync(store.log)
    if not ok then fail(false, "%s: %s", path, err) end
  end

  return engine
end

-- ------------------------------------------------------------------------------------------------ backups --

--- Copies the records to a temporary file beside `file`, flushes it, and calls finish(its path). Like the
--- store, the copy is readable by its owner only. It is deleted after a failure.
---
--- SQLite opens the temporary file again by its name, so `db` must have been opened with `follows_no_link`.
--- SQLite then refuses a link anywhere in a path, which is why the folder's path is resolved first.
local function copy(db, file, finish)
  local folder = result_or_raise(file, luv.fs_realpath(directory_of(file)))
  local name = file:match "^.*/(.*)" or file
  local fd, partial = luv.fs_mkstemp(("%s/%s.partial-XXXXXX"):format(folder, name))
  result_or_raise(file, fd, partial)

  local ok, err = pcall(function()
    db:copy_to(partial)
    result_or_raise(file, luv.fs_fsync(fd))
    finish(partial)
    flush_directory(directory_of(file))
  end)
  db:close()
  if ok then return end

  os.remove(partial)
  os.remove(partial .. "-journal")
  error(err, 0)
end

--- Copies the store to the file `settings.backup`. The copy gets that name only when it is complete and
--- flushed.
---@param settings dozor.store.Settings
---@param is_cancelled fun(): boolean
function M.back_up(settings, is_cancelled)
  local file = settings.backup
  refuse_deleted(settings.path)

  local db = sqlite.open { path = real_path(settings.path), prefix = settings.prefix, follows_no_link = true }
  copy(db, file, function(partial)
    if is_cancelled() then fail(true, "the backup was cancelled") end
    if (size_of(file) or 0) > 0 then
      fail(true, "%s: another process created the file during the backup", file)
    end
    result_or_raise(file, luv.fs_rename(partial, file))
  end)
end

--- Preserves the store's current records under an unused name, and returns that name. The original file stays
--- until the backup replaces it, so that an interrupted restore cannot look like a new store.
local function set_aside(path)
  local n = 0
  local aside
  repeat
    n = n + 1
    aside = ("%s.replaced-%d"):format(path, n)
  until not luv.fs_lstat(aside)

  if not luv.fs_link(path, aside) then
    result_or_raise(aside, luv.fs_copyfile(path, aside, { excl = true }))
  end
  if size_of(path .. "-wal") then result_or_raise(aside, luv.fs_rename(path .. "-wal", aside .. "-wal")) end
  return aside
end

--- Opens and verifies a backup, or the file of a stopped host. Returns its engine, which can only read.
---@param path string
---@param prefix? string chooses among several stores in the file
function M.open_backup(path, prefix)
  result_or_raise(path, luv.fs_stat(path))
  if neighbours.is_in_use(path) then
    fail(
      true,
      "%s: a host is using this file; stop the host, or restore a file from `dozor state backup`",
      path
    )
  end

  local db = sqlite.open { path = real_path(path), prefix = prefix, read_only = true, follows_no_link = true }
  local is_valid, problem = pcall(db.verify, db)
  if is_valid then return db end

  db:close()
  error(problem, 0)
end

--- Replaces the records of a store that no host uses with those of a backup.
---@param backup string
---@param path string the store's file; it need not exist
---@return string? aside the file that now contains the store's previous records
function M.restore(backup, path)
  local source = result_or_raise(backup, luv.fs_stat(backup))
  local owner = result_or_raise(directory_of(path), luv.fs_stat(directory_of(path)))
  local target, aside = luv.fs_stat(path), nil
  if target and target.ino == source.ino and target.dev == source.dev then
    fail(true, "%s: this file is the store itself, not a backup", backup)
  end

  local function give_to_owner(file) -- root may be restoring the store of a service account
    if luv.getuid() == 0 then result_or_raise(file, luv.fs_lchown(file, owner.uid, owner.gid)) end
  end

  local lock_fd = lock(path .. ".lock", false)
  give_to_owner(path .. ".lock")

  copy(M.open_backup(backup), path, function(partial)
    give_to_owner(partial)
    aside = target and set_aside(path)

    for _, suffix in ipairs { "-journal", unpack(SQLITE_SUFFIXES) } do
      os.remove(path .. suffix)
    end

    note_stamp(lock_fd, NO_STAMP)
    result_or_raise(path, luv.fs_rename(partial, path))
  end)
  return aside
end

return M
