--- uploads_spec.lua - routes with `upload`. tests/integration/uploads.sh has curl, TLS, reloads and killed nodes.
--- Covers: core/serve/upload.c

local dozor = require "dozor"
local client = require "client"
local test = require "dozor.test"

local uv, http = dozor.uv, dozor.http
local LARGE = ("0123456789abcdef\r\n"):rep(20000) -- above the servers' max_message_bytes
local HOUR_MS = 3600000
local count = 0

expect_crashes { "boom" }

local function read(path)
  local file = assert(io.open(path, "rb"))
  local content = file:read "*a"
  file:close()
  return content
end

local function names_in(folder)
  local names, scan = {}, uv.fs_scandir(folder)
  for name in function() return scan and uv.fs_scandir_next(scan) end do
    table.insert(names, name)
  end
  table.sort(names)
  return names
end

--- Returns the number of descriptors that refer to files in the folder.
local function open_in(folder)
  local open = 0
  for _, fd in ipairs(names_in "/proc/self/fd") do
    if (uv.fs_readlink("/proc/self/fd/" .. fd) or ""):find(folder .. "/", 1, true) then open = open + 1 end
  end
  return open
end

local function save_all(request)
  for i, file in ipairs(request.files) do
    file.path = file:save(request.query.name or request.params.id .. i)
  end
  return { files = request.files, form = request.form }
end

--- Defines a test that gets { name, folder, ran } of a behaviour with upload routes, whose folder does not exist yet.
local function with_routes(define, title, fn, options)
  define(title, function()
    count = count + 1
    local top = assert(uv.fs_realpath(assert(uv.fs_mkdtemp((os.getenv "TMPDIR" or "/tmp") .. "/dozor-XXXXXX"))))
    local site = { name = "spec_uploads_" .. count, folder = top .. "/data/files", ran = 0 }
    local upload = { folder = site.folder, max_bytes = 2e6, min_free_bytes = 0 }
    for name, value in pairs(options or {}) do
      upload[name] = value
    end

    dozor.behaviors.register(site.name, server {
      init = function() return site.on_init and site.on_init() or {} end,
      handle_call = http.routes {
        before = function(request)
          site.ran, site.handler = site.ran + 1, dozor.self()
          if request.query.stranger then error { code = "unauthenticated" } end
        end,
        ["PUT /save/:id"] = { upload = upload, handler = save_all },
        ["PUT /with"] = { upload = upload, handler = function(request) return site.handle(request) end },
        ["PUT /notes"] = function(request) return "note of " .. #request.body end,
        ["GET /late"] = function(_, _, from)
          site.late = from
          return dozor.NOREPLY
        end,
      },
    })

    local ok, err = pcall(fn, site)
    client.close_all()
    if site.server then dozor.stop(site.server) end
    wait_until(function() return open_in(site.folder) == 0 end)
    for _, name in ipairs(names_in(site.folder)) do
      os.remove(site.folder .. "/" .. name)
    end
    for _, folder in ipairs { site.folder, top .. "/data", top } do
      os.remove(folder)
    end
    if not ok then error(err, 0) end
  end)
end

--- Runs `fn` while a function of `dozor.uv` is replaced. The replacement gets the original first.
local function replacing(name, replacement, fn)
  local original = uv[name]
  uv[name] = function(...) return replacement(original, ...) end
  local ok, err = pcall(fn)
  uv[name] = original
  if not ok then error(err, 0) end
end

