--- diagnostics.lua - reports a mistake in the user's code that must not stop a process in production.

local core = require "dozor.core"

local M = {}

local MAX_REMEMBERED = 1000

local is_logged, logged_count = {}, 0

--- Logs a warning. Each worker logs a text once, so the text must name the code, and not a child or a value.
---@param text string
function M.warn_once(text)
  if is_logged[text] then return end
  if logged_count == MAX_REMEMBERED then
    is_logged = {}
    logged_count = 0
  end
  is_logged[text] = true
  logged_count = logged_count + 1
  core.log("warn", text)
end

--- Like `warn_once`, and fails the running test or simulation, unless `test.expect_crash` allows the text.
---@param text string
function M.report(text)
  core.count_crash({ message = text }, text)
  M.warn_once(text)
end

--- Warns that the code uses a name of the previous release.
function M.warn_renamed(old, new)
  local text = "%s has been renamed to %s; the old name will stop working in a later release"
  M.warn_once(text:format(old, new))
end

--- Keeps a renamed field of a result readable under its old name, with a warning. Returns the result.
---@param result? table
function M.keep_old_name(result, old, new)
  if not result or result[new] == nil then return result end
  local function read(_, key)
    if key ~= old then return nil end
    M.warn_renamed("the field " .. old, new)
    return result[new]
  end
  return setmetatable(result, { __index = read })
end

return M
