--- upload.lua - tests that a form with files arrives whole from Chromium.
--- Run: dozor run --store memory tests/browser/upload.lua. The exit code is 77 if no browser is installed.

local here = require("dozor").uv.fs_realpath(arg[0]:match "^(.*)/[^/]*$" or ".")
package.path = here .. "/?.lua;" .. package.path

local dozor = require "dozor"
local browser = require "browser"
local equal = require("dozor.test").equal

local missing = browser.missing()
if missing then
  print("skipped: there is no " .. missing)
  os.exit(77)
end

local PAGE = [[<!doctype html><meta charset="utf-8"><form method="post" enctype="multipart/form-data">
  <input type="file" name="docs" multiple> <input type="file" name="unused"> <input name="note" value="Příliš">
</form>]]

local SUBMIT = [[
  const chosen = new DataTransfer()
  chosen.items.add(new File([new Uint8Array(256 * 20000).map((_, i) => i)], 'č "1"; \\.pdf', { type: "application/pdf" }))
  chosen.items.add(new File([], "empty"))
  document.forms[0].docs.files = chosen.files
  document.forms[0].submit()
]]

local folder = assert(dozor.uv.fs_mkdtemp((os.getenv "TMPDIR" or "/tmp") .. "/dozor-XXXXXX"))
local script = dozor.self()

local function receive(request)
  dozor.send(script, { path = request.files[1]:save "first", files = request.files, form = request.form })
  return "received"
end

dozor.behaviors.register("page", {
  init = function() return {} end,
  handle_call = dozor.http.routes {
    ["GET /"] = function() return dozor.http.response { headers = { ["content-type"] = "text/html" }, body = PAGE } end,
    ["POST /"] = { upload = { folder = folder, min_free_bytes = 0 }, handler = receive },
  },
})

local server = dozor.spawn("http_server", { { port = 0, behavior = "page" } })
local page = browser.open(("http://127.0.0.1:%d/"):format(dozor.behaviors.get("http_server").port(server)))
page:run(SUBMIT)
page:wait_until 'document.body && document.body.innerText == "received"'
page:close()

local received = dozor.receive("infinity", function(message) return type(message) == "table" and message.files end)
local file = assert(io.open(received.path, "rb"))
local content = file:read "*a"
file:close()
os.remove(received.path)
os.remove(folder)

local bytes = {}
for i = 0, 255 do
  bytes[i + 1] = string.char(i)
end
assert(content == table.concat(bytes):rep(20000), "the file differs")
equal(received.form, { note = "Příliš" })
equal(received.files, {
  { field = "docs", name = 'č "1"; \\.pdf', content_type = "application/pdf", bytes = #content },
  { field = "docs", name = "empty", content_type = "application/octet-stream", bytes = 0 },
})

print "ok"
dozor.shutdown()
