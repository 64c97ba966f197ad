--- wire_tables.lua - the part of wire.lua that finds the fields of the Lua tables that nodes exchange.
---
--- The fields come from LuaLS annotations: those of the functions that serve other nodes, those of the types in TYPES, and
--- those of every type that one of these mentions. The first tier runs no type checker, so a field that is renamed only in
--- the code would go unnoticed. Each annotated name must therefore also occur in the code that builds or reads its table.

local util = require "dozor.runtime.util"

--- The tables of functions that other nodes call by name: the group, the file in lua/dozor/, and the table's variable.
--- With `has_state`, a function's first parameter is not sent.
local SERVICES = {
  { "coordinator", "coordinator/coordinator_process.lua", "immediate" },
  { "coordinator", "coordinator/coordinator_process.lua", "waiting" },
  { "reload", "reload/node.lua", "handle", has_state = true },
  { "replay", "inspect/workflow_replayer.lua", "handle" },
}

--- The functions of the services and the queries that only their own node calls.
local LOCAL = {
  coordinator = [[
    activation_exits add_router await_lost_leases await_starts begin_update check check_added count_restarts create_record
    describe describe_unit detailed_status edit_messages end_update failed_starts failing grant grant_unit hold_lease
    is_registered is_starting_shared keep_ms missing note_reload open_update probe_routes remove_listed route
    save_eagerly start_shared stop_removed take_update unit update_step watch_activation watch_route watch_supervisor whereis
  ]],
  query = "contains_any copy_stored times_of",
}

--- The types that are sent to other nodes, but that no function of a service mentions.
local TYPES = [[
  control.QueryCall control.QueryReply durable.IdentifiedRequest groups.All groups.Change planned.Change
  planned.Command planned.DirectorReply planned.Update reload.Reply reload.Request routing.HomeQuestion routing.HomeReply
  durable.ActivationRequest groups.Credit runtime.Activity routing.FileQuestion store.FileFacts planned.CommandNotice
]]

local REQUEST_FILES = "coordinator/claims.lua coordinator/directory.lua coordinator/mover.lua coordinator/units.lua"

--- The other files that build or read the table of a type or a function, besides the one with its annotation.
local BUILDERS = {
  ["commands.Undo"] = "reload/node.lua",
  ["coordinator.Asked"] = REQUEST_FILES,
  ["coordinator.ChildInfo"] = "routing/shared_supervisor.lua routing/shared_update.lua",
  ["coordinator.Outcome"] = REQUEST_FILES .. " coordinator/coordinator_process.lua",
  ["coordinator.Profile"] = "coordinator/coordinator_process.lua coordinator/lease_driver.lua",
  ["coordinator.Progress"] = REQUEST_FILES,
  ["coordinator.Registration"] = "coordinator/registrations.lua routing/shared_supervisor.lua",
  ["coordinator.UnitName"] = REQUEST_FILES,
  ["durable.IdentifiedRequest"] = "routing/address.lua",
  ["inspect.Loss"] = "inspect/queries/node.lua",
  ["inspect.Metric"] = "runtime/metrics.lua",
  ["inspect.RecentWork"] = "../../core/proc/account.c",
  ["inspect.Record"] = "inspect/queries.lua",
  ["inspect.RegistrationReport"] = "coordinator/scan.lua",
  ["inspect.Stalled"] = "../../core/proc/work.c",
  ["inspect.Summary"] = "inspect/flagged.lua inspect/lost_children.lua inspect/work.lua",
  ["planned.Change"] = "../../core/supervisor/machine/plan.c",
  ["planned.Update"] = "reload/project.lua",
  ["query.board"] = "inspect/queries/summary.lua",
  ["query.history_page"] = "store/common/history_pages.lua",
  ["query.summary"] = "inspect/queries/summary.lua",
  ["reload.ShownStep"] = "reload/fields.lua",
  ["routing.FileQuestion"] = "routing/file_creation.lua routing/home_process.lua",
  ["routing.HomeQuestion"] = "durable/home.lua",
  ["runtime.Activity"] = "../../core/vm/hooks/activity.c",
  ["store.FileFacts"] = "routing/peer_stores.lua",
  ["store.ListedMessage"] = "inspect/messages.lua",
  ["store.OldSnapshot"] = "health/work.lua",
  ["store.QueueTotals"] = "health/work.lua",
}

local root -- the path of lua/dozor/
local lines, problems = {}, {}

-- ------------------------------------------------------------------------------------------------- source --

local sources = {}

local function read(path)
  if not sources[path] then
    local file = assert(io.open(root .. path))
    sources[path] = file:read "*a"
    file:close()
  end
  return sources[path]
end

local function without_comments(text) return (text:gsub("%-%-%[%[.-%]%]", ""):gsub("%f[%S]%-%-[ -][^\n]*", "")) end

