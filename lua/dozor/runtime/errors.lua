--- errors.lua - raises error tables, formats them as text, and converts Lua errors to exit reasons.

local core = require "dozor.core"
local check = require "dozor.check"
local printer = require "dozor.runtime.printer"
local util = require "dozor.runtime.util"

local meta = debug.getregistry()["dozor.error"]

local M = { META = meta }

--- Raises an error table like those of the core. See `core.make_error`.
---@param code string
---@param message string
---@param fields? table
function M.raise(code, message, fields) error(core.make_error(code, message, fields), 0) end

--- Returns an error table unchanged, and converts any other raised value to one.
function M.as_table(err)
  if type(err) == "table" then return err end
  return { code = "error", message = tostring(err) }
end

--- Converts the argument of `dozor.reject` in an entity to an error with a code and a message. Raises
--- `bad_argument`.
---@param err any
---@return { code: string, message: string }
function M.as_refusal(err)
  if type(err) == "string" then err = { code = err } end
  local code = type(err) == "table" and err.code
  if type(code) ~= "string" or code == "" or type(err.message or "") ~= "string" then
    check.fail("err", "a code, or a table with the string fields code and, optionally, message", err)
  end

  if err.message then return err end
  return util.merge({ message = (code:gsub("_", " ")) }, err)
end

--- True if `cause` says that a child could not be placed on a node, because no node matches the child's
--- `where` or has room for the child. Such a child is pending.
---@param cause any
---@return boolean
function M.is_unmatched(cause) return type(cause) == "table" and cause.unmatched == true end

--- If `cause` says that a child could not be placed because no node has room, returns the child's weight.
--- Otherwise, returns nil.
---@param cause any
---@return integer?
function M.unplaced_weight(cause)
  return type(cause) == "table" and cause.code == "no_available_node" and cause.weight or nil
end

local GONE = util.set_of { "noproc", "call_failed", "noconnection", "supervisor_not_found" }

--- True if a request failed because its receiver is gone: the receiver exited before or during the request,
--- its node is not connected, or it is a supervisor that is stopping. Returns false for a supervisor's error
--- about one of its children, even if that error has one of the same codes.
---@param err any
---@return boolean
function M.is_gone(err) return type(err) == "table" and GONE[err.code] == true and not err.child_id end

--- True if a call failed because it was sent to the pid of a process that is gone. Any restart can cause this
--- error in a process that has kept the old pid.
function M.is_stale_pid(err) return M.is_gone(err) and core.is_pid(err.dest) end

--- Formats an exit reason, followed by its chain of causes. For example, the cause of a supervisor's exit is
--- the failure of its child.
local function reason_text(reason)
  if type(reason) ~= "table" then return tostring(reason) end
  if not (reason.message or reason.code) and reason.cause ~= nil then return reason_text(reason.cause) end
  local text = tostring(reason.message or reason.code or "a table")
  return reason.cause == nil and text or ("%s: %s"):format(text, reason_text(reason.cause))
end
M.reason_text = reason_text

--- Calls `handler(message)` for an essential process, which must survive an error in handling one message. An
--- error is logged, counts as a crash in a test, and is sent to the caller if the message was a call.
---@param handler fun(message: any)
function M.contain(handler, message)
  local ok, err = pcall(handler, message)
  if ok then return end

  core.log("error", "an internal process could not handle a message", { "cause" }, { reason_text(err) })
  core.count_crash(err, reason_text(err))
  if type(message) == "table" and message.type == "call" then
    pcall(core.reply_error, message.from, M.as_table(err))
  end
end

local function dest_text(dest)
  if type(dest) ~= "table" then return tostring(dest) end
  return ("%s on %s"):format(tostring(dest.name), tostring(dest.node))
end

--- Formats an error as one line: its location, code and message, followed by the reason or cause, if any.
---@param err dozor.Error
---@return string
function M.text(err)
  local parts = {}
  if err.where then parts[#parts + 1] = err.where end
  parts[#parts + 1] = tostring(err.code)
  if err.message ~= nil then parts[#parts + 1] = tostring(err.message) end

  -- Append each detail only if the message does not already contain it.
  local dest = err.dest ~= nil and dest_text(err.dest)
  if dest and not tostring(err.message):find(dest, 1, true) then
    parts[#parts] = ("%s (destination: %s)"):format(parts[#parts], dest)
  end

  if err.reason ~= nil and (err.code == "call_failed" or err.code == "init_failed") then
    local reason = reason_text(err.reason)
    if not tostring(err.message):find(reason, 1, true) then parts[#parts + 1] = reason end
  end
  local cause = err.cause ~= nil and reason_text(err.cause)
  if cause and tostring(err.message):sub(-#cause) ~= cause then parts[#parts + 1] = cause end
  return table.concat(parts, ": ")
end

local metatable_of = debug.getmetatable
local BRIEF_BYTES = 4096

--- Calls an error object's `__tostring`. Returns nil if there is no such metamethod, or it fails.
local function call_tostring(err)
  local metatable = metatable_of(err)
  local to_text = type(metatable) == "table" and rawget(metatable, "__tostring")
  if not to_text then return nil end

  local ok, text = pcall(to_text, err)
  if ok and type(text) == "string" then return text end
end

--- Converts a raised error to an exit reason. A table's fields are copied, and any other value becomes the
--- `message`. If a table has neither a message nor a string code, its contents become the message.
---@param err any
---@param traceback string
---@param brief boolean return only a truncated code, message and traceback, because the full reason could not
---   be sent
---@return table
function M.reason(err, traceback, brief)
  local reason = {}
  if type(err) == "table" then
    for key, value in next, err do
      reason[key] = value
    end
    if reason.message == nil then reason.message = call_tostring(err) end
    local has_no_text = reason.message == nil and type(reason.code) ~= "string"
    if has_no_text and not brief then reason.message = core.redact(printer.brief(err)) end
  elseif type(err) == "string" or type(err) == "number" then
    reason.message = type(err) == "string" and err or printer.show(err)
  else
    reason.message = "(error object is a " .. type(err) .. " value)"
  end

  if reason.code == nil then reason.code = "error" end
  if reason.traceback == nil then reason.traceback = traceback end
  if not brief then return reason end

  local short = { code = "error", message = "the error is too large for an exit reason" }
  for _, key in ipairs { "code", "message", "traceback" } do
    if type(reason[key]) == "string" then short[key] = reason[key]:sub(1, BRIEF_BYTES) end
  end
  return short
end

meta.__tostring = M.text
meta.__concat = function(a, b) return tostring(a) .. tostring(b) end
meta.__name = "dozor.error"

--- True if the exit reason is not a failure. Mirrors `strategy_reason_is_normal` in the core.
---@return boolean
function M.is_normal_exit(reason)
  return reason == "normal" or reason == "shutdown" or type(reason) == "table" and reason.code == "shutdown"
end

return M
