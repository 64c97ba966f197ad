--- operations.lua - the messages of an entity, which have the form "name" or { name = argument }. An entity
--- checks each message that it receives. `dozor.queue` and `dozor.set_alarm` run the same check in advance,
--- on the messages that they are given.

local spelling = require "dozor.runtime.spelling"

local M = {}

local SHOWN_BYTES = 64
local NOT_AN_OPERATION = "a message for the entity '%s' must be \"operation\" or { operation = argument }"

---@class dozor.durable.Operation
---@field run function
---@field error_of? fun(argument: any): dozor.Error? checks the argument against its schema
---@field creation? "creates"|"requires" "creates" if the option `created_by` lists the operation, "requires"
---   if it does not, and nil if the entity lacks that option

--- The declaration of a behaviour with operations. `dozor.entity` and `dozor.workflow` make one.
---@class dozor.durable.Declaration
---@field operations table<string, dozor.durable.Operation>
---@field names string[] of the operations, sorted
---@field name_of_internal? fun(message: any): string? returns the metric label of a message that is internal
---   to the class, or nil for any other message
---@field ordering? dozor.durable.Ordering
---@field reads? table<string, true> the operations that never change anything
---@field repeatable? table<string, true> the operations that repeated work may call again (marks.lua)
---@field postpones? string an error code. A durable message that is refused with this code is postponed until
---   `inbox.resume_postponed`
---@field writes_history? true the class appends its own rows, in place of those of history_rows.lua
---@field has_private_info? true only the class itself uses `handle_info`, which is therefore not measured
---@field must_be_created? boolean only a turn that calls `record.allow_creation` may create the record
---@field initial_digest? integer the digest of the class's initial state, which need not be saved
---@field warnings? string[] for `dozor check`

--- Returns the operation's name and its argument, or nil if the message has another form.
---@param message any
---@return string? name
---@return any argument
function M.parse(message)
  local kind = type(message)
  if kind == "string" then return message end
  if kind ~= "table" then return nil end

  local name, argument = next(message)
  if type(name) ~= "string" or next(message, name) ~= nil then return nil end
  return name, argument
end

--- Returns the name of a message's operation, for an error or a log line.
---@param message any
---@return string
function M.name_of(message) return (M.parse(message) or "?"):sub(1, SHOWN_BYTES) end

--- Returns "did you mean ...?" if one of the known names is close to `word`, and otherwise lists them.
---@param word string
---@param known string[]
---@param plural string what the names are
---@return string
function M.advice(word, known, plural)
  if not known[1] then return ("it has no %s"):format(plural) end
  local near = spelling.suggestion(word, known)
  if near then return ("did you mean '%s'?"):format(near) end
  return ("the %s are %s"):format(plural, table.concat(known, ", "))
end

--- Explains why an entity has no operation for a message.
---@param entity dozor.durable.Declaration
---@param behavior_name string
---@param message any
---@return string
function M.describe_unknown(entity, behavior_name, message)
  if not M.parse(message) then return NOT_AN_OPERATION:format(behavior_name) end

  local name = M.name_of(message)
  local advice = M.advice(name, entity.names, "operations")
  return ("the entity '%s' has no operation '%s'; %s"):format(behavior_name, name, advice)
end

--- Returns the error with which an entity would refuse a message before its operation runs, or nil.
---@param entity dozor.durable.Declaration
---@param behavior_name string
---@param message any
---@return { code: string, message: string, field: string? }?
function M.error_of(entity, behavior_name, message)
  local name, argument = M.parse(message)
  local operation = entity.operations[name]
  if not operation then
    return { code = "unhandled_call", message = M.describe_unknown(entity, behavior_name, message) }
  end

  local err = operation.error_of and operation.error_of(argument)
  if not err then return nil end

  local text = ("the operation '%s' of '%s' would refuse: %s"):format(name, behavior_name, err.message)
  return { code = err.code, message = text, field = err.field }
end

return M
