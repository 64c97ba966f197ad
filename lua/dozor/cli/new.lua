--- new.lua - `dozor new NAME`: creates a working project with a test and deployment files, from the templates
--- in lua/dozor/cli/new.

local core = require "dozor.core"
local luv = require "luv"

--- Each entry is a template's name, followed by its name in the project if that differs.
local FILES = {
  { "README.md" },
  { "cluster.lua" },
  { "behaviors/page.lua" },
  { "behaviors/pages.lua" },
  { "behaviors/web.lua" },
  { "behaviors/web_server.lua" },
  { "tests/page_test.lua" },
  { "luarc.json", ".luarc.json" },
  { "gitignore", ".gitignore" },
  { "gitignore", ".dockerignore" },
  { "project.service", "@NAME@.service" },
  { "Dockerfile" },
  { "kubernetes.yaml" },
}
--- The files of lua/dozor/_meta. A project has its own copy, so that an editor finds them on any machine.
local DECLARATIONS = { "dozor.lua", "pg.lua", "pool.lua", "test.lua", "types.lua" }
local FOLDERS = { "", "/behaviors", "/tests", "/dozor-types" }
local FOLDER_MODE = 493 -- rwxr-xr-x
local NEXT = [[
Created @NAME@. Next steps:
  cd @PATH@
  @DOZOR@ test              run the tests
  @DOZOR@ up cluster.lua    run three nodes on this machine; press Ctrl-C to stop them
  curl 'localhost:8080/news?visitor=Ann']]

--- Without /proc the program's path is unknown.
local PROGRAM = luv.exepath() or "/usr/bin/dozor"

local function refuse(text, ...)
  io.stderr:write("dozor: ", text:format(...), "\n")
  os.exit(1)
end

--- Validates the name, which is used for the project's directory, its service and its container.
local function check_name(name)
  if #name <= 64 and name:find "^%a[%w_-]*$" then return end

  local near = name:gsub("[^%w_-]+", "-"):gsub("^[^%a]+", ""):gsub("%-$", ""):sub(1, 64)
  local rule = "use up to 64 letters, digits, _ and -, starting with a letter"
  local example = near ~= "" and (", for example '%s'"):format(near) or ""
  error({ misuse = ("'%s' is not a valid project name: %s%s"):format(name, rule, example) })
end

--- Converts a valid name to a DNS label, which Kubernetes requires as the name of a Service.
local function label_of(name) return (name:lower():gsub("_", "-"):sub(1, 63):match "^.*%w") end

--- Returns the command that runs this program: "dozor" if PATH resolves to it, and otherwise its full path.
local function program_command()
  for dir in (os.getenv "PATH" or ""):gmatch "[^:]+" do
    local found = luv.fs_realpath(dir .. "/dozor")
    if found then return found == luv.fs_realpath(PROGRAM) and "dozor" or PROGRAM end
  end
  return PROGRAM
end

local function quoted(word)
  if word:find "^[%w_@%%+=:,./-]+$" then return word end
  return "'" .. word:gsub("'", [['\'']]) .. "'"
end

local function write(path, text)
  local file, why = io.open(path, "w")
  if not file or not file:write(text) or not file:close() then
    refuse("%s", why or ("cannot write " .. path))
  end
end

return function(path)
  path = path:gsub("(.)/+$", "%1")
  local name = path:gsub("^.*/", "")
  check_name(name)
  if luv.fs_lstat(path) then refuse("%s already exists; choose a name that is not in use", path) end

  for _, folder in ipairs(FOLDERS) do
    local made, why = luv.fs_mkdir(path .. folder, FOLDER_MODE)
    if not made then refuse("%s", why) end
  end

  local words = { NAME = name, LABEL = label_of(name) }
  for _, file in ipairs(FILES) do
    local to = (file[2] or file[1]):gsub("@NAME@", name)
    write(path .. "/" .. to, (core.embedded("new/" .. file[1]):gsub("@(%u+)@", words)))
  end
  for _, file in ipairs(DECLARATIONS) do
    write(path .. "/dozor-types/" .. file, core.embedded("_meta/" .. file))
  end

  words.PATH = quoted(path)
  words.DOZOR = quoted(program_command())
  print((NEXT:gsub("@(%u+)@", words)))
end
