--- simulated.lua - plays the row whose name is in the variable ROW under `dozor test`. A node remembers its events, so each row
--- needs a new program.

local command = require "support.command"
local rows = require "rows"
local test = require "dozor.test"
local text = require "dozor.control.text"
local views = require "views"

local world = { await = views.waiter(2000, 30000), command = command }

function world.get(path) return test.request("dashboard", "GET " .. path, { args = { { key = "key" } } }) end

function world.prepare(row)
  if not row.is_at_launch then world.await_health() end
end

local row = rows.by_name[os.getenv "ROW"]

test(row.name, function()
  test.expect_crash "out of order"
  local ok, err = pcall(views.play, world, row)
  if not ok then error(("%s\n%s"):format(text.reason(err), select(2, world.command "status")), 0) end
end)
