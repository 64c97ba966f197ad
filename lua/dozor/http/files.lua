--- files.lua - implements `dozor.http.files`, a route handler that serves the files of a folder.

local core = require "dozor.core"
local check = require "dozor.check"
local descriptors = require "dozor.runtime.descriptors"
local io = require "dozor.runtime.io"
local location = require "dozor.store.location"
local process = require "dozor.process"
local util = require "dozor.runtime.util"
local uv = require "dozor.uv"

local M = {}

local CHUNK_BYTES = 256 * 1024 -- a larger file is not read into the response
local KIND = true -- see http.lua
local O_PATH = 0x200000 -- see open(2)
local TEXT = "; charset=utf-8"
local TYPES = {
  html = "text/html" .. TEXT,
  htm = "text/html" .. TEXT,
  css = "text/css" .. TEXT,
  js = "text/javascript" .. TEXT,
  mjs = "text/javascript" .. TEXT,
  txt = "text/plain" .. TEXT,
  md = "text/markdown" .. TEXT,
  csv = "text/csv" .. TEXT,
  json = "application/json",
  map = "application/json",
  xml = "application/xml",
  pdf = "application/pdf",
  wasm = "application/wasm",
  zip = "application/zip",
  svg = "image/svg+xml",
  png = "image/png",
  jpg = "image/jpeg",
  jpeg = "image/jpeg",
  gif = "image/gif",
  webp = "image/webp",
  avif = "image/avif",
  ico = "image/x-icon",
  woff = "font/woff",
  woff2 = "font/woff2",
  mp3 = "audio/mpeg",
  mp4 = "video/mp4",
  webm = "video/webm",
}

--- False for `..` and for hidden files such as .git and .env. RFC 8615 defines .well-known.
local function is_public(path)
  for segment in path:gmatch "[^/]+" do
    if segment:sub(1, 1) == "." and segment ~= ".well-known" then return false end
  end
  return not path:find "%z"
end

--- True for NAME.db and the files beside it, such as NAME.db-wal, if they are in the folder of this host's
--- store or belong to another store. That folder may be the project's own, so other names do not count.
---@param real string a path without symbolic links
local function is_store_file(real)
  if not real:find(".db", 1, true) then return false end

  real = real:gsub(" %(deleted%)$", "") -- the kernel adds this if the file has just been replaced
  local database = real:match "^.*%.db$" or real:match "^(.*%.db)[-.][^/]*$"
  if not database then return false end
  if uv.fs_stat(database .. ".lock") then return true end -- see store/sqlite/files.lua

  return uv.fs_realpath(real:match "^.*/") == uv.fs_realpath(location.folder())
end

