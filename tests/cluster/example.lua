--- example.lua - runs an example with one `dozor up --node` on each of its hosts, and PostgreSQL on a further machine.
--- The example's config must take the hosts' network from the variable NAME_NET.

local dozor = require "dozor"
local database = require "database"
local machine = require "machine"

local shell = machine.shell

local ROOT = arg[0]:match "^(.*)/" .. "/../.."
local DOZOR = dozor.uv.exepath()
local NET = "10.99.0"

local M = { hosts = {} } -- by the node's name

local machines, example, db = {}, nil, nil

function M.start(host)
  local command = {
    example:upper() .. "_NET=" .. NET,
    "DOZOR_SECRET_FILE=/tmp/secret",
    ("DOZOR_STORE=postgresql://dozor@%s/postgres"):format(db.machine.ip),
    DOZOR,
    "up",
    "--node",
    host.name,
    "cluster.lua",
  }
  host:start(command)
end

--- Gives each host a disk with its own copy of the project.
local function set_up(folder, plugin, names)
  shell("cd %s && chmod 755 . && umask 077 && openssl rand -hex 32 >secret", folder)
  shell("cp -r %s/examples/%s %s", ROOT, example, folder)
  shell("cd %s/%s && cc -shared -fPIC -I%s/core/include %s.c -o %s.so", folder, example, ROOT, plugin, plugin)
  database.prepare(folder)
  db = database.new("db", folder)
  machines[1] = db.machine
  db:start()

  for n, name in ipairs(names) do
    local host = machine.new(name, folder, NET .. "." .. n)
    host:add_disk(folder, folder .. "/" .. example)
    M.hosts[name] = host
    table.insert(machines, host)
  end
  for _, name in ipairs(names) do
    M.start(M.hosts[name])
  end
end

--- Cuts a host off from all other machines, until `machine.heal`.
function M.disconnect(host)
  local paths = {}
  for _, other in ipairs(machines) do
    if other ~= host then table.insert(paths, { host, other }) end
  end
  machine.cut(paths)
end

--- Runs a command of dozor on a host, and returns its output. Raises if it fails.
function M.run(host, words) return host:run(DOZOR .. " " .. words) end

--- Returns the value of a Lua expression on a host's node, or nil if that fails, as it may during a failover.
function M.evaluate(host, expression)
  local ok, output = pcall(M.run, host, ("shell <<'LUA'\nprint(dozor.json.encode(%s))\nLUA\n"):format(expression))
  local value = ok and dozor.json.decode(output)
  return value ~= dozor.json.null and value or nil
end

--- Starts the example, runs `play`, and exits with its outcome.
---@param name string the example's folder
---@param plugin string the name of its C file, without the extension
---@param names string[] of its nodes, in the config's order
---@param play function
function M.test(name, plugin, names, play)
  local folder = assert(dozor.uv.fs_mkdtemp(("/tmp/dozor-%s-XXXXXX"):format(name)))
  example = name
  local ok, err = pcall(function()
    set_up(folder, plugin, names)
    play()
  end)

  for _, one in ipairs(machines) do
    one:kill_all()
  end
  if ok then
    shell("rm -rf %s", folder)
  else
    print(("FAILED: %s\nthe logs are in %s"):format(tostring(err), folder))
  end
  dozor.shutdown(ok and 0 or 1)
end

return M
