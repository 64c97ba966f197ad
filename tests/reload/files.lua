--- files.lua - the files of a project of model.lua. Each behaviour and module has a function `stamp`, which returns the versions
--- of its own file, of its data, and of all that it requires.

local M = {}

local PRELUDE = [[
local lua_data, text_data = dofile "data/$name.lua", nil
for line in io.lines "data/$name.txt" do text_data = line end
$requires
$mistake
local function stamp() return "$name(" .. table.concat({ $version, lua_data, text_data, $stamps }, " ") .. ")" end
]]

-- Penlight's hook on the global table loads `List` when a stamp first needs it.
local PENLIGHT = [[
require "pl"
local tablex, own_stamp = require "pl.tablex", stamp
local function stamp() return List(tablex.map(tostring, { own_stamp(), "pl" })):concat " " end
]]

-- The global grows if the module loads twice, or sees the value that its old version has set.
local MODULE = [[
GLOBAL_$name = (GLOBAL_$name or "") .. "+$version"
return { stamp = function() return stamp() .. GLOBAL_$name end }
]]

local WORKER = [[
return {
  init = function(arg, ...)
    assert(arg ~= "fail", "planted")
    return table.concat({ stamp(), arg, ... }, " ")
  end,
  handle_call = function(_, at_start) return stamp() .. " started as " .. at_start end,
}
]]

local ACCOUNT = [[
local Account = { arg = 0, visits = 0 }
function Account:visit()
  self.visits = self.visits + 1
  return stamp() .. self.arg
end
function Account:crash() error "a bad request" end
return require("dozor").entity(Account, { unsaved = { "arg" }, init = function(self, arg) self.arg = arg end })
]]

local WEB = [[
local dozor = require "dozor"
local routes = { stamp = stamp }
function routes.call(...) return dozor.call(dozor.address(...), "stamp", 3600000) end
function routes.visit(id) return dozor.ref("accounts", id, { timeout_ms = 3600000 }):visit() end
function routes.crash(id) return tostring(select(2, pcall(dozor.call, dozor.address("accounts", id), { crash = {} }, 3600000))) end
return { init = stamp, handle_call = function(request) return { routes[request.json[1] ](unpack(request.json, 2)) } end }
]]

-- Only this behaviour uses the plug-ins. Otherwise its answer would depend on what else its worker has loaded.
local TILL = [[
local hooks = require "lib.hooks"
$requires
return { init = function() return {} end, handle_call = function() return table.concat(hooks, " ") end }
]]

