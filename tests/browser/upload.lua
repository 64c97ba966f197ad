--- upload.lua - tests that forms with files and with repeated fields arrive whole from Chromium.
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
  <input type="checkbox" name="tag" value="b &+%" checked> <input type="checkbox" name="tag" value="unchecked">
  <select name="tag" multiple><option selected>č<option selected>a</select>
</form>]]

local LISTS = { note = { "Příliš" }, tag = { "b &+%", "č", "a" } }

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
  dozor.send(script, { path = request.files[1]:save "first", files = request.files, form = request.form, lists = request.form_lists })
  return "received"
end

dozor.behaviors.register("page", {
  init = function() return {} end,
  handle_call = dozor.http.routes {
    ["GET /"] = function() return dozor.http.response { headers = { ["content-type"] = "text/html" }, body = PAGE } end,
    ["POST /"] = { upload = { folder = folder, min_free_bytes = 0 }, handler = receive },
    ["GET /plain"] = function(request) return select(2, dozor.http.decode_form(request.raw_query)) end,
    ["POST /plain"] = function(request) return select(2, dozor.http.decode_form(request.body)) end,
  },
})

local server = dozor.spawn("http_server", { { port = 0, behavior = "page" } })
local url = ("http://127.0.0.1:%d/"):format(dozor.behaviors.get("http_server").port(server))
local page = browser.open(url)
for _, method in ipairs { "get", "post" } do
  page:run([[for (const input of document.querySelectorAll('[type=file]')) input.remove()
    Object.assign(document.forms[0], { method: arguments[0], action: 'plain', enctype: '' }).submit()]], method)
  page:wait_until "document.querySelector('pre')"
  equal(dozor.json.decode(page:run "return document.querySelector('pre').innerText"), LISTS)
  page:visit(url)
end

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
equal({ received.form, received.lists }, { { note = "Příliš", tag = "a" }, LISTS })
equal(received.files, {
  { field = "docs", name = 'č "1"; \\.pdf', content_type = "application/pdf", bytes = #content },
  { field = "docs", name = "empty", content_type = "application/octet-stream", bytes = 0 },
})

print "ok"
dozor.shutdown()
