--- spec.lua - prepares supervisor and child specs for the core: copies inherited fields, replaces behaviour
--- tables with values that can be sent, and detects specs that refer to each other in a cycle.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local errors = require "dozor.runtime.errors"
local unset_user = require "dozor.runtime.release.unset_user"
local util = require "dozor.runtime.util"

local M = {}

local getmetatable, pairs, type = getmetatable, pairs, type

-- ---------------------------------------------------------------------------------------------- inherited --

-- The spec fields whose value may be a function. Any other inherited function is a method, and is not copied.
local FUNCTIONS = { start = true, node_selector = true }
local NESTED = { "restart_intensity", "backoff", "mailbox_limit", "node_selector" }

--- Returns the table's fields together with those inherited through `__index`, because messages do not carry
--- metatables.
local function with_inherited(fields)
  local meta = getmetatable(fields)
  local inherited = type(meta) == "table" and meta.__index
  if not inherited then return fields end
  if type(inherited) ~= "table" then
    local text = "a supervisor or child spec cannot use an __index function, "
      .. "because its fields must be enumerable"
    errors.raise("invalid_spec", text, { field = "" })
  end

  local copy = {}
  for key, value in pairs(with_inherited(inherited)) do
    if key ~= "__index" and (type(value) ~= "function" or FUNCTIONS[key]) then copy[key] = value end
  end
  return util.merge(copy, fields)
end

--- Returns a supervisor or child spec in which all inherited fields, including those of option tables, are
--- stored directly. Only `unset_user.mark` may modify the argument.
---@param spec table
---@return table
function M.flatten(spec)
  local copy = with_inherited(spec)
  unset_user.mark(copy.behavior, copy.args or copy)
  for i = 1, #NESTED do
    local nested = copy[NESTED[i]]
    if type(nested) == "table" and getmetatable(nested) then
      if copy == spec then copy = util.merge({}, spec) end
      copy[NESTED[i]] = with_inherited(nested)
    end
  end
  return copy
end

local flatten = M.flatten

--- Converts a behaviour table to a value that can be sent: its name if it is a module, or else a reference.
local function behavior_value(table_) return behaviors.name_of(table_) or core.behavior_reference(table_) end

--- A spec is sent as one message, in which tables may be nested 64 deep. Each inline supervisor uses three of
--- those levels: its spec, its list of children, and the child spec.
local MAX_INLINE_LEVELS = 21

-- -------------------------------------------------------------------------------------------------- names --

--- Raises `invalid_spec` for a name that refers to something other than a supervisor spec.
---@param name string
function M.fail_not_a_spec(name)
  local text = "'%s' is not a supervisor spec: a spec is a table with children or child_template, "
    .. "or a function that returns one"
  errors.raise("invalid_spec", text:format(name), { field = "", name = name })
end

--- Returns the spec that is registered under this name; nil if it exists only in another Lua state.
---@param name string
---@param args any[] for a spec that is a function
---@return table?
function M.named(name, args)
  local found = behaviors.get(name)
  if found == nil then
    if behaviors.has(name) then return nil end
    behaviors.not_found(name)
  end

  local spec = found
  if type(found) == "function" then
    spec = behaviors.evaluate(name, found, unpack(args, 1, table.maxn(args)))
  end
  if not behaviors.is_spec(spec) then M.fail_not_a_spec(name) end
  return spec
end

-- ------------------------------------------------------------------------------------------------- cycles --

local walk

