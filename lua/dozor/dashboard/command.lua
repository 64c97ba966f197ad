--- command.lua - `dozor dashboard`: serves the dashboard until the command is interrupted.

local crypto = require "dozor.crypto"
local dashboard = require "dozor.dashboard.server"
local listener = require "dozor.listener"
local process = require "dozor.process"
local serve = require "dozor.control.serve"

local M = {}

local KEY_BYTES = 16

local function new_key() return crypto.hex_encode(crypto.random_bytes(KEY_BYTES)) end

---@param client dozor.control.Client
function M.dashboard(client)
  local port = client.options.port or "0"
  if not port:find "^%d+$" or tonumber(port) > 65535 then
    serve.refuse("--port: expected a number from 0 to 65535, got '%s'", port)
  end

  local options = { key = new_key(), read_key = new_key(), server = process.self() }
  local address, server = dashboard.listen("127.0.0.1:" .. port, "dashboard", { options })
  serve.on_exit(listener.stop, server)
  client.audit("dashboard", address)

  local warning = "Anyone with this URL can view and control the cluster until you press Ctrl-C."
  local form = "http://%s/?key=%s\n%s\nRead-only: http://%s/?key=%s\n"
  client.out(form, address, options.key, warning, address, options.read_key)

  require("dozor.control.nodes").query("pulse", process.self())
  client.read "infinity"
  return 0
end

return M
