--- names.lua - resolves the names in a cluster config before any node starts: specs, behaviours, selectors
--- and nodes. It runs in a short-lived OS process, where core/cli/check_config.c then validates the fields.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local env_file_check = require "dozor.cli.env_file_check"
local node_files = require "dozor.cli.node_files"
local shared_supervisor = require "dozor.routing.shared_supervisor"
local specs = require "dozor.runtime.spec"
local spelling = require "dozor.runtime.spelling"
local util = require "dozor.runtime.util"

local M = {}

---@class dozor.cli.NamesRequest
---@field path string the config's file
---@field config table may be malformed, which the core reports
---@field is_start boolean false under `dozor check`
---@field only? integer the position of the only node that is about to start
---@field attributes? table that node's, including those of its options
---@field seeds string[]
---@field directories string[] of behaviours, in addition to the config's
---@field unchanged string[] for a reload: the names that the node has loaded, and that must not run again
---@field removed string[] for a reload: the loaded names whose files are gone, which nothing can register
---@field c_behaviors string[]
---@field selectors string[] the built-in ones, and those of the plug-ins

---@class dozor.cli.SpecScope where a spec is, and what is known about its supervisor
---@field place string begins the name of each field, such as "supervisors[1]: children[2].supervisor."
---@field readers dozor.cli.Node[] the nodes that may read the spec
---@field hosts? dozor.cli.Node[] the nodes that may run the supervisor, if it is nested in its parent's spec
---@field scripted dozor.cli.Node[] the nodes whose scripts may have run by then
---@field follows_code? boolean node_files.has_unseen_code, when the spec is read
---@field is_shared? boolean
---@field is_template? boolean the supervisor starts only on demand
---@field is_in_options? boolean a server or a pool starts the process, and no supervisor does
---@field is_nested? boolean the spec is a child's, so one node that can read it is enough
---@field enclosing table<string, boolean> by path, the files that have led to the spec

---@alias dozor.cli.Severity
---| "error" # certain to fail
---| "child_error" # fails `dozor check`, but a cluster may start, because its other children can run
---| "warning" # depends on what the check cannot know

local DEFAULT_SHUTDOWN_MS = 25000 -- as in core/host/config.c
local CHILDREN_PERCENT = 90 -- of that limit; see the steps in core/host/shutdown.c

local request ---@type dozor.cli.NamesRequest
local nodes ---@type dozor.cli.Node[]
local is_open -- nodes that the config does not list may join
local result = { specs = {} }
local deferred = {} -- the checks that wait until all files are loaded, because a file may register names

local list = node_files.list

