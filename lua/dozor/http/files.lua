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
  m4a = "audio/mp4",
  aac = "audio/aac",
  flac = "audio/flac",
  ogg = "audio/ogg",
  opus = "audio/ogg",
  wav = "audio/wav",
  mp4 = "video/mp4",
  mov = "video/quicktime",
  webm = "video/webm",
  m3u8 = "application/vnd.apple.mpegurl",
  vtt = "text/vtt" .. TEXT,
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

--- Returns a file's ETag. Reproducible builds give all files the same mtime, so the ETag also includes the
--- ctime, which no program can set.
local function etag_of(size, mtime_sec, mtime_nsec, ctime_sec, ctime_nsec)
  return ('"%x-%x-%x-%x-%x"'):format(mtime_sec, mtime_nsec, ctime_sec, ctime_nsec, size)
end

--- Closes the file. This also runs after the process has ended, so it cannot use `uv.fs_close`, which needs a
--- running process.
local function close(file)
  if file.fd then io.close(file.fd) end
  file.fd = nil
end

--- Opens the file `name` inside `folder`. Returns nil if the file does not exist, is outside that folder, or
--- must not be served. Only a regular file is opened for reading. The file is closed automatically if the
--- process is killed.
---
--- The file is first opened with O_PATH, to check its location and its type. Unlike a normal open, an open
--- with O_PATH does not block on a FIFO. Also, if the file is an SQLite database, closing an O_PATH
--- descriptor does not release SQLite's locks on the file. The descriptor keeps referring to the checked
--- file, even if a symbolic link is redirected after the check.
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
  file.type, file.size = stat.type, stat.size
  file.etag = etag_of(stat.size, stat.mtime.sec, stat.mtime.nsec, stat.ctime.sec, stat.ctime.nsec)
  if stat.type ~= "file" then return file end

  -- Without O_NONBLOCK, another program's lease on the file would block the worker.
  file.fd, err = uv.fs_open(link, uv.constants.O_RDONLY + uv.constants.O_NONBLOCK, 0)
  io.close(found)
  descriptors.check(err)
  return file.fd and file
end

--- Like `open`, but only for the usual case: a regular file whose path below the folder has no symbolic link.
--- Returns nil in any other case. Without symbolic links, `name` is the file's real path below the folder, so
--- this function need not check the resolved path with `is_inside`.
local function open_plain(folder, name)
  -- A file whose name contains ".db" may belong to an SQLite store, and must then not be served. Leave such a
  -- file to `open`, which checks whether it belongs to a store.
  if name:lower():find(".db", 1, true) then return nil end

  local fd, size, mtime_sec, mtime_nsec, ctime_sec, ctime_nsec = core.open_plain_file(folder, name)
  if not fd then return nil end

  local etag = etag_of(size, mtime_sec, mtime_nsec, ctime_sec, ctime_nsec)
  local file = { fd = fd, type = "file", size = size, etag = etag }
  io.resources()[file] = close
  return file
end

--- Sends the file in chunks. This is the fallback when the file's descriptor cannot be handed to the
--- connection (`core.attach_file`). Each chunk is sent in a call to `connection`. That call returns once the
--- socket has accepted the chunk, so only one chunk is held in memory even if the client is slow. If the file
--- has shrunk, the connection is closed early, and the client sees an incomplete response.
local function stream(http, file, connection, at, stop)
  while at < stop do
    local chunk = uv.fs_read(file.fd, math.min(CHUNK_BYTES, stop - at), at)
    if not chunk or chunk == "" then return process.cast(connection, http.close()) end
    if not pcall(process.call, connection, chunk, "infinity") then return end
    at = at + #chunk
  end
end

--- Evaluates If-Match and If-None-Match (RFC 9110, section 13.2.2). Returns the status 412 or 304 if one of
--- these conditions is false, and otherwise nil.
local function status_of_conditions(request, etag)
  local required, known = request.headers["if-match"], request.headers["if-none-match"]
  if required and required ~= "*" and not required:gsub('W/"', ""):find(etag, 1, true) then return 412 end
  if known and (known == "*" or known:find(etag, 1, true)) then return 304 end
end

--- Returns the offsets of the start and the (exclusive) end of the requested range, or nil if the whole file
--- should be sent. A request for several ranges gets the whole file, as RFC 9110, section 14.2, allows.
local function range_of(request, file)
  local range, version = request.headers.range, request.headers["if-range"]
  if not range or request.method ~= "GET" or version and version ~= file.etag then return nil end

  local first, last = range:lower():match "^bytes=(%d*)%-(%d*)$"
  first, last = tonumber(first), tonumber(last)
  if first and first <= (last or math.huge) then
    return first, math.min((last or math.huge) + 1, file.size)
  end
  if not first and last and file.size > 0 then return math.max(file.size - last, 0), file.size end
end

--- Uses the file's bytes from `at` up to `stop` as the response's body. Returns the value that the route
--- handler must return: the response, or NOREPLY if this function has already replied.
local function send_body(http, file, response, from, at, stop)
  if stop - at <= CHUNK_BYTES then
    response.body = assert(uv.fs_read(file.fd, stop - at, at))
    return response
  end

  if core.awaits(from) and core.attach_file(from, file.fd, at) then
    file.fd = nil -- the connection will close the descriptor
    process.reply(from, { [KIND] = "file", status = response.status, headers = response.headers })
    return process.NOREPLY
  end

  response.stream = true
  process.reply(from, response)
  stream(http, file, core.caller_of(from), at, stop)
  return process.NOREPLY
end

local function send(http, file, name, request, from)
  local status = status_of_conditions(request, file.etag)
  if status == 412 then return http.response { status = status } end

  local headers = {
    ["content-type"] = TYPES[(name:match "%.(%w+)$" or ""):lower()] or "application/octet-stream",
    ["content-length"] = file.size,
    ["accept-ranges"] = "bytes",
    ["cache-control"] = "no-cache",
    ["x-content-type-options"] = "nosniff",
    etag = file.etag,
  }

  -- The response is built directly, because these fields need none of the checks of `http.response`.
  local response = { [KIND] = "response", status = status or 200, headers = headers }
  if status or request.method == "HEAD" then return response end

  local at, stop = range_of(request, file)
  if not at then return send_body(http, file, response, from, 0, file.size) end
  if at >= stop then
    return http.response { status = 416, headers = { ["content-range"] = ("bytes */%d"):format(file.size) } }
  end

  response.status, headers["content-length"] = 206, stop - at
  headers["content-range"] = ("bytes %d-%d/%d"):format(at, stop - 1, file.size)
  return send_body(http, file, response, from, at, stop)
end

--- Redirects a folder's path to the same path with a trailing slash, which relative links in index.html need.
local function redirect(http, request)
  local name = util.percent_encode((request.path:gsub("^.*/", "")))
  local query = request.raw_query and "?" .. request.raw_query or ""
  return http.response { status = 301, headers = { location = "./" .. name .. "/" .. query } }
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
    if file.type == "file" then
      response = send(http, file, name, request, from)
    elseif file.type == "directory" and not is_index then
      response = redirect(http, request)
    end

    close(file)
    return response
  end
end

return M
