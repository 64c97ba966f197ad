--- main.lua - the entry point of the commands that are written in Lua: finds the command and parses its
--- options. It runs without a host, so it may use only the modules that need none.

local luv = require "luv"
local cli_client = require "dozor.cli.client"
local control_commands = require "dozor.control.commands"

local M = {}

local FAILED, MISUSE = 1, 2

--- The subcommands of `dozor state` in store.lua. The others must not pay for loading the store's engines.
local ON_STORE = { restore = true, keep = true, schema = true }

--- Commands that need no running node.
---@type dozor.control.Command[]
local LOCAL = {
  {
    name = "new",
    usage = "new NAME",
    options = {},
    least = 1,
    most = 1,
    missing = "missing project name",
    summary = "create a working project with a test",
    help = "Creates the directory NAME with a behaviour, its supervisor, a test, a cluster config, "
      .. "a systemd unit, a Dockerfile and a Kubernetes manifest.",
    run = function(name) return require "dozor.cli.new"(name) end,
  },
  {
    name = "agent",
    usage = "agent",
    options = {},
    help = "The helper process that accesses the store for a host. The host starts it automatically.",
    run = function() return require("dozor.store.agent").main() end,
  },
}

local function refuse(text, ...) error({ misuse = text:format(...) }, 0) end

local function find(list, name)
  for _, entry in ipairs(list) do
    if entry.name == name or entry[1] == name then return entry end
  end
end

local function nearest(word, names) return require("dozor.runtime.spelling").suggestion(word, names) end

-- ------------------------------------------------------------------------------------------------ options --

local function show_help(command)
  local lines = { ("usage: dozor %s\n\n%s\n"):format(command.usage, command.help) }
  if command.takes_path then lines[2] = "Inside an id, write / as %2F and % as %25: rooms/a%2Fb.\n" end
  for _, option in ipairs(command.options) do
    local usage = option[1] .. (option.value and " " .. option.value or "")
    lines[#lines + 1] = ("  %-28s %s"):format(usage, option[2])
  end
  lines[#lines + 1] = ("  %-28s %s"):format("--help", "show this help")
  print(table.concat(lines, "\n"))
end

local function unknown_option(command, word)
  local names = { "--help" }
  for _, option in ipairs(command.options) do
    names[#names + 1] = option[1]
  end

  local near = nearest(word, names)
  if near then refuse("unknown option %s; did you mean %s?", word, near) end
  refuse("unknown option %s; see dozor %s --help", word, command.name)
end

--- Parses a command line into options and positional arguments. Options may appear anywhere before "--".
--- Returns nil if help was requested. The syntax and the errors are those of cli_parse in core/cli/cli.c.
---@param command dozor.control.Command
---@param typed string[]
---@return table<string, any>? options
---@return string[]? words
local function parse(command, typed)
  local options, words, at = {}, {}, 1
  while at <= #typed do
    local word = typed[at]
    at = at + 1
    if word == "--" then
      table.move(typed, at, #typed, #words + 1, words)
      break
    elseif word == "--help" or word == "-h" then
      return nil
    elseif word:find "^%-[^%d]" then
      local name, value = word:match "^([^=]*)=(.*)$"
      name = name or word

      local option = find(command.options, name)
      if not option then return unknown_option(command, name) end
      if value and not option.value then refuse("%s does not take a value", name) end
      if option.value and not value then
        value = typed[at] or refuse("%s requires a value", name)
        at = at + 1
      end

      local key = option.name or name:sub(3)
      if option.repeats then
        options[key] = options[key] or {}
        table.insert(options[key], value)
      else
        options[key] = value or true
      end
    else
      words[#words + 1] = word
    end
  end

  local most = command.most or 0
  if #words > most then
    refuse("unexpected argument '%s'; usage: dozor %s", words[most + 1], command.usage)
  end
  if #words < (command.least or 0) then refuse("%s; usage: dozor %s", command.missing, command.usage) end
  return options, words
end

-- ----------------------------------------------------------------------------------------------- commands --

local function list_commands()
  for _, list in ipairs { LOCAL, control_commands } do
    for _, command in ipairs(list) do
      if command.summary then print(("  dozor %-38s %s"):format(command.usage, command.summary)) end
    end
  end
end

--- Raises a usage error that suggests a similar name. `others` lists the commands that are written in C.
local function unknown_command(word, others)
  local is_option, names = word:find "^%-", { "--help", "--version" }
  if not is_option then
    names = {}
    for other in others:gmatch "%S+" do
      names[#names + 1] = other
    end
    for _, command in ipairs(control_commands) do
      names[#names + 1] = command.name
    end
    for _, command in ipairs(LOCAL) do
      names[#names + 1] = command.name
    end
  end

  local what, near = is_option and "option" or "command", nearest(word, names)
  if near then refuse("unknown %s %s; did you mean %s?", what, word, near) end
  if word:find "%.lua$" then refuse("unknown command %s; to run a script: dozor run %s", word, word) end
  refuse("unknown %s %s; see dozor --help", what, word)
end

local function run(command, typed, folder)
  local options, words = parse(command, typed)
  if not options or not words then
    show_help(command)
    return 0
  end
  if command.run then return command.run(unpack(words)) end

  if command.name == "state" and options.where and words[1] ~= "ls" then
    refuse "--where is valid only with `dozor state ls`"
  end
  local on_store = command.name == "state" and ON_STORE[words[1]] and require("dozor.cli.store")[words[1]]
  if on_store and options.json then refuse("--json is not valid with `dozor state " .. words[1] .. "`") end
  if on_store then return on_store(words, options) end
  if command.name == "state" and (options.store or options.prefix) then
    refuse "--store and --store-prefix are valid only with `dozor state restore`, `keep` and `schema`"
  end

  if command.prepare then command.prepare(words, options) end
  local node = options.node
  options.node = nil
  local client = command.name == "dashboard" and require "dozor.cli.dashboard" or cli_client
  return client.run({ command = command, node = node, options = options, words = words }, folder)
end

--- Adds a traceback to any error except a usage error.
local function trace(err)
  if type(err) == "table" and err.misuse then return err end
  return debug.traceback(tostring(err), 2)
end

--- Runs a command and returns its exit code.
---@param folder string the directory with the control sockets of this user's nodes
---@param others string the names of the commands that are written in C, separated by spaces
---@param name? string the command; nil starts a shell in a new host
---@return integer
function M.main(folder, others, name, ...)
  if name == "--help" then return list_commands() or 0 end
  local command = name and (find(LOCAL, name) or find(control_commands, name))

  local ok, result
  if not name then
    ok, result = xpcall(cli_client.shell_alone, trace, find(control_commands, "shell"), folder)
  elseif command then
    ok, result = xpcall(run, trace, command, { ... }, folder)
  else
    ok, result = xpcall(unknown_command, trace, name, others)
  end

  luv.run "nowait" -- finish closing handles, so that luv can free them

  if ok then return result or 0 end
  cli_client.print_error("%s", type(result) == "table" and result.misuse or result)
  if type(result) ~= "table" then return FAILED end
  return command and cli_client.misuse_code(command) or MISUSE
end

return M