local CONFIG = [[
local port = tonumber(os.getenv "FIRST_PORT")
local function child(id, behavior, arg) return { id = id, behavior = behavior, args = { arg }, start_timeout_ms = 3600000 } end
local function server(name, offset) return child(name, "http_server", { behavior = name, port = port + offset, idle_timeout_ms = 3600000 }) end
local function servers(offset) return { children = { server("web", offset + 2), server("probe", offset + 4) } } end

local sites = {}
for id, arg in pairs { $sites } do sites[#sites + 1] = child(id, "$site_behavior", arg) end

return {
  host = { workers = 8, max_turn_ms = 0 },
  cluster = { suspect_after_ms = 300000, down_after_ms = 600000, reconnect_base_delay_ms = 50 },
  shared_supervisors = {
    { name = "accounts", child_template = child(nil, "account", $account_arg) },
    { name = "rooms", child_template = { $rooms } },
    { name = "sites", strategy = "rest_for_one", children = sites },
    { name = "tills", children = { child("1", "till"), child("2", "till") } },
    $shared
  },
  nodes = {
    { id = "a@127.0.0.1:" .. port, supervisors = { servers(0), $a } },
    { id = "b@127.0.0.1:" .. port + 1, supervisors = { servers(1),
      { name = "desks", strategy = "simple_one_for_one", child_template = { $desks } }, $b } },
  },
}
]]

local probe_file = assert(io.open(require("dozor").resolve_path "probe.lua"))
local PROBE = probe_file:read "*a"
probe_file:close()

local function fill(template, values) return (template:gsub("%$([%w_]+)", function(key) return values[key] or "" end)) end
local function optional(format, value) return value and format:format(value) or "" end

local function add_code(files, folder, code, body)
  local values = setmetatable({ requires = "", stamps = "" }, { __index = code })
  for _, module in ipairs(code.requires) do
    if not module.is_lazy then values.requires = values.requires .. fill('local $name = require "lib.$name"\n', module) end
    values.stamps = values.stamps .. fill(module.is_lazy and 'require("lib.$name").stamp(), ' or "$name.stamp(), ", module)
  end
  files[folder .. code.name .. ".lua"] = fill(PRELUDE .. body, values)
  files["data/" .. code.name .. ".lua"] = "return " .. code.lua_data
  files["data/" .. code.name .. ".txt"] = tostring(code.text_data)
end

local NESTED = { inline = "supervisor = $text", file = 'supervisor = "$file"', ["function"] = 'supervisor = "$file", args = { $arg }' }
local ROOT = { inline = "$text,\n", file = '"$file",\n', ["function"] = '{ "$file", $arg },\n' }

--- Adds the spec's file, if it has one. Returns the source by which its parent or the config refers to it.
local function add_spec(files, project, spec)
  local common_args = (spec.form == "function" and "arg" or spec.arg) .. optional(', require("lib.%s").stamp()', spec.module)
  local text = "{ " .. optional("name = %q, ", spec.name) .. optional("restart_intensity = { max_restarts = %d }, ", spec.max_restarts)
    .. ("strategy = %q, children = {\n"):format(spec.strategy)
  for _, child in ipairs(spec.children) do
    local start = child.spec and add_spec(files, project, child.spec)
      or ("behavior = %q, args = { %q, %s }"):format(project.workers[child.worker].name, child.arg, common_args)
    local options = optional("restart = %q, ", child.restart) .. optional("node_selector = { node = %q }, ", child.node)
    text = text .. ("  { id = %q, start_timeout_ms = 3600000, %s%s },\n"):format(child.id, options, start)
  end
  text = text .. "} }"

  if spec.form ~= "inline" then
    files["behaviors/" .. spec.file .. ".lua"] = (spec.form == "file" and "return %s" or "return function(arg) return %s end"):format(text)
  end
  return fill((spec.name and ROOT or NESTED)[spec.form], { text = text, file = spec.file, arg = spec.arg })
end

--- Returns the contents of the project's files, by path.
function M.render(project)
  local files = { ["behaviors/probe.lua"] = PROBE, ["lib/hooks.lua"] = "return {}" }
  for _, module in ipairs(project.modules) do add_code(files, "lib/", module, (module.position % 2 == 0 and PENLIGHT or "") .. MODULE) end
  for _, worker in ipairs(project.workers) do add_code(files, "behaviors/", worker, WORKER) end
  add_code(files, "behaviors/", project.account, ACCOUNT)
  add_code(files, "behaviors/", project.web, WEB)

  local requires, sites = {}, {}
  for i, version in ipairs(project.plugins) do
    files["lib/plugin" .. i .. ".lua"] = ('table.insert(require "lib.hooks", "plugin%d(%d)")'):format(i, version)
  end
  for i, plugin in ipairs(project.enabled_plugins) do requires[i] = ('require "lib.plugin%d"'):format(plugin) end
  files["behaviors/till.lua"] = fill(TILL, { requires = table.concat(requires, "\n") })

  for id, arg in pairs(project.sites) do sites[#sites + 1] = id .. " = " .. arg end
  table.sort(sites)
  local values = { sites = table.concat(sites, ", "), site_behavior = project.workers[1].name, account_arg = project.account_arg }
  values.rooms, values.desks = add_spec(files, project, project.rooms), add_spec(files, project, project.desks)
  for _, root in ipairs(project.roots) do values[root.owner] = (values[root.owner] or "") .. add_spec(files, project, root) end
  files["cluster.lua"] = fill(CONFIG, values)
  return files
end

return M
