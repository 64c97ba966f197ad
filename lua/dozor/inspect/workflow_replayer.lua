--- workflow_replayer.lua - the part of workflows_check.lua that runs a user's code. It runs in a "@query"
--- process, which has its worker to itself. Later processes reuse that worker's Lua state, so the code is
--- loaded neither as a behaviour nor into `package.loaded`.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local store = require "dozor.store.client"
local code = require "dozor.runtime.release.code"
local definitions = require "dozor.workflow.definition"
local saved_state = require "dozor.store.saved_state"
local journals = require "dozor.workflow.journal"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local replays = require "dozor.workflow.replay"
local runtime_settings = require "dozor.runtime.settings"
local snapshots = require "dozor.runtime.release.snapshot"
local sources = require "dozor.runtime.release.sources"
local uv = require "dozor.uv"
local values = require "dozor.workflow.values"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

local PAGE, PAGE_BYTES, QUERY_MS = 200, 8 * 1024 * 1024, 10 * 60 * 1000
local LACKS_ROWS = { code = "history_mismatch", message = "the history lacks rows of this workflow" }

---@class dozor.inspect.Replayer
---@field directory? string
---@field require? fun(name: string): any for the new code
---@field reading? dozor.runtime.Reading for a reload, whose candidate code is the new code
---@field undone? dozor.runtime.Reading for an undo: the code that it takes back, which counts as running
---@field page table[] the workflows of the last `read`, each with its `rows`
---@field unfinished? dozor.workflow.Replay the next `replay` request continues it
---@field loaded { new: table, running: table } the behaviours, by name
---@field files table<string, string> from which the new code has been loaded, by name
local check ---@type dozor.inspect.Replayer

-- --------------------------------------------------------------------------------------------------- code --

--- Returns a `require` that loads private, fresh copies of a project's own modules.
local function private_require(root)
  local modules, environment = {}, setmetatable({}, { __index = _G })

  function environment.require(name)
    if modules[name] ~= nil then return modules[name] end
    local path = package.searchpath(name, ("%s/?.lua;%s/?/init.lua"):format(root, root))
    if not path or name:find "^dozor%f[.%z]" then return require(name) end

    local value = setfenv(assert(loadfile(path)), environment)(name)
    modules[name] = value == nil or value
    return modules[name]
  end

  return environment.require
end

--- Returns the source and the path of the code to be checked.
local function new_source(name)
  local kind, source, path = core.behavior_find(name)
  local directory = check.directory
  if directory then
    path = package.searchpath(name, ("%s/behaviors/?.lua;%s/?.lua"):format(directory, directory))
    if not path then
      error(("%s has neither behaviors/%s.lua nor %s.lua"):format(directory, name, name), 0)
    end

    local file = assert(io.open(path, "rb"))
    source = file:read "*a"
    file:close()
    return source, path
  end

  if kind ~= "file" then error(("the behaviour '%s' is not in a file of %s"):format(name, core.node()), 0) end
  return path:sub(1, 1) ~= "=" and snapshots.read(path) or source, path
end

--- Returns the source that the children run, and its path. After an interrupted reload, that is the old one.
local function running_source(name)
  local source, path = sources.find(name)
  local revision = sources.facts().reloads.current[name]
  return revision and revision.previous and revision.previous.source or source, path
end

local function load_code(name)
  if check.loaded.new[name] then return end

  local source, path = new_source(name)
  check.loaded.new[name] = check.reading and code.evaluate(check.reading, behaviors.get, name)
    or behaviors.compile(name, source, path, { require = check.require })
  check.files[name] = path
end

-- ----------------------------------------------------------------------------------------------- requests --

local handle = {}

---@param args { directory: string?, is_reload: boolean?, undo: dozor.commands.Undo? }
function handle.begin(args)
  require "dozor"
  runtime_settings.catch_up()

  local directory = args.directory
  if directory and not uv.fs_access(directory, "R") then
    error(("the check is made by the node %s, which cannot read %s"):format(core.node(), directory), 0)
  end

  check = { directory = directory, page = {}, loaded = { new = {}, running = {} }, files = {} }
  local root = not args.is_reload and (directory or core.script_dir)
  if args.undo then
    check.reading, check.undone = code.read_snapshot(args.undo.to), code.read_snapshot(args.undo.from)
  elseif args.is_reload then
    check.reading = code.read()
  end
  check.require = root and private_require(root) or nil