local function filter(all, is_wanted)
  local some = {}
  for _, item in ipairs(all) do
    if is_wanted(item) then some[#some + 1] = item end
  end
  return some
end

local function has_script(node) return node.script ~= nil end

---@param severity dozor.cli.Severity
local function report(severity, field, text)
  if request.is_start and severity ~= "error" then return end -- the nodes log these if they come true
  local label = severity == "warning" and "warning: " or ""
  io.stderr:write(("dozor: %s: %s%s: %s\n"):format(request.path, label, field, text))
  if severity ~= "warning" then result.has_failed = true end
end

local function quoted(names) return '"' .. table.concat(names, '", "') .. '"' end

-- -------------------------------------------------------------------------------------------------- nodes --

local MAY_JOIN = " (such a node may join later)"

--- An unknown name fails the start of a plain supervisor, whereas a child waits for an unknown id.
local function find_node(wanted, field, can_wait)
  local found = filter(nodes, function(node) return node.id == wanted or node.name == wanted end)
  if #found > 0 then return found end

  local known, is_id = {}, wanted:find "@"
  for i, node in ipairs(nodes) do
    known[i] = is_id and node.id or node.name
  end
  local hint = spelling.hint(wanted, known)
  local text = ("the config has no node '%s'; its nodes are %s%s"):format(wanted, quoted(known), hint)

  local may_join = is_open or is_id or can_wait
  if may_join then
    report("warning", field, text .. MAY_JOIN)
  else
    report("error", field, text)
  end
  return found
end

local function text_of(value) return type(value) == "string" and ("%q"):format(value) or tostring(value) end

--- Describes what the nodes have for one entry of a `where`.
local function describe_attribute(key, wanted)
  local keys, values = {}, {}
  for _, node in ipairs(nodes) do
    util.merge(keys, node.attributes)
    if node.attributes[key] ~= nil then values[text_of(node.attributes[key])] = node.attributes[key] end
  end
  if values[text_of(wanted)] ~= nil then return "" end

  local function is_text(value) return type(value) == "string" end
  if not next(values) then
    local hint = spelling.hint(key, filter(util.sorted_keys(keys), is_text))
    return ("; no node has the attribute '%s'%s"):format(key, hint)
  end

  local known, texts = util.sorted_keys(values), {}
  for _, value in pairs(values) do
    texts[#texts + 1] = tostring(value)
  end
  local hint = spelling.hint(tostring(wanted), texts)
  return ("; the values of '%s' are %s%s"):format(key, table.concat(known, ", "), hint)
end

local function match_nodes(where, field)
  local keys = {}
  for key in pairs(where) do
    if type(key) ~= "string" then return nodes end
    keys[#keys + 1] = key
  end

  local found = filter(nodes, function(node) return util.has_all(node.attributes, where) end)
  if #found > 0 then return found end

  table.sort(keys)
  local wanted, details = {}, ""
  for i, key in ipairs(keys) do
    wanted[i] = key .. " = " .. text_of(where[key])
    details = details .. describe_attribute(key, where[key])
  end

  local text = ("no node of the config has %s%s"):format(table.concat(wanted, " and "), details)
  report("warning", field, text .. MAY_JOIN)
  return found
end

-- -------------------------------------------------------------------------------------------------- files --

local SCRIPT_IS_LATE = "; a config's supervisors start before the script, "
  .. "so they cannot use a name that it registers"

---@class dozor.cli.Use one use of a name
---@field name string
---@field field string
---@field kind "spec"|"selector"|"behaviour"
---@field nodes dozor.cli.Node[] the nodes that may need the name
---@field scripted dozor.cli.Node[] the nodes whose scripts may register it in time
---@field follows_code? boolean node_files.has_unseen_code, when the name is first needed
---@field is_late? boolean the name may be needed only after the later children have started
---@field needs_all? boolean each of `nodes` needs it; otherwise one is enough

---@param use dozor.cli.Use
---@param missing dozor.cli.Node[] the nodes on this machine that have no file with the name
local function report_unknown(use, missing)
  local name, node, known = use.name, missing[1], node_files.names(missing)
  local text = "%s: there is no %s '%s' on %s; searched %s"
  text = text:format("behavior_not_found", use.kind, name, node.name, table.concat(node.directories, ", "))

  if use.kind == "selector" then
    if node_files.registered_selectors[name] then return end
    text = "invalid_spec: expected %s or the name of a file in %s on %s, got %q"
    text = text:format(quoted(request.selectors), table.concat(node.directories, ", "), node.name, name)
    util.append(known, request.selectors)
  elseif behaviors.has(name) and not node_files.is_found(name) then
    return -- built in, or registered by another file
  elseif use.kind == "behaviour" then
    util.append(util.append(known, core.behavior_names()), request.c_behaviors)
  end

  local hint = spelling.hint(name, known)
  local stem = name:match "^(.+)%.lua$"
  if stem then hint = ("; omit '.lua', and write '%s'"):format(stem) end

  local may_be_registered = use.follows_code or (use.is_late and node_files.has_unseen_code)
  local may_be_elsewhere = #missing < #use.nodes and not use.needs_all
  if #use.scripted > 0 then
    report("warning", use.field, ("%s%s (a script may register it)"):format(text, hint))
  elseif may_be_registered and not util.contains(request.removed, name) then
    report("warning", use.field, ("%s%s (another child may register it)"):format(text, hint))
  else
    if hint == "" and node.script then hint = SCRIPT_IS_LATE end
    report(may_be_elsewhere and "warning" or "error", use.field, text .. hint)
  end
end

--- Calls `visit` with the value of each distinct file that has the name, and a function that evaluates it.
---@param use dozor.cli.Use
---@param visit fun(value: any, path: string, holders: dozor.cli.Node[], evaluate: function)
local function resolve(use, visit)
  if use.follows_code == nil then use.follows_code = node_files.has_unseen_code end
  if util.contains(request.unchanged, use.name) then return end

  local holders, paths, missing = {}, {}, {}
  for _, node in ipairs(use.nodes) do
    local path = node.is_here and node_files.find(node, use.name)
    if path and not holders[path] then paths[#paths + 1] = path end
    if path then
      holders[path] = util.append(holders[path] or {}, { node })
    elseif node.is_here then
      missing[#missing + 1] = node
    end
  end

  if #missing > 0 and (use.needs_all or #paths == 0) then
    deferred[#deferred + 1] = function() report_unknown(use, missing) end
  end

  for _, path in ipairs(paths) do
    local node = holders[path][1]

    local function outcome(ok, value, is_certain)
      if ok then return value end
      if not is_certain or #use.scripted > 0 then
        node_files.has_unseen_code = true
        local first_line = value:gsub(":?\n.*", "")
        report("warning", use.field, ("'%s' is not checked: %s"):format(use.name, first_line))
      else
        report(use.kind == "behaviour" and "child_error" or "error", use.field, value)
      end
    end

    local function evaluate(fn, args)
      local function call() return behaviors.evaluate(use.name, fn, unpack(args, 1, table.maxn(args))) end
      return outcome(node_files.attempt(node, function() return call() or false end))
    end

    local value = outcome(node_files.load(node, use.name, path))
    if value ~= nil then visit(value, path, holders[path], evaluate) end
  end
end

-- -------------------------------------------------------------------------------------------------- specs --

---@param scope dozor.cli.SpecScope
local function check_selector_name(name, field, scope)
  if type(name) ~= "string" or util.set_of(request.selectors)[name] then return end

  local use = { name = name, field = field, kind = "selector", nodes = scope.readers }
  use.scripted, use.needs_all = scope.scripted, not scope.is_nested
  use.follows_code = scope.follows_code or #request.unchanged > 0 -- a running node checks its own selectors

  resolve(use, function(value, path)
    if type(value) ~= "function" then
      report("error", field, behaviors.NOT_A_SELECTOR:format(path, type(value)))
    end
  end)
end

local SELECTOR_KEYS = { "node", "where", "by" }

--- Refuses the attributes that are written directly in a selector's table.
local function check_selector_keys(selector, field)
  local text = "unknown key '%s'; to choose nodes by an attribute, write { where = { %s = %s } }"
  for key, value in pairs(selector) do
    local is_attribute = #filter(nodes, function(node) return node.attributes[key] ~= nil end) > 0
    local is_unknown = type(key) == "string" and not util.set_of(SELECTOR_KEYS)[key]
    if is_unknown and is_attribute then
      report("error", field, text:format(key, key, text_of(value)))
      selector[key] = nil -- the core would report it again, as a misspelt key
    end
  end
end

--- Checks a selector, and returns the listed nodes that it can choose.
---@param scope dozor.cli.SpecScope
local function check_selector(selector, field, scope)
  if selector == "local" then return scope.readers end
  if type(selector) ~= "table" then
    check_selector_name(selector, field, scope)
    return nodes
  end

  check_selector_keys(selector, field)
  check_selector_name(selector.by, field .. ".by", scope)

  local can_wait = scope.is_shared or scope.is_template
  if type(selector.node) == "string" then return find_node(selector.node, field .. ".node", can_wait) end
  return type(selector.where) == "table" and match_nodes(selector.where, field .. ".where") or nodes
end

local function is_starting(node) return node.is_starting end

local RUNS_BEHAVIOR = util.set_of { "http_server", "tcp_server", "pool" }
local NEEDS_SHARED = "'%s' is an entity or a workflow, which cannot start under an ordinary supervisor; "
  .. "list its spec in shared_supervisors"
local CANNOT_SAVE = "'%s' is durable, but a pool's member or a connection's handler cannot save its state; "
  .. "remove `durable`, or keep the state in a supervisor's child"

local function loaded_behavior(name)
  if node_files.is_found(name) then return node_files.loaded(name) end
  return behaviors.built_in(name)
end

--- Checks a child's `args`. A behaviour's check may be user code, so it runs as the node's files do.
local function check_args(child, field, node)
  local is_template = field:find "child_template$" ~= nil
  local ok, problem = node_files.attempt(
    node,
    function() return specs.check_args(child, loaded_behavior, is_template) end
  )
  if not (ok and problem) then return end

  report(problem.is_certain and "child_error" or "warning", field .. "." .. problem.field, problem.text)
end

--- Reports what cluster/outsiders.lua would refuse. A deployment may still name a store.
local function check_discovery(field)
  local config = request.config
  local own = list(list(list(config.nodes)[1]).host).store
  local store = os.getenv "DOZOR_STORE" or own or list(config.host).store or ""
  if not list(config.shared_supervisors)[1] or tostring(store):find "://" then return end

  local text = "shared_supervisors need a store that all nodes can reach, and dns_discovery finds nodes that "
    .. "the config does not list; set host.store, --store or DOZOR_STORE to a postgresql:// URL"
  report(store == "" and "warning" or "child_error", field, text)
end

local check_spec, walk

--- Checks what a child names. `hosts` are the nodes that can run it, and `is_placed` is true if its selector
--- may prefer another node to its supervisor's.
---@param scope dozor.cli.SpecScope
local function check_child(child, field, scope, hosts, is_placed)
  local inner = util.merge({}, scope)

  -- Only the start of a local child precedes every script.
  local may_follow_script = inner.is_template or scope.is_shared
  local scripted = filter(filter(hosts, has_script), function(node)
    local other_readers = filter(scope.readers, function(reader) return reader ~= node end)
    return may_follow_script or (is_placed and #other_readers > 0)
  end)
  if #scope.scripted > 0 then scripted = scope.scripted end

  if type(child.supervisor) == "table" then
    inner.place, inner.hosts = field .. ".supervisor.", hosts
    return walk(child.supervisor, inner)
  end

  local key = child.supervisor and "supervisor" or "behavior"
  local name = child[key]
  if type(name) ~= "string" or core.c_behavior(name) then
    node_files.has_unseen_code = true
    return
  end

  if name == "dns_discovery" and not node_files.is_found(name) then check_discovery(field) end

  -- A server or a pool runs the behaviour that its options name. A server needs it only for a connection.
  local options = list(list(child.args)[1])
  if key == "behavior" and RUNS_BEHAVIOR[name] and type(options.behavior) == "string" then
    local later = util.merge({}, scope)
    later.is_in_options = true
    if name ~= "pool" then later.is_template = true end
    check_child({ behavior = options.behavior }, field .. ".args[1]", later, hosts, is_placed)
  end

  local use =
    { name = name, field = field .. "." .. key, kind = "behaviour", nodes = hosts, scripted = scripted }
  use.is_late = may_follow_script or (is_placed and #nodes > 1)
  resolve(use, function(value, path, holders, evaluate)
    if type(value) == "function" then
      -- A template's arguments are not known yet, and a function may end its own recursion.
      if field:find "child_template$" or scope.enclosing[path] then return end
      value = evaluate(value, list(child.args))
      if value == nil then return end
    elseif key == "behavior" and not behaviors.is_spec(value) then
      local ok, err = pcall(behaviors.assert_behavior, path, value) ---@type boolean, any
      if not ok then return report("child_error", use.field, err.message) end

      local is_misplaced = rawget(value, behaviors.ENTITY) and not (scope.is_shared or scope.is_in_options)
      if is_misplaced then report("child_error", use.field, NEEDS_SHARED:format(name)) end

      local cannot_save = scope.is_in_options and value.durable ~= nil
      if cannot_save then report("child_error", use.field, CANNOT_SAVE:format(name)) end
      return
    elseif scope.enclosing[path] then
      if inner.is_template then return end -- its children start only on demand
      return report("error", use.field, "these specs start each other in a cycle: " .. name)
    end

    inner.readers, inner.hosts, inner.scripted, inner.is_nested = holders, nil, scripted, true
    check_spec(value, use.field, inner, path)
  end)

  -- A reload checks the args on the nodes themselves, and a start does so in `init`.
  if not request.is_start then check_args(child, field, hosts[1] or nodes[1]) end

  -- A reload refuses a broken env_file, because its undo could not start the program either. A node's start
  -- needs no check, because only that program fails.
  local is_reload_here = os.getenv "_DOZOR_LIST_MODULES" and filter(hosts, is_starting)[1]
  if name == "program" and not node_files.is_found(name) and (is_reload_here or not request.is_start) then
    local problem, is_certain = env_file_check.problem_of(options, request.path)
    local severity = request.is_start and "error" or "child_error"
    if problem then report(is_certain and severity or "warning", field .. ".args[1]", problem) end
  end

  -- In a reload, the behaviours that running code has registered are among the unchanged names.
  local is_new = key == "behavior" and not util.contains(request.unchanged, name)
  if is_new and node_files.is_users(name) then node_files.has_unseen_code = true end
end

--- Warns if a node that is shutting down cannot give the child the time that its spec states.
local function check_shutdown_timeout(wanted_ms, field, hosts)
  if type(wanted_ms) ~= "number" then return end

  for _, node in ipairs(hosts) do
    local limit_ms = (node.shutdown_timeout_ms or DEFAULT_SHUTDOWN_MS) * CHILDREN_PERCENT / 100
    if wanted_ms > limit_ms then
      local text = "when node %s stops, its children get at most %d ms; raise host.shutdown_timeout_ms"
      return report("warning", field .. ".shutdown_timeout_ms", text:format(node.name, limit_ms))
    end
  end
end

local has_checked_capacities = false

--- Warns if a child's weight exceeds the capacity of every node that may run the child. The first call with a
--- weight also validates each node's attribute `capacity`. In a config without weights, `capacity` is not
--- validated, because it is then an ordinary attribute that may have any value.
local function check_weight(weight, field, hosts)
  if not util.is_integer(weight, 1) then return end -- the core reports an invalid weight

  for _, node in ipairs(has_checked_capacities and {} or nodes) do
    local capacity = node.attributes.capacity
    if capacity ~= nil and not util.is_integer(capacity, 0) then
      local text =
        "the attribute capacity of node %s limits this weight, so it must be an integer from 0 up; got %s"
      report("error", field .. ".weight", text:format(node.name, text_of(capacity)))
    end
  end
  has_checked_capacities = true

  local function may_fit(node)
    return type(node.attributes.capacity) ~= "number" or node.attributes.capacity >= weight
  end
  if hosts[1] and not filter(hosts, may_fit)[1] then
    local text = "%d exceeds the capacity of every node that may run the child, so it will be pending"
    report("warning", field .. ".weight", text:format(weight) .. MAY_JOIN)
  end
end

---@param scope dozor.cli.SpecScope
function walk(spec, scope)
  if spec.child_template then scope = util.merge(util.merge({}, scope), { is_template = true }) end
  local own = spec.node_selector
  local default = own == "local" and scope.hosts or check_selector(own, scope.place .. "node_selector", scope)

  local function enter(child, field)
    if type(child) ~= "table" then return end

    local selector, hosts = child.node_selector or own or "local", default
    if child.node_selector == "local" and scope.hosts then
      hosts = scope.hosts
    elseif child.node_selector then
      hosts = check_selector(selector, field .. ".node_selector", scope)
    end

    local runners = hosts
    if selector == "local" then runners = scope.hosts or scope.readers or hosts end
    check_shutdown_timeout(child.shutdown_timeout_ms, field, runners)
    check_weight(child.weight, field, hosts)
    check_child(child, field, scope, hosts, selector ~= "local" and selector ~= "local_first")
  end

  for i, child in ipairs(list(spec.children)) do
    enter(child, ("%schildren[%d]"):format(scope.place, i))
  end
  enter(spec.child_template, scope.place .. "child_template")
end

--- Checks a spec that is in the config, or that the file `path` has returned.
---@param outer dozor.cli.SpecScope
function check_spec(given, field, outer, path)
  if path and not behaviors.is_spec(given) then
    local text =
      "invalid_spec: %s must return a table with children or child_template, or a function that does"
    return report("error", field, text:format(path))
  end

  field = path and ("%s (%s)"):format(field, path) or field
  local ok, spec = pcall(specs.prepare, given)
  if not ok then return report("error", field, "invalid_spec: " .. tostring(spec.message or spec)) end

  local scope = util.merge({}, outer)
  scope.place, scope.enclosing = field .. ": ", util.merge({ [path or ""] = true }, outer.enclosing)
  scope.follows_code = node_files.has_unseen_code
  walk(spec, scope)

  local role = "plain"
  if scope.is_shared and not scope.is_nested then
    role = shared_supervisor.kind_of(spec)
    local is_valid, err = pcall(shared_supervisor.check_spec, spec, node_files.loaded) ---@type boolean, any
    if not is_valid then report("error", field, "invalid_spec: " .. tostring(err.message or err)) end
    local warning = shared_supervisor.check_idle_timeout(spec, node_files.loaded)
    if warning then report("warning", field, warning) end
  end

  table.insert(result.specs, { field = field, role = role, spec = spec })
end

--- Refuses the named keys of an entry `{ name, arguments... }`, which its spec would never receive.
local function check_arguments(entry, field)
  local text =
    "unknown key '%s'; the arguments of a spec follow its name, as in { %q, 80 } or { %q, { port = 80 } }"
  for key in pairs(entry) do
    if type(key) ~= "number" then report("error", field, text:format(key, entry[1], entry[1])) end
  end
end

--- Checks a list of supervisors, each of which all of `starters` start.
local function check_list(entries, field, starters, is_shared)
  starters = filter(starters, is_starting)
  if #starters == 0 then return end
  local scope = { place = "", readers = starters, scripted = {}, is_shared = is_shared, enclosing = {} }

  for i, entry in ipairs(list(entries)) do
    local at = ("%s[%d]"):format(field, i)
    if type(entry) == "string" then entry = { entry } end
    if type(entry) == "table" and type(entry[1]) == "string" then
      check_arguments(entry, at)
      local use =
        { name = entry[1], field = at, kind = "spec", nodes = starters, scripted = {}, needs_all = true }
      resolve(use, function(value, path, holders, evaluate)
        if type(value) == "function" then value = evaluate(value, { unpack(entry, 2, table.maxn(entry)) }) end
        if value ~= nil then
          check_spec(value, at, util.merge(util.merge({}, scope), { readers = holders }), path)
        end
      end)
    elseif type(entry) == "table" and entry[1] == nil then
      check_spec(entry, at, scope)
    end

    node_files.has_children = true
  end
end

--- Returns the name of the supervisor that an entry starts on a node, if this machine can tell.
local function supervisor_name(entry, node)
  if type(entry) == "string" then entry = { entry } end
  local name = list(entry)[1]
  if type(name) ~= "string" then return list(entry).name end

  local path = node.is_here and node_files.find(node, name)
  if not path or util.contains(request.unchanged, name) then return nil end

  local ok, spec = node_files.load_for(node, name, path)
  if ok and type(spec) == "function" then
    local make = spec
    ok, spec = node_files.attempt(node, function() return make(unpack(entry, 2, table.maxn(entry))) end)
  end
  return ok and list(spec).name or nil
end

--- Refuses a name that two entries use, including those of nodes that do not start here.
local function check_names_are_unique(config)
  local owners = {}

  local function claim(entries, field, node)
    for i, entry in ipairs(list(entries)) do
      local at, name = ("%s[%d]"):format(field, i), supervisor_name(entry, node)
      if owners[name] then
        local text = "the name '%s' is already used in %s; a supervisor's name is cluster-wide, "
          .. "so give each another name, or omit the name of one that is not shared"
        report("error", at, text:format(name, owners[name]))
      elseif type(name) == "string" then
        owners[name] = at
      end
    end
  end

  claim(config.shared_supervisors, "shared_supervisors", nodes[request.only or 1])
  claim(config.supervisors, "supervisors", nodes[1])
  for i, node in ipairs(nodes) do
    claim(node.supervisors, ("nodes[%d].supervisors"):format(i), node)
  end
end

local function address_of(id) return (id:gsub("^[^@]*@", "")) end

--- True if nodes that the config does not list are expected. A config with one node may describe only itself.
local function expects_others(config)
  local expected = list(config.host).expect_nodes
  local is_listed = {}
  for _, node in ipairs(nodes) do
    is_listed[address_of(node.id)] = true
  end

  local function is_unlisted(seed) return not is_listed[address_of(seed)] end
  local has_other_seeds = #filter(request.seeds, is_unlisted) > 0
  return #nodes == 1 or has_other_seeds or type(expected) == "number" and expected > #nodes
end

--- Prints the problems on stderr, and returns the specs whose fields remain to be validated.
---@param given dozor.cli.NamesRequest
---@return { has_failed: true?, specs: { field: string, role: "plain"|"units"|"tree", spec: table }[] }
function M.main(given)
  request = given
  nodes = node_files.open(request)
  local config = request.config
  is_open = expects_others(config)

  check_list(config.shared_supervisors, "shared_supervisors", nodes, true)
  check_list(config.supervisors, "supervisors", { nodes[1] })
  for i, node in ipairs(nodes) do
    check_list(node.supervisors, ("nodes[%d].supervisors"):format(i), { node })
  end

  for _, check in ipairs(deferred) do
    check()
  end
  if nodes[1] and not result.has_failed then check_names_are_unique(config) end
  return result
end

return M
