--- unset_user.lua - keeps a program from running as root because of `user = os.getenv "APP_USER"`.
---
--- A table remembers that it was given `user = nil`, but a message does not. Before a program's options are
--- sent, that nil becomes false, which the program refuses. A helper may also pass nil on purpose, so this
--- happens only on a root node whose code has read an unset variable that may be meant for a user.

local core = require "dozor.core"

local M = {}

--- A config is evaluated before its host exists, and may pass a variable to a spec's function in `args`.
local CONFIG_NOTE = "_DOZOR_CONFIG_UNSET_USER"

local MAY_RUN_AS_ROOT = core.is_root() and not core.simulated
local NOTED_BY_CONFIG = os.getenv(CONFIG_NOTE)

--- Returns the name of that variable, or nil if there is none or the node is not root.
---@return string?
function M.variable() return MAY_RUN_AS_ROOT and (NOTED_BY_CONFIG or core.unset_user_variable()) or nil end

--- Changes the options in a child's arguments, if their `user` may be an unset variable.
---@param behavior any nil for the arguments of a template or of a spec's function, which may start a program
---@param args any
function M.mark(behavior, args)
  local options = type(args) == "table" and rawget(args, 1)
  if type(options) ~= "table" then return end
  if behavior == "pool" then return M.mark(options.behavior, options.args) end

  local is_program = behavior == "program" or behavior == nil and rawget(options, "command")
  if is_program and M.variable() and core.has_nil_user(options) then rawset(options, "user", false) end
end

local function mark_all(value, is_seen)
  is_seen[value] = true
  M.mark(rawget(value, "behavior"), rawget(value, "args"))
  for _, inner in next, value do
    if type(inner) == "table" and not is_seen[inner] then mark_all(inner, is_seen) end
  end
end

--- Like `mark`, for all children of a config that has just been evaluated.
---@param config table
---@param set_variable fun(name: string, value: string) changes this OS process's environment
function M.mark_config(config, set_variable)
  local variable = M.variable()
  if not variable then return end

  set_variable(CONFIG_NOTE, variable)
  mark_all(config, {})
end

return M