describe("an upload route", function()
  local function case(...) with_routes(it, ...) end
  local function put(site, path, options) return test.request(site.name, "PUT " .. path, options) end

  case("takes a plain body as one file, even if it is empty, invalid JSON or compressed", function(site)
    local headers = { ["content-type"] = "application/json", ["content-encoding"] = "gzip" }
    local file = { bytes = 2, content_type = "application/json", path = site.folder .. "/a1" }
    equal(put(site, "/save/a", { body = "{[", headers = headers }).json, { files = { file }, form = {} })
    equal(read(file.path), "{[")
    equal(read(put(site, "/save/a").json.files[1].path), "")
    equal(names_in(site.folder), { "a1" })
  end)

  case("takes a form apart", function(site)
    local files = {
      { field = "doc", name = '../č "1".pdf', body = LARGE, content_type = "application/pdf" },
      { field = "none", name = "", body = "" },
      { field = "doc", name = "", body = "dozor-form-0" },
    }
    local reply = put(site, "/save/a", { form = { title = "Příliš", empty = "" }, files = files }).json
    equal(reply.form, { title = "Příliš", empty = "" })
    equal(#reply.files, 2)
    local path = site.folder .. "/a1"
    equal(reply.files[1], { field = "doc", name = files[1].name, content_type = "application/pdf", bytes = #LARGE, path = path })
    truthy(read(path) == LARGE and read(reply.files[2].path) == "dozor-form-0")
    contains(put(site, "/save/a", { form = {} }).body, '"files":[]')
  end)

  case("keeps every value of a repeated field", function(site)
    function site.handle(request) return { request.form, request.form_lists } end
    local reply = put(site, "/with", { form = { tag = { "b", "", "a" }, title = "t" } }).json
    equal(reply, { { tag = "a", title = "t" }, { tag = { "b", "", "a" }, title = { "t" } } })
    raises("bad_argument", put, site, "/with", { form = { tag = { "a", 1 } } })
  end)

  case("saves in a folder that cannot be flushed, but reports any other failure of a flush", function(site)
    local function status_with(code, kind)
      local function fail(fsync, fd, callback)
        if uv.fs_fstat(fd).type ~= kind then return fsync(fd, callback) end
        if not callback then return nil, code .. ": it has failed", code end
        return uv.fs_fstat(fd, function() callback(code .. ": it has failed") end)
      end

      local status
      replacing("fs_fsync", fail, function() status = put(site, "/save/a", { body = "x" }).status end)
      return status
    end

    expect_crashes { "cannot store an upload" }
    equal({ status_with("EINVAL", "directory"), status_with("EBADF", "directory") }, { 200, 200 })
    equal({ status_with("EIO", "directory"), status_with("EINVAL", "file") }, { 500, 500 })
  end)

  case("refuses what exceeds its limits, and says which", function(site)
    local function refusal(options)
      local response = put(site, "/save/a", options)
      equal({ response.status, response.json.code }, { 413, "too_large" })
      return response.json.message
    end

    local fields = {}
    for i = 1, 1000 do
      fields["f" .. i] = ""
    end
    local files, blanks = {}, {}
    for i = 1, 101 do
      files[i], blanks[i] = { field = "f", name = "a", body = "" }, ""
    end
    equal(put(site, "/save/a", { form = fields }).status, 200)
    contains(refusal { form = fields, files = { { field = "f", name = "a", body = "" } } }, "more than 1000 parts")
    contains(refusal { form = { [("n"):rep(16000)] = { unpack(blanks, 1, 66) } } }, "text fields")
    contains(refusal { files = files }, "more than 100 files")
    contains(refusal { form = { a = ("x"):rep(2 ^ 20), b = "x" } }, "text fields")
    contains(refusal { body = ("x"):rep(2e6 + 1) }, "exceeds 2000000 bytes")
    equal(put(site, "/save/a", { form = {}, headers = { ["content-encoding"] = "gzip" } }).status, 415)
    equal(names_in(site.folder), {})
  end)

  case("cannot be given a body that does not fit into a message, or a field that is not text", function(site)
    contains(raises("bad_argument", put, site, "/save/a", { body = ("x"):rep(15 * 2 ^ 20 + 1) }).message, "15 MiB")
    contains(raises("bad_argument", put, site, "/save/a", { form = { seconds = 1 } }).message, "form.seconds")
  end)

  case("responds with 507 if too little space would remain", function(site)
    equal(put(site, "/save/a", { body = "x" }).status, 507)
  end, { min_free_bytes = 2 ^ 52 })

  case("responds with 507 if the disk fills up halfway through a write", function(site)
    local sizes = {}
    local function fill_up(write, fd, strings, ...)
      table.insert(sizes, #table.concat(strings))
      if #sizes == 1 then return write(fd, "ab", ...) end
      return nil, "ENOSPC: no space left on device"
    end
    replacing("fs_write", fill_up, function() equal(put(site, "/save/a", { body = "abcde" }).status, 507) end)
    equal(sizes, { 5, 3 })
  end)

  case("saves only under a plain name, and only until the handler returns", function(site)
    for _, name in ipairs { "", "..", ".hidden", "a/b", "..%2Fa", "a%00b", "a%0Ab", ("a"):rep(256) } do
      equal({ name, put(site, "/save/a?name=" .. name, { body = "x" }).status }, { name, 400 })
    end

    local kept
    function site.handle(request)
      kept = request.files[1]
      return { kept:save "\255 a", kept:save "\255 a", kept:save "b" }
    end
    equal(put(site, "/with", { body = "x" }).status, 200)
    raises("closed", kept.save, kept, "c")
    equal(names_in(site.folder), { "b", "\255 a" })
  end)

  case("leaves nothing if its handler crashes", function(site)
    function site.handle() error "boom" end
    equal(put(site, "/with", { body = "x" }).status, 500)
    equal(names_in(site.folder), {})
  end)

  case("uses a hidden file where O_TMPFILE is missing, which a sweep leaves alone", function(site)
    local function without_tmpfile(open, path, flags, ...)
      if type(flags) == "number" then return nil, "ENOTSUP: operation not supported", "ENOTSUP" end
      return open(path, flags, ...)
    end

    function site.handle(request)
      local hidden = names_in(site.folder)
      equal(#hidden, 1)
      assert(io.open(site.folder .. "/.dozor-upload-7", "w")):close() -- as a killed node leaves it
      dofile(ROOT .. "lua/dozor/http/spool.lua").prepare(site.folder) -- as another node does
      equal(names_in(site.folder), hidden)
      return request.query.keep and request.files[1]:save "a" or "dropped"
    end
    replacing("fs_open", without_tmpfile, function()
      equal({ put(site, "/with", { body = "x" }).body, names_in(site.folder) }, { "dropped", {} })
      equal({ read(put(site, "/with?keep", { body = "y" }).body), names_in(site.folder) }, { "y", { "a" } })
    end)
  end)

  it("checks its options", function()
    local function argument_of(route)
      route.handler = print
      return raises("bad_argument", http.routes, { ["PUT /"] = route }).argument
    end
    equal(argument_of { upload = true }, "routes['PUT /'].upload")
    equal(argument_of { upload = {} }, "routes['PUT /'].upload.folder")
    equal(argument_of { upload = { folder = "a", max_bytes = "1M" } }, "routes['PUT /'].upload.max_bytes")
    equal(argument_of { upload = { folder = "a" }, body = true }, "routes['PUT /'].body")
  end)
end)

describe_in_real_time("a large body", function()
  local function case(...) with_routes(it, ...) end

  local function connect(site, options)
    if not site.server then
      options = options or {}
      options.port, options.behavior, options.max_message_bytes = 0, site.name, 1000
      options.message_timeout_ms = options.message_timeout_ms or HOUR_MS
      site.server = dozor.spawn("http_server", { options })
      site.port = dozor.behaviors.get("http_server").port(site.server)
    end
    return client.connect(site.port)
  end

  local function head(path, more, length)
    local framing = length == "chunked" and "Transfer-Encoding: chunked" or "Content-Length: " .. (length or #LARGE)
    return ("PUT %s HTTP/1.1\r\nHost: spec\r\n%s\r\n%s\r\n"):format(path, framing, more or "")
  end

  local function chunk(data) return ("%x\r\n%s\r\n"):format(#data, data) end

  local function statuses(text)
    local found = {}
    for status in text:gmatch "HTTP/1%.1 (%d+)" do
      table.insert(found, tonumber(status))
    end
    return found
  end

  local function wait_for_file(site)
    wait_until(function() return open_in(site.folder) > 0 end)
  end

  local EXPECT, CLOSE = "Expect: 100-continue\r\n", "Connection: close\r\n"

  case("arrives whole in a pipeline, with a length or in chunks, before a half-close", function(site)
    local c = connect(site):send(head "/save/a" .. LARGE .. head("/notes", "", 1) .. "x")
    c:send(head("/save/b", "", "chunked") .. chunk "x" .. chunk(LARGE) .. chunk "y" .. "0\r\nA: trailer\r\n\r\n")
    c:send(head("/save/c", "", 1001) .. LARGE:sub(1, 1001) .. head("/save/d", CLOSE) .. LARGE):finish()

    equal(statuses(c:ended()), { 200, 200, 200, 200, 200 })
    truthy(read(site.folder .. "/a1") == LARGE and read(site.folder .. "/d1") == LARGE)
    truthy(read(site.folder .. "/b1") == "x" .. LARGE .. "y" and read(site.folder .. "/c1") == LARGE:sub(1, 1001))
  end)

  case("is invited only after `before` and after earlier responses, and never in HTTP/1.0", function(site)
    local refused = connect(site):send(head("/save/a?stranger", EXPECT)):ended()
    equal(statuses(refused), { 401 })
    contains(refused, "Connection: close")

    local c = connect(site):send("GET /late HTTP/1.1\r\nHost: spec\r\n\r\n" .. head("/save/a", EXPECT .. CLOSE))
    wait_for_file(site)
    dozor.reply(site.late, "late")
    equal(statuses(c:receive "100 Continue\r\n\r\n"), { 200, 100 })
    equal(statuses(c:send(LARGE):ended()), { 200 })

    wait_until(function() return open_in(site.folder) == 0 end)
    c = connect(site):send((head("/save/a", EXPECT):gsub("1%.1", "1.0")))
    wait_for_file(site)
    equal(statuses(c:send(LARGE):ended()), { 200 })
  end)

  case("is refused by other routes before any of their code runs", function(site)
    for _, request in ipairs { head "/notes", head "/nowhere", head("/notes", "", "chunked") .. chunk(LARGE) } do
      equal(statuses(connect(site):send(request):ended()), { 413 })
    end
    equal(site.ran, 0)
  end)

  case("is refused by a behaviour without routes, also while that is starting", function(site)
    site.name = site.name .. "_plain"
    dozor.behaviors.register(site.name, {
      init = function() return dozor.sleep(20) or {} end,
      handle_call = function() site.ran = site.ran + 1 end,
    })
    for _, request in ipairs { head "/a", head("/a", "", "chunked") .. chunk(LARGE) } do
      equal(statuses(connect(site):send(request):ended()), { 413 })
    end
    equal(site.ran, 0)
  end)

  case("gets 507 if the free space runs low while its chunks arrive", function(site)
    local function shrinking() return { blocks = 1, bsize = 1, bavail = open_in(site.folder) == 0 and 1e9 or 1e6 } end
    replacing("fs_statfs", shrinking, function()
      equal(statuses(connect(site):send(head("/save/a", "", "chunked") .. chunk(LARGE:rep(4))):ended()), { 507 })
    end)
    equal(names_in(site.folder), {})
  end, { min_free_bytes = 1e6 })

  case("gets 400 if it is incomplete or malformed, and 413 above max_bytes", function(site)
    local chunked = head("/save/a", "", "chunked") .. chunk(LARGE)
    equal(statuses(connect(site):send(head "/save/a" .. LARGE:sub(2)):finish():ended()), { 400 })
    equal(statuses(connect(site):send(chunked .. "1\nx\r\n0\r\n\r\n"):ended()), { 400 })
    equal(statuses(connect(site):send(chunked .. chunk(LARGE)):ended()), { 413 })
    equal(statuses(connect(site):send(head("/save/a", EXPECT, 2 * #LARGE)):ended()), { 413 })
    equal(names_in(site.folder), {})
  end, { max_bytes = #LARGE + 1 })

  case("waits for a handler that is still starting", function(site)
    site.on_init = function() dozor.sleep(20) end
    equal(statuses(connect(site):send(head("/save/a", CLOSE) .. LARGE):finish():ended()), { 200 })
    local json = head("/save/a", CLOSE .. "Content-Type: application/json\r\n", 1) .. "{"
    equal(statuses(connect(site):send(json):finish():ended()), { 200 })
  end)

  case("may finish while the server stops", function(site)
    local c = connect(site):send(head "/save/a" .. LARGE:sub(1, 100000))
    wait_for_file(site)
    local stopping = site.server
    site.server = nil
    dozor.spawn(function(pid) dozor.stop(pid, "shutdown", HOUR_MS) end, { stopping })
    wait_until(function() return not pcall(client.connect, site.port) end)

    local response = c:send(LARGE:sub(100001)):ended()
    equal(statuses(response), { 200 })
    contains(response, "Connection: close")
    wait_for_exit(stopping)
  end)

  case("gets one 503 if the server has no room for its piece", function(site)
    local c = connect(site, { max_input_total_bytes = 40000 }):send(head("/save/a", EXPECT))
    c:receive "100 Continue\r\n\r\n"
    equal(statuses(c:send(LARGE):ended()), { 503 })
  end)

  case("keeps its file open until a write has finished, if its process is killed", function(site)
    -- These reads occupy libuv's threads, so the write has to wait.
    local pipe, threads = assert(uv.pipe()), tonumber(os.getenv "UV_THREADPOOL_SIZE") or 4
    for _ = 1, threads do
      uv.fs_read(pipe.read, 1, -1, function() end)
    end

    local written_fd, closed = nil, {}
    local function note_write(write, fd, ...)
      written_fd = fd
      return write(fd, ...)
    end
    replacing("fs_write", note_write, function()
      connect(site):send(head "/save/a" .. LARGE)
      wait_until(function() return written_fd end)
    end)

    local luv = select(2, require("dozor.runtime.handles").of_process())
    local close = luv.fs_close
    function luv.fs_close(fd, ...)
      closed[fd] = true
      return close(fd, ...)
    end
    dozor.kill(site.handler)
    wait_for_exit(site.handler)
    local was_closed_early = closed[written_fd]
    luv.fs_close = close

    uv.fs_write(pipe.write, ("x"):rep(threads))
    wait_until(function() return open_in(site.folder) == 0 end)
    uv.fs_close(pipe.read)
    uv.fs_close(pipe.write)
    equal(was_closed_early, nil)
  end)
end)