--- True if the file is inside the root, passes `is_public`, and is no file of a store.
---@param link string the file's entry in /proc/self/fd, which points to its path without symbolic links
local function is_inside(root, link)
  local real = uv.fs_readlink(link)
  if not real or (real .. "/"):sub(1, #root) ~= root then return false end
  return is_public(real:sub(#root + 1)) and not is_store_file(real)
end

--- Closes the file. This also runs after the process has ended, so it cannot use `uv.fs_close`, which needs a
--- running process.
local function close(file)
  if file.fd then io.close(file.fd) end
  file.fd = nil
end

--- Finds a file inside the folder, or returns nil. Only a regular file is opened for reading. It is closed
--- automatically if the process is killed.
---
--- O_PATH finds a file without the effects of opening it: a FIFO does not block, and closing the descriptor
--- releases no lock of SQLite. Unlike a symbolic link, the descriptor cannot change after the check.
local function open(folder, name)
  local root = uv.fs_realpath(folder) -- resolved for each request, because a deployment may change a link
  if not root then return nil end
  root = root:gsub("/?$", "/", 1)

  local found, err = uv.fs_open(root .. name, O_PATH, 0)
  descriptors.check(err) -- a lack of descriptors must not become a 404, which a cache would keep
  if not found then return nil end

  local file, link = { fd = found }, "/proc/self/fd/" .. found
  io.resources()[file] = close
  local stat = is_inside(root, link) and uv.fs_fstat(found)
  if not stat then return close(file) end
  file.stat = stat
  if stat.type ~= "file" then return file end

  -- Without O_NONBLOCK, another program's lease on the file would block the worker.
  file.fd, err = uv.fs_open(link, uv.constants.O_RDONLY + uv.constants.O_NONBLOCK, 0)
  io.close(found)
  descriptors.check(err)
  return file.fd and file
end

--- Like `open`, but only for the usual case: a regular file whose name has no symbolic link. Such a name
--- is the file's real one, so it needs no second check. `stat` has only the fields that `send` reads.
local function open_plain(folder, name)
  if name:lower():find(".db", 1, true) then return nil end -- `open` checks whether it belongs to a store

  local fd, size, sec, nsec = core.open_plain_file(folder, name)
  if not fd then return nil end

  local file = { fd = fd, stat = { type = "file", size = size, mtime = { sec = sec, nsec = nsec } } }
  io.resources()[file] = close
  return file
end

--- Sends the file in chunks, to a caller that cannot take the file itself. Each call returns once the
--- socket has accepted the chunk, so a slow client costs one chunk of memory. If the file has shrunk, the
--- connection is closed early, and the client sees an incomplete response.
local function stream(http, file, connection)
  local at, size = 0, file.stat.size
  while at < size do
    local chunk = uv.fs_read(file.fd, math.min(CHUNK_BYTES, size - at), at)
    if not chunk or chunk == "" then return process.cast(connection, http.close()) end
    if not pcall(process.call, connection, chunk, "infinity") then return end
    at = at + #chunk
  end
end

local function send(http, file, name, request, from)
  local stat = file.stat
  local headers = {
    ["content-type"] = TYPES[(name:match "%.(%w+)$" or ""):lower()] or "application/octet-stream",
    ["content-length"] = stat.size,
    ["cache-control"] = "no-cache",
    ["x-content-type-options"] = "nosniff",
    etag = ('"%x-%x-%x"'):format(stat.mtime.sec, stat.mtime.nsec, stat.size),
  }

  local response = http.response()
  response.headers = headers -- they need none of the checks of `http.response`

  if (request.headers["if-none-match"] or ""):find(headers.etag, 1, true) then
    response.status = 304
    return response
  end
  if request.method == "HEAD" then return response end
  if stat.size <= CHUNK_BYTES then
    response.body = assert(uv.fs_read(file.fd, stat.size, 0))
    return response
  end

  if core.awaits(from) and core.attach_file(from, file.fd, 0) then
    file.fd = nil -- the connection closes it
    process.reply(from, { [KIND] = "file", status = response.status, headers = headers })
    return process.NOREPLY
  end

  response.stream = true
  process.reply(from, response)
  stream(http, file, core.caller_of(from))
  return process.NOREPLY
end

--- Redirects a folder's path to the same path with a trailing slash, which relative links in index.html need.
local function redirect(http, request)
  local name = util.percent_encode((request.path:gsub("^.*/", "")))
  return http.response { status = 301, headers = { location = "./" .. name .. "/" } }
end

local function is_folder(path)
  local stat = uv.fs_stat(path)
  return stat ~= nil and stat.type == "directory"
end

--- A relative folder is searched for like a module: beside the script, and then in the working directory.
local function locate(folder)
  local beside = core.script_dir and folder:sub(1, 1) ~= "/" and core.script_dir .. "/" .. folder
  if beside and is_folder(beside) then return beside end
  if not is_folder(folder) then check.fail("folder", "an existing directory", folder) end
  return folder
end

---@param http dozor.http
---@param folder string
---@return fun(request: dozor.Request, state: any, from: dozor.From): any
function M.route(http, folder)
  check.text("folder", folder)
  folder = locate(folder)

  return function(request, _, from)
    local name = request.params and request.params.rest or request.path
    if not is_public(name) then return nil end

    local is_index = name == "" or name:sub(-1) == "/"
    if is_index then name = name .. "index.html" end
    local file = open_plain(folder, name) or open(folder, name)
    if not file then return nil end

    local response
    if file.stat.type == "file" then
      response = send(http, file, name, request, from)
    elseif file.stat.type == "directory" and not is_index then
      response = redirect(http, request)
    end

    close(file)
    return response
  end
end

return M
