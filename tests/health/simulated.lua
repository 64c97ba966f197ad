--- simulated.lua - plays the row whose name is in the variable ROW under `dozor test`. A node remembers its events, so each row
--- needs a new program.

local dozor = require "dozor"
local rows = require "rows"
local serve = require "dozor.control.serve"
local test = require "dozor.test"
local text = require "dozor.control.text"
local views = require "views"

local world = { await = views.waiter(2000, 30000) }

function world.get(path) return test.request("dashboard", "GET " .. path, { args = { { key = "key" } } }) end

--- Runs the node's side of a command. Returns its exit code and its output.
function world.command(command, ...)
  local client, output = { command = command, words = {}, options = {}, audit = function() end }, {}
  for _, word in ipairs { ... } do
    local option, value = word:match "^%-%-([^=]+)=?(.*)"
    if option then client.options[option] = value == "" or value else table.insert(client.words, word) end
  end
  function client.out(...) table.insert(output, text.format(...)) end
  function client.json(value) client.out(text.json(value)) end
  client.err = client.out
  function client.read() dozor.sleep "infinity" end -- the client sends nothing, and never disconnects
  return serve.run(client), table.concat(output)
end

function world.prepare(row)
  if not row.is_at_launch then world.await_health() end
end

local row = rows.by_name[os.getenv "ROW"]

test(row.name, function()
  test.expect_crash "out of order"
  local ok, err = pcall(views.play, world, row)
  if not ok then error(("%s\n%s"):format(text.reason(err), select(2, world.command "status")), 0) end
end)