--- Returns the comment, the parameters and the code of a function at the top level of a file, or nil.
local function find_function(path, name)
  local source = read(path)
  local from, to, parameters = source:find("\nfunction " .. name:gsub("%.", "%%.") .. "(%b())")
  if not from then
    from, to, parameters = source:find("\nlocal function " .. name:gsub("%.", "%%.") .. "(%b())")
  end
  if not from then return nil end

  local comment_from = from
  while true do
    local previous = comment_from - 1
    while previous > 0 and source:byte(previous) ~= 10 do
      previous = previous - 1
    end
    if source:sub(previous + 1, previous + 3) ~= "---" then break end
    comment_from = previous
  end

  local one_line = without_comments(source:match("^[^\n]*", to + 1)):match ".* end *$"
  local code = one_line or without_comments(source:match("^.-\nend\n", to + 1))
  return source:sub(comment_from, from), parameters, code
end

--- Returns the code of a function, followed by that of the functions in its file that it mentions, directly or not.
local function code_with_callees(path, name, seen)
  if seen[name] or not read(path):find("function " .. name .. "(", 1, true) then return "" end
  seen[name] = true

  local code = select(3, find_function(path, name)) or ""
  local parts = { code }
  for callee in code:gmatch "[%w_.]+" do
    table.insert(parts, code_with_callees(path, callee, seen))
  end
  return table.concat(parts, "\n")
end

--- Returns the set of the names that the code uses as a string, as a field, or as a key in a constructor.
local function names_in(code)
  local names = {}
  code = code:gsub("\n *local [%w_, ]+ = ", "\n") -- the last of several variables would look like a key
  for _, pattern in ipairs { '"([%w_]+)"', "%.([%w_]+)", "[{,]%s*([%w_]+) = " } do
    for name in code:gmatch(pattern) do
      names[name] = true
    end
  end
  return names
end

local names_by_file = {}

local function names_of_file(path)
  names_by_file[path] = names_by_file[path] or names_in(without_comments(read(path)))
  return names_by_file[path]
end

-- -------------------------------------------------------------------------------------------------- types --

local declarations = {} -- by the type's name without "dozor.": { path, text }

--- Finds all classes and aliases, except the public ones in _meta/, which lint/public_names pins.
local function find_declarations()
  local files = assert(io.popen(("cd '%s' && find . -name '*.lua' ! -path './_meta/*'"):format(root)))
  for path in files:read("*a"):gmatch "%./([^\n]+)" do
    local declaration
    for line in read(path):gmatch "([^\n]*)\n" do
      local name, rest = line:match "^%-%-%-@class dozor%.([%w.]+):? ?(.*)"
      if not name then
        name, rest = line:match "^%-%-%-@alias dozor%.([%w.]+) ?(.*)"
      end

      if name then
        declaration = { path = path, text = "\n---| " .. rest }
        declarations[name] = declaration
      elseif not line:find "^%-%-%-" then
        declaration = nil
      elseif declaration then
        declaration.text = declaration.text .. "\n" .. line
      end
    end
  end
  files:close()
end

--- Returns the type with which the text begins, without the description that follows it.
local function leading_type(text)
  local function hide_spaces(nested) return (nested:gsub("%s", "\t")) end
  return text:gsub("%b{}", hide_spaces):gsub("%b<>", hide_spaces):match "^[^ \n]*"
end

--- Returns the names among which the fields of a type or a function must occur, and the places that they come from.
local function new_scope(owner, where, own_names)
  local names = util.merge({}, own_names)
  for path in (BUILDERS[owner] or ""):gmatch "%S+" do
    where = where .. ", " .. path
    util.merge(names, names_of_file(path))
  end
  return { where = where, names = names }
end

local function pin_field(owner, name, scope)
  lines[("field %s %s"):format(owner, name)] = true
  if not scope.names[name] then
    problems[("%s: the field `%s` is annotated, but is not used in %s"):format(owner, name, scope.where)] = true
  end
end

--- A value is often chosen far from the code that builds its table, so it may occur in any file.
local function pin_value(owner, value)
  lines[("value %s %s"):format(owner, value)] = true
  for path, source in pairs(sources) do
    if source:find(value, 1, true) and names_of_file(path)[value] then return end
  end
  problems[("%s: the value `%s` is annotated, but is not used in any file"):format(owner, value)] = true
end

local pin_named_type

--- Pins the fields and the strings in a type expression, and the named types that it mentions.
local function pin_type(owner, expression, scope)
  for name in expression:gmatch "([%w_]+)%??:" do
    pin_field(owner, name, scope)
  end
  for value in expression:gmatch '"([%w_]+)"' do
    pin_value(owner, value)
  end
  for name in expression:gmatch "dozor%.([%w.]+)" do
    if declarations[name] then pin_named_type(name) end
  end
