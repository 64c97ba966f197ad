--- api.lua - the HTTP API: uploads, the state of a document, and its progress as server-sent events.
--- DOCUMENTS_FOLDER (default: files) must be the same folder, at the same path, on all nodes.

local dozor = require "dozor"
local crypto, http = dozor.crypto, dozor.http

local UPLOAD = { folder = os.getenv "DOCUMENTS_FOLDER" or "files", max_bytes = 250e6 }
local HAS_ENDED = { done = true, failed = true, cancelled = true }

--- Selects what a client may see. The path and the error would reveal the server's files.
local function view_of(document)
  return {
    status = document.workflow.status,
    step = document.workflow.step,
    compressed_bytes = document.compressed_bytes,
    words = document.words,
  }
end

--- The server chooses the id, and ignores the file's name. So no client can choose a path, replace another
--- client's file, or guess its id.
local function upload(request)
  if #request.files ~= 1 then error { code = "invalid_input", message = "send exactly one file" } end

  local id = crypto.hex_encode(crypto.random_bytes(16))
  dozor.ref("documents", id):start { path = request.files[1]:save(id) }
  return http.response { status = 202, headers = { location = "/documents/" .. id }, body = { id = id } }
end

local function show(request) return view_of(dozor.ref("documents", request.params.id):get()) end

--- Sends an event for the current state and for each change, and closes the stream after the last.
local function send_progress(id, connection)
  local reference, revision = dozor.ref("documents", id, "infinity"), ""
  repeat
    local document = reference:await { after = revision }
    revision = document.workflow.revision
    dozor.cast(connection, http.event { data = view_of(document) })
  until HAS_ENDED[document.workflow.status]
  dozor.cast(connection, http.close())
end

local function watch(request, state)
  local id = request.params.id
  dozor.ref("documents", id):get() -- an unknown id gets 404
  state.watcher = dozor.spawn(send_progress, { id, state.connection }, { link = true })
  return http.event_stream()
end

return {
  init = function(connection) return { connection = connection.pid } end,

  handle_call = http.routes {
    ["POST /documents"] = { upload = UPLOAD, handler = upload },
    ["GET /documents/:id"] = show,
    ["GET /documents/:id/events"] = watch,
  },

  -- A link ignores a normal exit, as when the client has left.
  terminate = function(_, state)
    if not state.watcher then return end
    dozor.unlink(state.watcher)
    dozor.kill(state.watcher)
  end,
}
