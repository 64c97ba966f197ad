--- requires.lua - checks what the Lua files require, also inside functions. source.lua calls it. It reports
---   - a cycle of modules;
---   - a module that requires one of a higher layer;
---   - a built-in behaviour, a template or an example that uses anything but the public API;
---   - a module with two aliases, or an alias of two modules, in lua/ and behaviors/;
---   - a `require` of a computed name, which could hide these violations.

local graph = require "graph"
local tokens_of = require "tokens"

--- The layers, lowest first. An entry is a file of lua/dozor without ".lua", or a folder. A file directly in
--- lua/dozor that is not listed belongs to "api".
local LAYERS = {
  { name = "runtime", "runtime/", "check" },
  { name = "process", "process", "cluster", "crypto", "events", "global", "groups", "json", "log", "uv", "cluster/", "groups/" },
  { name = "planned", "planned/" },
  { name = "store/common", "store/common/" },
  { name = "store/sqlite", "store/sqlite/" },
  { name = "store/postgres", "store/postgres/" },
  { name = "store", "store/" },
  { name = "routing", "routing/" },
  { name = "durable", "durable/" },
  { name = "coordinator", "coordinator/" },
  { name = "api", "cluster/behaviors/", "compute/", "durable/behaviors/", "entity/", "groups/behaviors/",
    "http/", "pg/", "pool/", "program/", "workflow/" },
  { name = "testing", "testing/" },
  { name = "control", "control/" },
  { name = "inspect", "inspect/" },
  { name = "health", "health/" },
  { name = "telemetry", "telemetry/" },
  { name = "commands", "commands/" },
  { name = "reload", "reload/" },
  { name = "dashboard", "dashboard/" },
  { name = "cli", "cli/" },
  { name = "boot", "boot/" }, -- the composition root
}

--- The files that may require a computed name, and what they load.
local COMPUTED = {
  ["lua/dozor/runtime/ports.lua"] = "the providers that boot.lua names",
  ["lua/dozor/runtime/settings.lua"] = "the user's modules",
  ["lua/dozor/runtime/release/modules.lua"] = "the user's modules",
  ["lua/dozor/runtime/release/code.lua"] = "the user's modules",
  ["lua/dozor/compute/runner.lua"] = "the user's modules",
  ["lua/dozor/store/class_names.lua"] = "the user's modules",
  ["lua/dozor/testing/stubs.lua"] = "the user's modules",
  ["lua/dozor/inspect/workflow_replayer.lua"] = "the user's modules",
  ["lua/dozor/control/serve.lua"] = "the files that commands.lua names",
}

local RANK, API = {}, nil
for rank, layer in ipairs(LAYERS) do
  for _, entry in ipairs(layer) do RANK[entry] = rank end
  if layer.name == "api" then API = rank end
end

--- Returns the rank of a module's layer, or nil if the module's folder is in no layer.
local function rank_of(module)
  local name = module:gsub("^dozor%.?", ""):gsub("%.", "/")
  local folder = name:match "^[^/]+/"
  if not folder then return RANK[name] or API end
  return RANK[name] or RANK[name:match "^.*/"] or RANK[folder]
end

local function is_ours(module) return module == "dozor" or module:find "^dozor%." ~= nil end

local function is_public(module) return module ~= "dozor.core" and not module:find "^dozor%.[%w_]+%." end

--- Returns each use of `require` as { module =, line = }; `module` is nil if the name is computed. The recognized forms are require
--- "x", require("x") and pcall(require, "x").
local function requires_of(text)
  local tokens, found, none = tokens_of(text), {}, {}
  for i, token in ipairs(tokens) do
    local before = (tokens[i - 1] or none).text
    if token.text == "require" and before ~= "function" and before ~= "." and before ~= ":" then
      local first, second, third = tokens[i + 1] or none, tokens[i + 2] or none, tokens[i + 3] or none
      local is_argument = (first.text == "(" or first.text == ",") and third.text == ")"
      found[#found + 1] = { module = first.string or is_argument and second.string or nil, line = token.line }
    end
  end
  return found
end

local function is_user_code(path)
  return path:find "^behaviors/" or path:find "^examples/" or path:find "^lua/dozor/cli/new/"
end

local function check_user_code(path, text, problem)
  for _, use in ipairs(requires_of(text)) do
    if use.module and is_ours(use.module) and not is_public(use.module) then
      problem("%s:%d: %s is internal; use only the public API here", path, use.line, use.module)
    elseif not use.module and path:find "^behaviors/" then
      problem("%s:%d: require of a computed name, which cannot be checked", path, use.line)
    end
  end
end

--- Checks one module against the layers, and returns its edges: required module -> "FILE:LINE".
local function check_module(path, module, text, problem)
  local edges, rank = {}, rank_of(module)
  if not rank then problem("%s: its folder is in no layer; add it to tests/lint/requires.lua", path) end
  for _, use in ipairs(requires_of(text)) do
    local place = ("%s:%d"):format(path, use.line)
    if not use.module then
      if not COMPUTED[path] then problem("%s: require of a computed name, which cannot be checked", place) end
    elseif is_ours(use.module) and use.module ~= "dozor.core" then
      edges[use.module] = edges[use.module] or place
      local other = rank_of(use.module)
      if rank and other and other > rank then
        local own, higher = LAYERS[rank].name, LAYERS[other].name
        problem("%s: the layer %s may not require %s, of the layer %s", place, own, use.module, higher)
      end
    end
  end
  return edges
end

--- Checks each `local ALIAS = require "MODULE"` against those seen so far.
local function check_aliases(path, text, seen, problem)
  for alias, module in text:gmatch 'local ([%w_]+) = require "([^"]+)"%s' do
    local first = seen.by_module[module] or seen.by_alias[alias] or { alias = alias, module = module, path = path }
    if first.alias == alias and first.module == module then
      seen.by_module[module], seen.by_alias[alias] = first, first
    else
      problem("%s: requires %s as %s, but %s requires %s as %s", path, module, alias, first.path, first.module, first.alias)
    end
  end
end

---@param sources table<string, string> the text of each Lua file, by its path in the repository
---@param problem fun(format: string, ...)
return function(sources, problem)
  local edges, aliases = {}, { by_module = {}, by_alias = {} }
  for path, text in pairs(sources) do
    if path:find "^lua/" or path:find "^behaviors/" then check_aliases(path, text, aliases, problem) end

    if is_user_code(path) then
      check_user_code(path, text, problem)
    elseif path:find "^lua/dozor/" and not path:find "^lua/dozor/_meta/" then
      local module = path:match "^lua/(.*)%.lua$":gsub("/init$", ""):gsub("/", ".")
      edges[module] = check_module(path, module, text, problem)
    end
  end
  for _, cycle in ipairs(graph.cycles(edges)) do problem("lua: a require cycle: %s", cycle) end
end