--- Follows a reference to a named spec. `chain` lists the names that led here. `seen` maps those names to
--- true, and the names that are already checked to false. `where` is the field that an error blames.
local function visit(name, where, chain, seen)
  local spec = type(name) == "string" and behaviors.known_spec(name)
  if not spec or seen[name] == false then return end
  if seen[name] then
    local first = 1
    while chain[first] ~= name do
      first = first + 1
    end
    local cycle = table.concat(chain, " > ", first) .. " > " .. name
    local text = ("%s: these specs start each other in a cycle: %s"):format(where.field, cycle)
    errors.raise("invalid_spec", text, { field = where.field, child_id = where.child_id, cycle = cycle })
  end

  seen[name] = true
  chain[#chain + 1] = name
  walk(spec, "", where, chain, seen)
  seen[name] = false
  chain[#chain] = nil
end

--- True if the child may refer to another supervisor spec. This is a quick filter, because a spec can have
--- very many children.
local function refers_to_spec(child)
  if type(child) ~= "table" then return false end
  return child.supervisor ~= nil
    or type(child.behavior) == "string" and behaviors.known_spec(child.behavior) ~= nil
end

--- Follows a child's references to other specs. An error names the outermost field, not a field of a spec
--- that it refers to.
local function walk_child(child, field, where, chain, seen)
  local prefix = field == "" and "" or field .. "."
  local function at(name) return where or { field = prefix .. name, child_id = child.id } end

  if type(child.supervisor) == "table" then
    walk(child.supervisor, field .. ".supervisor", where, chain, seen)
  end
  visit(child.supervisor, at "supervisor", chain, seen)
  visit(child.behavior, at "behavior", chain, seen)
end

function walk(spec, field, where, chain, seen)
  local prefix = field == "" and "" or field .. "."
  if type(spec.children) == "table" then
    for i, child in pairs(spec.children) do
      if refers_to_spec(child) then
        walk_child(child, ("%schildren[%s]"):format(prefix, tostring(i)), where, chain, seen)
      end
    end
  end
  if refers_to_spec(spec.child_template) then
    walk_child(spec.child_template, prefix .. "child_template", where, chain, seen)
  end
end

--- Raises `invalid_spec` if supervisor specs refer to each other in a cycle. Spec functions are not
--- evaluated, because a function may end the recursion. The general limit on nesting depth covers them.
local function check_cycles(spec, name) walk(spec, "", nil, { name }, name and { [name] = true } or {}) end

-- --------------------------------------------------------------------------------------------- inspecting --

---@class dozor.runtime.SpecEntry a child spec, and its place in a tree
---@field child dozor.ChildSpec
---@field spec dozor.SupervisorSpec the spec that lists the child
---@field field string such as "children[2].supervisor.children[1]"
---@field parent? dozor.runtime.SpecEntry the entry of a nested supervisor that has the child
---@field is_template? boolean the child is a `child_template`, or is nested in one
---@field definition? table|function the child's behaviour or supervisor spec, if this worker can load it

--- Returns the behaviour or the supervisor spec of a child, or nil if it cannot be loaded. `known` caches the
--- results by name, because thousands of children may have the same behaviour.
local function definition_of(child, get, known)
  local named = child.supervisor or child.behavior
  if type(named) == "table" then return named end
  if type(named) ~= "string" then return nil end

  if known[named] == nil then
    local ok, found = pcall(get or behaviors.get, named)
    known[named] = ok and found or false
  end
  return known[named] or nil
end

local function is_enclosing(spec, entry)
  while entry and entry.definition ~= spec do
    entry = entry.parent
  end
  return entry ~= nil
end

--- Calls `visit_child` for each child spec at any depth, and loads the behaviours and specs that they name.
--- Spec functions are not evaluated, and malformed parts are left for the core to report.
---@param spec table
---@param visit_child fun(entry: dozor.runtime.SpecEntry)
---@param get? fun(name: string): any replaces `behaviors.get`
---@param parent? dozor.runtime.SpecEntry
function M.each_child(spec, visit_child, get, parent)
  local prefix, known = parent and parent.field .. ".supervisor." or "", {}

  local function enter(child, field, is_template)
    if type(child) ~= "table" then return end
    local inner = definition_of(child, get, known)
    local entry = { child = child, spec = spec, field = prefix .. field, parent = parent, definition = inner }
    entry.is_template = is_template or parent and parent.is_template
    visit_child(entry)

    if behaviors.is_spec(inner) and not is_enclosing(inner, parent) then
      M.each_child(inner --[[@as table]], visit_child, get, entry)
    end
  end

  if type(spec.children) == "table" then
    for i, child in ipairs(spec.children) do
      enter(child, ("children[%d]"):format(i), false)
    end
  end
  enter(spec.child_template, "child_template", true)
end

-- --------------------------------------------------------------------------------------------------- args --

--- How `dozor.check` describes the values that often stand in for an unset variable or a missing file, and
--- the values that it does not show.
local MAY_BE_UNSET =
  util.set_of { "no value", "false", "0", '""', "a table", "a string", "a string (not shown)" }

--- The options that are often built from several variables, so that any value may be incomplete.
local MAY_BE_PARTIAL = util.set_of { "command", "ready", "alive", "stop_command", "args" }

--- The built-in behaviours whose options `behavior` and `args` describe the processes that they start.
local ROLES = { pool = "member", http_server = "handler", tcp_server = "handler" }

--- True if a check's error would also be raised on a machine that has other variables and files.
local function is_certain(err)
  if type(err) ~= "table" or err.code ~= "bad_argument" or err.got == nil then return false end
  if tostring(err.message):find(": unknown key '", 1, true) then return true end

  local got, option = tostring(err.got), tostring(err.argument):match "^[%w_]*"
  local mentions_nil = got:find "%f[%w]nil%f[%W]" -- a list with a gap, or a result of string.format
  return not (MAY_BE_UNSET[got] or mentions_nil or MAY_BE_PARTIAL[option])
end

---@class dozor.runtime.ArgsProblem
---@field field string relative to the child, such as "args"
---@field text string
---@field is_certain boolean false if a variable that is set only on the node's machine may explain it
---@field is_in_handler? boolean the child is a server that would start, and only its handlers are affected

--- Returns the first problem in a child's `args`, if its `init` is from `dozor.behaviors.checked`. Also
--- checks the `args` that a pool gives to its members, and a server to its handlers.
---@param child table
---@param get fun(name: string): any returns a behaviour; if it raises, that behaviour is not checked
---@param is_template? boolean further arguments may follow, so absent ones are no problem
---@return dozor.runtime.ArgsProblem?
function M.check_args(child, get, is_template)
  if type(child.args) ~= "table" then return nil end
  local behavior = definition_of(child, get, {})
  local check_args = type(behavior) == "table" and behaviors.arg_checks[behavior.init]
  if not check_args then return nil end

  local problem
  local ok, err = pcall(check_args, unpack(child.args, 1, table.maxn(child.args)))
  if not ok and is_certain(err) then
    return { field = "args", text = errors.reason_text(err), is_certain = true }
  elseif not ok and not is_template then
    problem = { field = "args", text = errors.reason_text(err), is_certain = false }
  end

  local role, options = ROLES[child.behavior], child.args[1]
  if not role or type(options) ~= "table" then return problem end

  -- A handler gets its connection as a further argument.
  local inner = M.check_args({ behavior = options.behavior, args = options.args }, get, role == "handler")
  if not inner then return problem end

  inner.field = "args[1]." .. inner.field
  inner.is_in_handler = inner.is_in_handler or role == "handler"
  if inner.is_certain then return inner end
  return problem or inner
end

-- ---------------------------------------------------------------------------------------------- preparing --

local function child_to_send(child, level)
  if type(child) ~= "table" then return child end
  child = flatten(child)
  local behavior, inner = child.behavior, child.supervisor
  if type(behavior) ~= "table" and type(inner) ~= "table" then return child end

  local copy = util.merge({}, child)
  if type(behavior) == "table" then copy.behavior = behavior_value(behavior) end
  if type(inner) == "table" then copy.supervisor = M.prepare(inner, nil, level or 1) end
  return copy
end

--- Prepares a child spec for sending. The core validates it.
---@param child any
---@return any
function M.prepare_child(child)
  if type(child) == "table" then child = flatten(child) end
  local copy = child_to_send(child)
  if refers_to_spec(child) then walk_child(child, "", nil, {}, {}) end
  return copy
end

--- Prepares a supervisor spec for sending. The core validates it.
---@param spec table
---@param name? string the name under which the spec is registered
---@param level? integer the number of enclosing supervisors
---@return table
function M.prepare(spec, name, level)
  level = (level or 0) + 1
  if level > MAX_INLINE_LEVELS then
    local text = "inline supervisors are nested more than %d levels deep; refer to a deeper spec by its name"
    errors.raise("invalid_spec", text:format(MAX_INLINE_LEVELS), { field = "supervisor" })
  end

  spec = flatten(spec)
  local copy = util.merge({}, spec)
  if type(copy.children) == "table" then
    local children = {}
    for i, child in pairs(copy.children) do
      children[i] = child_to_send(child, level)
    end
    copy.children = children
  end
  if copy.child_template ~= nil then copy.child_template = child_to_send(copy.child_template, level) end

  if level == 1 then check_cycles(spec, name) end
  return copy
end

--- Raises an error that a supervisor has returned. One case is translated: if a durable child failed to start
--- because its spec does not allow it to have a record, raises `invalid_spec` instead of
--- `child_start_failed`.
---@param err any
function M.raise(err)
  local cause, id = err, nil
  while type(cause) == "table" and cause.code == "child_start_failed" do
    cause, id = cause.cause, cause.child_id
  end

  if type(cause) == "table" and cause.code == "invalid_spec" and cause.durable then
    err = core.make_error("invalid_spec", cause.message, { field = cause.field, child_id = id })
  end
  error(err, 0)
end

return M
