--- shell.lua - runs the programs that the benchmarks consist of, and reads their results.
local dozor = require "dozor"
local uv = dozor.uv

local M = {}

local TIMEOUT_MS = 300000

--- Starts a program with a pipe on its standard input, which stays open until `stop`.
---@param command (string|number)[] the program and its arguments
---@return table? program nil if it is not installed
local function spawn(command)
  local args, output = {}, uv.new_pipe()
  for i = 2, #command do args[i - 1] = tostring(command[i]) end
  local program, began = { text = "", input = uv.new_pipe(), changed = function() end }, uv.hrtime()
  local options = { args = args, stdio = { program.input, output, 2 } }
  program.handle, program.pid = uv.spawn(command[1], options, function(code, signal)
    program.code = signal == 0 and code or 128 + signal
    program.changed()
  end)
  if not program.handle then return nil end
  output:read_start(function(_, data)
    program.first_output_ms = program.first_output_ms or (uv.hrtime() - began) / 1e6
    program.text, program.is_silent = program.text .. (data or ""), not data
    if not data then output:close() end
    program.changed()
  end)
  return program
end

local function wait_for(program, condition)
  while not condition() do
    dozor.await(function(done) program.changed = done end, TIMEOUT_MS)
    program.changed = function() end
  end
end

--- Closes the standard input of a program, kills it unless `is_gentle`, and waits for it to exit.
function M.stop(program, is_gentle)
  program.input:close()
  if not program.code and not is_gentle then program.handle:kill "sigkill" end
  wait_for(program, function() return program.code end)
  program.handle:close()
end

--- Runs a program to completion.
---@return string? output nil if it is not installed or has failed
---@return number? first_output_ms
function M.try(command)
  local program = spawn(command)
  if not program then return nil end
  local ok = pcall(wait_for, program, function() return program.code and program.is_silent end)
  M.stop(program)
  if ok and program.code == 0 then return program.text, program.first_output_ms end
end

--- As `try`, but raises if the program fails.
function M.run(command)
  local output, first_output_ms = M.try(command)
  if not output then error("this command failed: " .. table.concat(command, " "), 0) end
  return output, first_output_ms
end

--- Runs a program on this program's own output, without a time limit. Returns true if it has succeeded.
function M.pass(command)
  return dozor.await(function(done)
    local options = { args = { unpack(command, 2) }, stdio = { nil, 1, 2 } }
    assert(uv.spawn(command[1], options, function(code, signal) done(code == 0 and signal == 0) end))
  end, "infinity")
end

--- Runs a program that prints lines "RESULT name value", and returns those values by name.
function M.figures(command)
  local output, first_output_ms = M.run(command)
  local figures = { first_output_ms = first_output_ms }
  for name, value in output:gmatch "RESULT (%S+) (%S+)" do figures[name] = tonumber(value) end
  return figures
end

--- Starts a program, and waits until its output matches the pattern, if there is one.
---@return table program
---@return string? capture
function M.start(command, pattern)
  local program = assert(spawn(command), command[1] .. " is not installed")
  if not pattern then return program end
  pcall(wait_for, program, function() return program.code or program.text:find(pattern) end)
  local capture = program.text:match(pattern)
  if capture then return program, capture end
  M.stop(program)
  error("this command did not start: " .. table.concat(command, " "), 0)
end

--- Starts a server that prints "PORT n", calls fn(pid, port), stops the server, and returns the result of fn.
---@param options? { pattern?: string, is_gentle?: boolean } another pattern that captures the port; see `stop`
function M.with_server(command, fn, options)
  options = options or {}
  local server, port = M.start(command, options.pattern or "PORT (%d+)\n")
  local ok, result = pcall(fn, server.pid, port)
  M.stop(server, options.is_gentle)
  if not ok then error(result, 0) end
  return result
end

function M.read(path)
  local file = io.open(path)
  if not file then return nil end
  local text = file:read "*a"
  file:close()
  return text
end

function M.write(path, text)
  local file = assert(io.open(path, "w"))
  assert(file:write(text))
  assert(file:close())
end

return M
