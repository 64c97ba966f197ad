--- wait.lua - how a Lua test waits for a condition, and the time limit that ends a test that hangs.
--- A folder of tests has a symbolic link to this folder, so its scripts can `require "support.wait"`.
--- waiting.h and tests/integration/lib.sh have the same limit.

local dozor = require "dozor"
local is_simulated = require("dozor.core").simulated

local M = {}

local DEFAULT_LIMIT_MS = 30000

local function scale()
  local text = os.getenv "DOZOR_TEST_TIME_SCALE" or ""
  if text == "" then return 1 end
  if not text:find "^[1-9]%d?%d?$" then
    error("DOZOR_TEST_TIME_SCALE: expected an integer from 1 to 999, got " .. text, 0)
  end
  return tonumber(text)
end

--- Returns a time limit, multiplied by DOZOR_TEST_TIME_SCALE unless the clock is simulated.
---@param ms? number default 30000
---@return number ms
function M.limit_ms(ms)
  return (ms or DEFAULT_LIMIT_MS) * (is_simulated and 1 or scale())
end

---@class WaitOptions
---@field what? string|fun(): string describes the condition in the error
---@field limit_ms? number the argument of `limit_ms`
---@field pause_ms? number the time between two checks; default 2

--- Waits until condition() returns a true value, and returns that value. Returns nil at the limit.
---@param options? WaitOptions
function M.poll(condition, options)
  options = options or {}
  local deadline = dozor.now() + M.limit_ms(options.limit_ms)
  while true do
    -- The clock is read first, so that the last check begins after the deadline even if this process is delayed.
    local is_late = dozor.now() > deadline
    local result = condition()
    if result then return result end
    if is_late then return nil end
    dozor.sleep(options.pause_ms or 2)
  end
end

--- Like `poll`, but raises an error at the limit.
---@param options? WaitOptions
function M.wait_until(condition, options)
  local result = M.poll(condition, options)
  if result then return result end

  local what = options and options.what or "the condition is true"
  error("gave up waiting until " .. (type(what) == "function" and what() or what), 2)
end

return M