end

function pin_named_type(name)
  local declaration = assert(declarations[name], ("there is no type dozor.%s; update TYPES"):format(name))
  if declaration.is_pinned then return end
  declaration.is_pinned = true

  local scope = new_scope(name, declaration.path, names_of_file(declaration.path))
  for text in declaration.text:gmatch "\n%-%-%-| ([^\n]*)" do -- a parent class, or an alias's alternative
    pin_type(name, leading_type(text), scope)
  end
  for field, text in declaration.text:gmatch "\n%-%-%-@field ([%w_]+)%?? ([^\n]*)" do
    pin_field(name, field, scope)
    pin_type(name .. "." .. field, leading_type(text), scope)
  end
end

-- ---------------------------------------------------------------------------------------------- functions --

--- Returns the file and the name of the function that an expression in a file refers to, such as `units.change`.
local function resolve(path, expression)
  local module, name = expression:match 'require%("dozor%.(.-)"%)%.([%w_]+)'
  if not module then
    local variable
    variable, name = expression:match "([%w_]+)%.([%w_]+)"
    module = variable and read(path):match("\nlocal " .. variable .. ' = require "dozor%.(.-)"')
  end
  assert(module, ("%s: cannot find the function `%s`; define it as `function TABLE.name`"):format(path, expression))

  if module == "core" then return "_meta/core.lua", "core." .. name end
  return module:gsub("%.", "/") .. ".lua", "M." .. name
end

local function pin_function(group, key, path, name, has_state)
  if (" " .. (LOCAL[group] or "") .. " "):find("%s" .. key .. "%s") then return end

  local comment, parameters, code = find_function(path, name)
  assert(comment, ("%s has no function %s"):format(path, name))
  local names = names_in(code_with_callees(path, name, {}))
  local scope = new_scope(group .. "." .. key, ("%s of %s"):format(name, path), names)

  local function pin_annotation(role, tag, text)
    local expression = text and leading_type(text)
    if not expression or expression:find "^table[?%[%]]*$" then
      problems[("%s %s: %s needs a `%s` with the fields of its tables"):format(group, key, scope.where, tag)] = true
    else
      pin_type(("%s.%s.%s"):format(group, key, role), expression, scope)
    end
  end

  local parameter = parameters:match(has_state and "^%([%w_]+, ([%w_]+)" or "^%(([%w_]+)")
  local is_local = group == "query" and parameter == "host" -- local callers may pass the reply to STATS_HOST
  if parameter and not is_local then
    local text = comment:match("\n%-%-%-@param " .. parameter .. "%?? (.*)")
    pin_annotation("argument", "---@param " .. parameter, text)
  end

  local text = comment:match "\n%-%-%-@return (.*)"
  local returns_value = code:find "^ return " or code:find "\n  return " or code:find "\n  if [^\n]* return [^\n]+ end\n"
    or code:find "%f[%w]return {" and not code:find "%f[%w]function%f[%W]"
  if text or returns_value then pin_annotation("reply", "---@return", text) end
end

local function pin_service(group, path, variable, has_state)
  for key in read(path):gmatch("\nfunction " .. variable .. "%.([%w_]+)") do
    lines[group .. " " .. key] = true
    pin_function(group, key, path, variable .. "." .. key, has_state)
  end

  for key, expression in read(path):gmatch("\n" .. variable .. "%.([%w_]+) = ([^\n]+)") do
    lines[group .. " " .. key] = true
    local other_path, name = resolve(path, expression)
    pin_function(group, key, other_path, name, has_state)
  end
end

local function pin_queries()
  local path = "inspect/queries.lua"
  for key, expression in read(path):match("\nlocal M = (%b{})"):gmatch "\n  ([%w_]+) = ([^\n]+)" do
    lines["query " .. key] = true
    pin_function("query", key, resolve(path, expression))
  end

  pin_service("query", path, "M")
  for name in read(path):gmatch 'merge%(M, require "dozor%.inspect%.queries%.([%w_]+)"' do
    pin_service("query", "inspect/queries/" .. name .. ".lua", "M")
  end

  for key in pairs(require "dozor.inspect.queries") do
    if not lines["query " .. key] then problems[("query %s: cannot find its function"):format(key)] = true end
  end
end

--- Returns the set of the lines for wire.txt, and the list of the mistakes in the annotations.
---@param lua_root string the path of lua/dozor/
return function(lua_root)
  root = lua_root
  find_declarations()

  pin_queries()
  for _, service in ipairs(SERVICES) do
    pin_service(service[1], service[2], service[3], service.has_state)
  end
  for name in TYPES:gmatch "%S+" do
    pin_named_type(name)
  end
  return lines, util.sorted_keys(problems)
end
