--- shell.lua - `dozor shell`: evaluates Lua inside a running node. The input runs in a separate process on a
--- dedicated worker, so an endless loop blocks no other process, and ends when the shell exits.

local core = require "dozor.core"
local process = require "dozor.process"
local serve = require "dozor.control.serve"
local spawn = require "dozor.runtime.spawn"
local text = require "dozor.control.text"

local M = {}

-- ------------------------------------------------------------------------------------------ the evaluator --

--- Writes the results of a pcall on one line, as Lua source. On failure, writes the error and returns false.
local function show_all(write, ok, ...)
  local show, parts = require("dozor.runtime.printer").show, {}
  if not ok then
    write(text.reason((...)) .. "\n")
    return false
  end

  for i = 1, select("#", ...) do
    parts[i] = show((select(i, ...)), "")
  end
  if #parts > 0 then write(table.concat(parts, "\t") .. "\n") end
  return true
end

--- Compiles the input. On failure, returns nil, whether the input is incomplete, and the syntax error.
local function compile(source)
  -- The input is first tried as an expression, so that its value can be printed.
  local chunk = loadstring("return " .. source, "=shell")
  if chunk then return chunk end

  local err
  chunk, err = loadstring(source, "=shell")
  if chunk then return chunk end
  return nil, tostring(err):find "<eof>.?$" ~= nil, err
end

--- Returns the sorted keys of a table that begin with `start`, including inherited keys.
local function keys_of(value, start)
  local found, seen = {}, {}
  while type(value) == "table" and not seen[value] do
    seen[value] = true
    for key in pairs(value) do
      if type(key) == "string" and key:sub(1, #start) == start and not seen[key] then
        found[#found + 1] = key
        seen[key] = true
      end
    end

    local meta = getmetatable(value)
    value = type(meta) == "table" and meta.__index or nil
  end

  table.sort(found)
  return found
end

--- Completes a prefix such as `dozor.super`. Returns the payload of a frame `c` (see frames.lua).
local function complete(env, before)
  local word = (before:match "%f[%w_.:][%w_.:]+$" or ""):match "[%a_].*" or ""
  local path, start = word:match "^(.*[.:])([%w_]*)$"
  if not path then
    path = ""
    start = word
  end

  local value = env
  for name in path:gmatch "[%w_]+" do
    local ok, inner = pcall(function() return value[name] end)
    value = ok and inner or nil
  end

  -- The text to insert is the rest of the candidates' longest common prefix.
  local found = keys_of(value, start)
  local common = found[1] or start
  for _, name in ipairs(found) do
    while name:sub(1, #common) ~= common do
      common = common:sub(1, -2)
    end
  end
  return common:sub(#start + 1) .. "\n" .. table.concat(found, "  ")
end

--- The body of the process "@evaluate". It receives input as calls, and sends output to `front` as messages.
---@param front dozor.Pid
function M.evaluate(front)
  local env = setmetatable({ dozor = require "dozor" }, { __index = _G })

  local function write(bytes) process.send(front, { out = bytes }) end
  function env.print(...)
    local words = { ... }
    for i = 1, select("#", ...) do
      words[i] = tostring(words[i])
    end
    write(table.concat(words, "\t") .. "\n")
  end

  while true do
    local call = process.receive("infinity")
    local is_call = type(call) == "table" and call.type == "call"
    local message = is_call and call.message or {}

    if message.complete then
      process.reply(call.from, complete(env, message.complete))
    elseif message.line then
      local chunk, more, err = compile(message.line)
      more = more and not message.last

      local ok = more
      if chunk then
        setfenv(chunk, env)
        ok = show_all(write, pcall(chunk))
      elseif not more then
        write(err .. "\n")
      end
      process.reply(call.from, { more = more, failed = not ok })
    end
  end
end

-- -------------------------------------------------------------------------------------------- the session --

--- Starts the evaluator. It is killed when the shell exits, even in the middle of a loop.
local function start(me)
  local worker = spawn.hidden("@evaluate", { me }, { own_worker = true })
  if not worker then error("the shell's process did not start in time", 0) end
  serve.on_exit(process.kill, worker)
  return worker
end

--- Sends the input to the evaluator, and prints the output until the evaluator replies.
local function run_line(client, me, worker, line, is_last)
  local reply
  spawn.hidden(function()
    local ok, result = pcall(process.call, worker, { line = line, last = is_last }, "infinity")
    reply = ok and result or { ended = true }
    process.send(me, { done = true })
  end)

  while true do
    local message = process.receive("infinity")
    if type(message) == "table" and message.out then client.out(message.out) end
    if type(message) == "table" and message.done then return reply end
  end
end

--- Returns the next line, or nil at the end of the input. Serves completion requests while it waits.
local function read_line(client, worker)
  while true do
    local kind, bytes = client.read()
    if kind == "l" then return bytes end
    if kind == "z" then return nil end

    local ok, found = pcall(process.call, worker, { complete = bytes }, 1000)
    client.complete(ok and found or "")
  end
end

--- A command for a node of another machine arrives at a local node. The input must not run there instead.
local function check_node(chosen)
  if chosen and chosen ~= core.node() then
    serve.refuse("a shell opens only in a local node; run this command on the machine of %s", chosen)
  end
end

---@param client dozor.control.Client
function M.shell(client)
  check_node(client.options.node)

  local me, prompt, lines = process.self(), text.short(core.node()) .. "> ", {}
  local worker, failed = start(me), false
  client.audit("shell", core.node())

  while true do
    client.prompt(#lines == 0 and prompt or (" "):rep(#prompt - 2) .. "> ")
    local line = read_line(client, worker)
    if not line and #lines == 0 then break end

    lines[#lines + 1] = line
    local source = table.concat(lines, "\n")
    if source:find "%S" and compile(source) then client.audit("shell", core.node(), source) end
    local reply = run_line(client, me, worker, source, not line)
    failed = failed or reply.failed or reply.ended

    if reply.ended then
      client.err "the shell process exited; continuing in a new process (variables were lost)\n"
      worker = start(me)
    end

    if not line then break end
    if not reply.more or line == "" then lines = {} end
  end
  return failed and 1 or 0
end

return M
