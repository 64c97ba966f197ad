--- commands.lua - runs the operators' commands for the dashboard, and returns what they print.

local serve = require "dozor.control.serve"
local text = require "dozor.control.text"

local M = {}

---@class dozor.dashboard.Output
---@field values any[] what the command has printed as JSON
---@field text string
---@field ok boolean

---@return dozor.dashboard.Output
local function run(command, words, options, audit)
  local values, output = {}, {}
  local client = { command = command, words = words, options = options or {}, audit = audit }
  function client.json(value) values[#values + 1] = value end
  function client.out(...) output[#output + 1] = text.format(...) end
  client.err = client.out

  local ok, result = pcall(serve.run, client)
  if not ok then client.out(text.reason(result) .. "\n") end
  return { values = values, text = table.concat(output), ok = ok and result == 0 }
end

local function refuse_change(command) serve.refuse("a query of the dashboard cannot run %s", command) end

--- Runs a command that only reads. A command records each change before it makes it, and fails at that point.
---@param command string
---@param words string[]
---@param options? table<string, any>
function M.read(command, words, options) return run(command, words, options, refuse_change) end

local function audit(...) serve.audit("the dashboard", ...) end

--- Runs a command that may change something.
---@param command string
---@param words string[]
---@param options? table<string, any>
function M.change(command, words, options) return run(command, words, options, audit) end

return M
