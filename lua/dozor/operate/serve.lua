--- serve.lua - the node's side of a command. Each command runs in a process of its own, on a worker that
--- commands share. Its handles close when it ends.

local core = require "dozor.core"
local frames = require "dozor.operate.frames"
local request = require "dozor.runtime.request"
local json_line = require("dozor.operate.text").json
local printable = require("dozor.operate.text").printable

local QUESTION_MS, WRITE_MS = 10000, 5000
local FRAME_BYTES, CHUNK_BYTES = 65536, 32768
local CLEAR = "\27[H\27[2J"

local M = {}

-- --------------------------------------------------------------------------------------------- connection --

local function connect(fd)
  local uv, await = require "dozor.uv", require("dozor.process").await
  local pipe, text, waiting = uv.new_pipe(false), "", nil
  local line = {}
  pipe:open(fd)

  local function look()
    if not waiting then return end
    local kind, bytes, rest = frames.first(text, FRAME_BYTES)
    if kind == false then core.exit "normal" end
    if not kind then return end
    local done = waiting
    text, waiting = rest, nil
    done(kind, bytes)
  end

  pipe:read_start(function(err, part)
    if err or not part or #text > 2 * FRAME_BYTES then core.exit "normal" end -- the asker has gone
    text = text .. part
    look()
  end)

  --- The next frame of the asker.
  function line.read(timeout_ms)
    return await(function(done)
      waiting = done
      look()
    end, timeout_ms)
  end

  function line.write(kind, bytes)
    for from = 1, math.max(#bytes, 1), CHUNK_BYTES do
      local part = bytes:sub(from, from + CHUNK_BYTES - 1)
      local err = await(function(done) pipe:write(frames.pack(kind, part), done) end, WRITE_MS)
      if err then core.exit "normal" end
    end
  end
  return line
end

--- The nodes of this one's cluster, itself first.
local function who_we_are()
  local cluster = require "dozor.cluster"
  if cluster.status() ~= "running" then return ("local-%d "):format(require("dozor.uv").os_getpid()) end
  local ids = {}
  for _, node in ipairs(cluster.nodes()) do
    ids[#ids + 1] = node.id .. " "
  end
  return table.concat(ids)
end

-- ---------------------------------------------------------------------------------------------- questions --

---@class dozor.operate.Ask
---@field command string
---@field words string[] what is no option
---@field options table<string, string|true>
---@field silent string[] nodes of the asker's machine that do not answer: "NAME PROCESS STATE"
---@field out fun(text: string)
---@field err fun(text: string)
---@field screen fun(text: string) replaces what the terminal shows
---@field json fun(value: any) one line
---@field note fun(command: string, target: string) puts what the operator does on the time line
---@field prompt fun(text: string) asks for a line
---@field complete fun(text: string) answers a frame `c`
---@field read fun(timeout_ms?: number): string, string the next frame of the asker

--- "status\0--json\0--\0...".
local function parse(bytes)
  local ask, behind = { words = {}, options = {}, silent = {} }, false
  for word in bytes:gmatch "(%Z*)%z" do
    if not ask.command then
      ask.command = word
    elseif behind then
      ask.words[#ask.words + 1] = word
    elseif word == "--" then
      behind = true
    else
      local name, value = word:match "^%-%-([%w-]+)=(.*)$"
      if name == "silent" then
        ask.silent[#ask.silent + 1] = value
      else
        ask.options[name or word:sub(3)] = value or true
      end
    end
  end
  return ask
end

local function command_of(ask)
  for _, command in ipairs(require "dozor.operate.commands") do
    if command.name == ask.command then return command end
  end
end

--- Raises on failure.
---@param ask dozor.operate.Ask
---@return integer exit_code
function M.run(ask)
  local command = command_of(ask)
  if command then return require("dozor.operate." .. command.file)[command.name](ask) or 0 end
  ask.err(
    ("dozor: %s does not support the command %s: it is running a different version of dozor\n"):format(
      core.node(),
      tostring(ask.command)
    )
  )
  return 2
end

--- Records an operator's command on the time line.
function M.note(user, command, target)
  request.call(
    core.events(),
    request.EVENT,
    { type = "operator", user = user, command = command, target = target }
  )
end

--- An error with the code "usage" is the user's mistake.
local function exit_code(ask, ok, result)
  if ok then return result end
  ask.err("dozor: " .. tostring(type(result) == "table" and result.message or result) .. "\n")
  local usage = type(result) == "table" and result.code == "usage"
  return ask.command == "status" and 3 or usage and 2 or 1
end

local function collector(lines)
  return function(text)
    for line in text:gmatch "%S[^\n]*" do
      lines[#lines + 1] = line:gsub("^dozor: ", "")
    end
  end
end

--- Runs the command and returns its exit code. With --json the steps of a change are printed at its end, as
--- one object.
local function answer(ask)
  local command = command_of(ask)
  if not (ask.options.json and command and command.steps) then return exit_code(ask, pcall(M.run, ask)) end
  local json = require "dozor.json"
  local out, steps, errors = ask.out, json.list {}, json.list {}
  ask.out, ask.err = collector(steps), collector(errors)
  local code = exit_code(ask, pcall(M.run, ask))
  out(json_line {
    command = ask.command,
    args = ask.words,
    ok = code == 0,
    code = code,
    steps = steps,
    errors = errors,
  })
  return code
end

--- Raises a usage error, which is printed without a traceback.
function M.refuse(text, ...)
  error({ code = "usage", message = select("#", ...) > 0 and text:format(...) or text }, 0)
end

---@param fd integer
function M.serve(fd)
  local line = connect(fd)
  line.write("n", who_we_are())
  local kind, bytes = line.read(QUESTION_MS)
  if kind ~= "q" then return end
  local ask = parse(bytes)
  ask.read = line.read
  function ask.out(text) line.write("o", printable(text)) end
  function ask.err(text) line.write("e", printable(text)) end
  function ask.screen(text) line.write("o", CLEAR .. printable(text)) end
  function ask.prompt(text) line.write("p", text) end
  function ask.complete(text) line.write("c", text) end
  function ask.json(value) ask.out(json_line(value)) end
  function ask.note(command, target) M.note(ask.options.user or "somebody", command, target) end
  line.write("x", tostring(answer(ask)))
end

return M