end

function handle.finish() check = nil end ---@diagnostic disable-line: cast-local-type

--- Sets `record.rows`. If rows are missing, checks whether the run has ended since its record was read.
local function read_rows(record)
  local run = record.workflow.dozor_run
  record.rows = journals.read_rows(record.path, run, {})
  if record.rows then return end

  local current = workflow_records.read(record.path)
  record.has_ended = not current or current.ended_at ~= nil or current.dozor_run.first_seq ~= run.first_seq
end

--- Reads the next unfinished workflows of a supervisor, and loads their new code.
---@param args { supervisor: string, behavior: string?, after: string? }
---@return { paths: string[], after: string?, files: table<string, string> }
function handle.read(args)
  local page, files = {}, check.files
  check.page = page
  if not store.may_exist() then return { paths = {}, files = files } end

  local options = { limit = PAGE, timeout_ms = QUERY_MS, after = args.after }
  local list, after = workflow_records.page(args.supervisor, { workflow_records.UNFINISHED }, options)
  if not list then error("the store is not responding", 0) end

  local reply, bytes = { paths = {}, after = after, files = files }, 0
  for _, record in ipairs(list) do
    if bytes > PAGE_BYTES then
      reply.after = page[#page].path
      break
    end
    if record.behavior == (args.behavior or record.behavior) then
      bytes = bytes + record.workflow.dozor_run.bytes
      table.insert(page, record)
      table.insert(reply.paths, record.path)
      load_code(record.behavior)
    end
  end

  nodes.run_all(page, read_rows)
  return reply
end

local function mismatch(text, ...) return { code = "history_mismatch", message = text:format(...) } end

--- Returns an error if the new code cannot use the state, the signals or the input, which a replay does not
--- check. Code with a higher `version` is assumed to accept older inputs.
local function unusable_data(replay, command)
  local definition, journal = replay.definition, replay.journal
  local bytes, state_error = values.measure(replay.state, "state", values.LIMITS.state)
  if not bytes then return state_error end

  if command.kind == "wait" then
    for _, name in ipairs(command.names or { command.name }) do
      local err = definitions.unknown_signal(definition, name)
      if err then return err end
    end
  end

  for _, signal in ipairs(journal.waiting) do
    if definitions.unknown_signal(definition, signal.name) then
      return mismatch("the signal '%s' has been accepted, but is no longer declared", signal.name)
    end
  end

  if definition.version ~= journal.start.version then return nil end
  local _, err = definitions.measure_input(definition, journal.start.input)
  return err and mismatch("the saved input is no longer valid (%s); raise the version", err.message)
end

local function bug_in(record, behavior)
  local definition = type(behavior) == "table" and behavior[behaviors.WORKFLOW]
  if not definition then
    return { code = "bad_argument", message = ("'%s' is no longer a workflow"):format(record.behavior) }
  end

  local refusal = saved_state.refusal("its record", record, record.behavior, behavior)
  if refusal then return refusal end
  if not record.rows then return LACKS_ROWS end

  local workflow = { id = paths.last(record.path), open_step = record.workflow.dozor_run.step }
  local replay = check.unfinished or replays.new(definition, journals.of(record.rows), workflow)
  local command = replay:resume()
  check.unfinished = command == replays.UNFINISHED and replay or nil
  if check.unfinished then return nil end
  return command.kind == "bug" and command.value or unusable_data(replay, command)
end

--- Replays one workflow of the last `read` as far as its history goes, and returns the bug that stops it.
--- After "unfinished", the same request must be repeated.
---@param args { index: integer, version: "new"|"running" }
---@return { code: string, message: string, step: string? }|"unfinished"|nil
function handle.replay(args)
  local record, known = check.page[args.index], check.loaded[args.version]
  if record.has_ended then return nil end

  local name = record.behavior
  known[name] = known[name]
    or check.undone and code.evaluate(check.undone, behaviors.get, name)
    or behaviors.compile(name, running_source(name))

  local bug = bug_in(record, known[name])
  if not bug then return check.unfinished and "unfinished" end
  local message = bug.where and ("%s: %s"):format(bug.where, bug.message) or bug.message
  return { code = bug.code, message = message, step = bug.step, where = bug.where }
end

---@param request { [1]: "begin"|"read"|"replay"|"finish", [2]: table }
function M.handle(request) return handle[request[1]](request[2]) end

return M
