--- up.lua - manages the OS processes of `dozor up`, one for each node. It starts them, prefixes their output
--- with the node's name, reports their exits and stops them gracefully. core/cli/launcher.c has already
--- validated the config.

local buffer = require "string.buffer"
local evaluator = require "dozor.commands.evaluator"
local ffi = require "ffi"
local luv = require "luv"

ffi.cdef [[
struct pollfd { int fd; short events; short revents; };
int poll(struct pollfd *, unsigned long, int);
intptr_t write(int, const void *, size_t);
char *strsignal(int);
void (*signal(int, void (*)(int)))(int);
]]

local M = {}

local RESTART_MS, RESTART_MAX_MS = 200, 10000 -- the restart delay doubles while a node exits within YOUNG_MS
local YOUNG_MS = 5000
local LINE_BYTES = 1024 * 1024 -- a longer line is split
local READER_MS = 1000 -- after a signal, how long the reader of our remaining output may take nothing
local PREPARE_FRACTION = 0.25 -- of a node's `stop_ms`; more than in core/host/shutdown.h
local RETRY_MS = 10
local TWIN_MS, TWIN_LIMIT_MS = 100, 2000 -- the same values as in core/cli/signals.h
local PIPE_BYTES = 4096 -- a writable pipe accepts this many bytes without blocking
local EINTR, EAGAIN, POLLOUT = 4, 11, 4
local FAILED, INTERRUPTED, SIGHUP, SIGPIPE, STDOUT, STDERR = 1, 130, 1, 13, 1, 2

---@class dozor.Launched
---@field id string
---@field restarts boolean
---@field stop_ms integer the node is killed if it takes longer to stop
---@field evaluator? any a luv process handle, while the config is being evaluated for a restart
---@field process? any a luv process handle, while the node is running
---@field timer any a luv timer for the restart delay, or the time limit of an evaluation, a save or a stop
---@field streams? table[] the node's stdout and stderr
---@field delay_ms? integer

local nodes, plan ---@type dozor.Launched[], dozor.cli.UpPlan
local leader ---@type dozor.Launched? the first node, if the cluster ends with it
local exit_code, stopping, signalled
local first_failure ---@type integer? the first nonzero exit code of a node that was not restarted
local killed_code ---@type integer? the exit code of a node that a signal has ended during the stop
local stop_all

-- ------------------------------------------------------------------------------------------------- output --

--- Our stdout and stderr. While one of them is blocked, we stop reading the nodes' output for it, which
--- passes the backpressure on. The descriptors stay in blocking mode, because other programs share that mode.
local sinks =
  { [STDOUT] = { fd = STDOUT, waiting = buffer.new() }, [STDERR] = { fd = STDERR, waiting = buffer.new() } }
local retry

--- Discards a sink's output from now on. Losing stdout stops all nodes gracefully, with SIGPIPE's exit code.
local function discard_output(sink)
  sink.gone = true
  sink.waiting:reset()
  if sink.fd == STDOUT and not stopping then
    exit_code = exit_code or (128 + SIGPIPE)
    stop_all()
  end
end

local function flush(sink)
  local ready = ffi.new("struct pollfd[1]", { { sink.fd, POLLOUT, 0 } })
  while #sink.waiting > 0 and ffi.C.poll(ready, 1, 0) > 0 do
    local bytes, len = sink.waiting:ref()
    local n = tonumber(ffi.C.write(sink.fd, bytes, math.min(len, PIPE_BYTES)))
    if n >= 0 then
      sink.waiting:skip(n)
    elseif ffi.errno() == EAGAIN then
      return -- another program has made the descriptor non-blocking
    elseif ffi.errno() ~= EINTR then
      return discard_output(sink)
    end
  end
end

local function resume_reading()
  for _, node in ipairs(nodes) do
    for _, stream in ipairs(node.streams or {}) do
      stream.resume()
    end
  end
end

local function put(sink, ...)
  if sink.gone then return end
  sink.waiting:put(...)
  flush(sink)

  if #sink.waiting == 0 or retry:is_active() then return end
  retry:start(RETRY_MS, RETRY_MS, function()
    flush(sinks[STDOUT])
    flush(sinks[STDERR])
    if #sinks[STDOUT].waiting + #sinks[STDERR].waiting == 0 then retry:stop() end
    resume_reading()
  end)
end

local function print_error(text, ...) put(sinks[STDERR], "dozor: ", text:format(...), "\n") end

--- If stdout and stderr are the same pipe or terminal (`2>&1`), uses one queue so that lines do not mix.
local function share_reader()
  local out, err = luv.fs_fstat(STDOUT), luv.fs_fstat(STDERR)
  if not out or not err or out.type == "file" then return end
  if out.dev == err.dev and out.ino == err.ino then sinks[STDERR] = sinks[STDOUT] end
end

--- Creates a stream that copies one output of a node to `sink`, line by line, with the node's name as prefix.
local function new_stream(node, sink)
  local stream, pipe, rest = {}, luv.new_pipe(false), ""
  local prefix = ("[%s] "):format(node.id:match "^[^@]*")
  local open = true
  stream.pipe = pipe

  local function take(part)
    local lines, from = buffer.new(), 1
    rest = rest .. part
    local to = rest:find("\n", 1, true)
    while to do
      lines:put(prefix, rest:sub(from, to))
      from = to + 1
      to = rest:find("\n", from, true)
    end
    rest = rest:sub(from)

    if #rest >= LINE_BYTES or part == "" and rest ~= "" then
      lines:put(prefix, rest, "\n")
      rest = ""
    end
    if #lines > 0 then put(sink, lines:get()) end
  end

  local function close()
    if open then
      open = false
      take ""
      pipe:close()
    end
  end

  function stream.resume()
    if not open or #sink.waiting > 0 or pipe:is_active() then return end
    pipe:read_start(function(_, part)
      if not part then return close() end
      take(part)
      if #sink.waiting > 0 then pipe:read_stop() end
    end)
  end

  --- Drains the output of a node that has exited. Does not wait for EOF, because programs that the node
  --- started may hold the pipe open forever.
  function stream.finish()
    local fd = open and pipe:fileno()
    local left = fd and luv.fs_read(fd, LINE_BYTES, -1)
    if left and left ~= "" then take(left) end
    close()
  end

  return stream
end

-- --------------------------------------------------------------------------------------------- the config --

local latest_config = "" -- the encoded value of the last good evaluation after the launch

--- Evaluates the config again, and keeps the result if it is valid. Then calls `done`, unless the cluster
--- is stopping. Another OS process does the work, because a config may hang or exit.
local function evaluate_again(node, done)
  local result, output = evaluator.anonymous_file "", new_stream(node, sinks[STDERR])

  local function finish(is_valid)
    local size = luv.fs_fstat(result).size
    output.finish()
    if is_valid and size > 0 then
      latest_config = luv.fs_read(result, size, 0)
    elseif not stopping then
      print_error("cannot use %s; node %s keeps the last good supervisors", plan.path, node.id)
    end

    luv.fs_close(result)
    if not stopping then done() end
  end

  local options = evaluator.spawn_options(plan.path, result, output.pipe)
  node.streams = { output }
  node.evaluator = luv.spawn(plan.program, options, function(status, signal)
    node.evaluator:close()
    node.evaluator = nil
    if not stopping then node.timer:stop() end
    finish(status == 0 and signal == 0)
  end)
  if not node.evaluator then return finish(false) end

  output.resume()
  node.timer:start(evaluator.TIMEOUT_MS, 0, function()
    print_error("%s has not returned within %d s", plan.path, evaluator.TIMEOUT_MS / 1000)
    node.evaluator:kill "sigkill"
  end)
end

-- ------------------------------------------------------------------------------------------------- a node --

local start

local function print_end(node, pid, status, signal)
  if signal ~= 0 then
    local name = ffi.string(ffi.C.strsignal(signal))
    print_error("node %s (process %d) was terminated by signal %d (%s)", node.id, pid, signal, name)
  elseif status ~= 0 or not stopping and node ~= leader then
    print_error("node %s (process %d) exited with code %d", node.id, pid, status)
  end
end

--- Closes the node's `life` pipe, which makes the node stop gracefully. The pipe also closes if we exit. We
--- do not send a signal, because a second signal from elsewhere would then kill the node immediately.
local function request_stop(node)
  if not node.life:is_closing() then node.life:close() end
end

local function start_again(node)
  local young = luv.now() - node.started_ms < YOUNG_MS
  if young and node.delay_ms then
    node.delay_ms = math.min(node.delay_ms * 2, RESTART_MAX_MS)
  else
    node.delay_ms = RESTART_MS
  end

  print_error("restarting node %s", node.id)
  node.timer:start(node.delay_ms, 0, function()
    evaluate_again(node, function() start(node) end)
  end)
end

--- True if some node is running, or is about to be restarted.
local function has_nodes_left()
  for _, node in ipairs(nodes) do
    if node.process or node.timer:is_active() then return true end
  end
  return false
end

local function on_end(node, pid, status, signal)
  node.process:close()
  node.process = nil
  node.timer:stop()

  for _, stream in ipairs(node.streams) do
    stream.finish()
  end
  print_end(node, pid, status, signal)
  request_stop(node)

  local code = signal ~= 0 and 128 + signal or status
  local is_done = node == leader and code == 0
  if node.restarts and not is_done and not stopping then return start_again(node) end

  if node == leader then exit_code = exit_code or code end
  if code ~= 0 then first_failure = first_failure or code end
  if stopping and (signal ~= 0 or status == INTERRUPTED) then killed_code = code end
  if node == leader or stopping or not has_nodes_left() then stop_all() end
end

--- Starts a node in its own session, so that Ctrl-C reaches only this process, which stops the nodes in turn.
function start(node)
  local message = evaluator.anonymous_file(plan.message .. latest_config)
  local args = { "up", "--launcher-fd", "3", "--node", node.id, "--", plan.path }

  node.life = luv.new_pipe(false)
  node.streams = { new_stream(node, sinks[STDOUT]), new_stream(node, sinks[STDERR]) }
  node.started_ms = luv.now()
  local stdio = { nil, node.streams[1].pipe, node.streams[2].pipe, message, node.life }

  local process, pid
  local function on_exit(status, signal) on_end(node, pid, status, signal) end
  process, pid = luv.spawn(plan.program, { args = args, stdio = stdio, detached = true }, on_exit)
  node.process = process
  luv.fs_close(message)
  if node.process then return resume_reading() end

  print_error("cannot start node %s: %s", node.id, (tostring(pid):gsub("^%u+: ", "")))
  exit_code = exit_code or FAILED
  for _, stream in ipairs(node.streams) do
    stream.finish()
  end
  node.life:close()
  stop_all()
end

-- ----------------------------------------------------------------------------------------------- shutdown --

local handles = {}

--- Drops the remaining output once its reader has taken nothing for READER_MS. A reader that keeps reading
--- gets all of it: the nodes have exited, so no more is added.
local function give_up_stalled_reader()
  local out, err = sinks[STDOUT], sinks[STDERR]
  local timer, unread_bytes = luv.new_timer(), #out.waiting + #err.waiting

  timer:start(READER_MS, READER_MS, function()
    local previous_bytes = unread_bytes
    unread_bytes = #out.waiting + #err.waiting
    if unread_bytes < previous_bytes then return end

    if #out.waiting > 0 then print_error "the last output was dropped, because its reader is too slow" end
    discard_output(out)
    discard_output(err)
    resume_reading()
  end)
  timer:unref()
end

local function close_all()
  for _, node in ipairs(nodes) do
    node.timer:close()
  end
  for _, handle in ipairs(handles) do
    handle:close()
  end

  if not signalled then return end -- only a signal limits the wait for our output to be read
  give_up_stalled_reader()
end

--- Has a node save its live state, and then calls `stop_all`. Its children would otherwise lose that state if
--- they crashed in a call to a node that has stopped before theirs.
local function prepare_stop(node)
  local function finish()
    node.life:read_stop()
    node.timer:stop()
    stop_all()
  end

  node.timer:start(math.ceil(PREPARE_FRACTION * node.stop_ms), 0, finish)
  node.life:read_start(finish)
  node.life:try_write "\0"
end

local function stop(node)
  request_stop(node)
  node.timer:start(node.stop_ms, 0, function()
    print_error("node %s did not stop in time and was killed", node.id)
    node.process:kill "sigkill"
  end)
end

--- Stops the nodes one after another, so that a supervisor on the first stops its remote children in order.
--- Called again each time a node has saved its state or exited.
function stop_all()
  local running = {}
  for _, node in ipairs(nodes) do
    if node.process then table.insert(running, node) end
    if not node.process then node.timer:stop() end
    if node.evaluator then node.evaluator:kill "sigkill" end
  end

  if not stopping then
    stopping = true
    for i = 2, #running do
      prepare_stop(running[i])
    end
  end

  for _, node in ipairs(running) do
    if node.timer:is_active() then return end -- this node is still saving or stopping
  end
  if running[1] then return stop(running[1]) end

  if not handles.closed then
    handles.closed = true
    close_all()
  end
end

local function kill_all()
  exit_code = INTERRUPTED
  for _, node in ipairs(nodes) do
    if node.process then node.process:kill "sigkill" end
  end
end

--- The first signal starts a graceful stop, and a second one kills all nodes. A second signal within TWIN_MS
--- may be a duplicate (see core/cli/signals.h), so it only sets a deadline for the graceful stop.
local function watch_signals()
  local first_ms, count, limit = nil, 0, luv.new_timer()
  handles[1] = limit

  -- The handler with the address 1 is SIG_IGN.
  local ignored = ffi.cast("void (*)(int)", 1)
  local hangs_up = ffi.C.signal(SIGHUP, ignored) ~= ignored -- false under nohup

  for _, name in ipairs { "sigint", "sigterm", hangs_up and "sighup" or nil } do
    local signal = luv.new_signal()
    handles[#handles + 1] = signal
    signal:start(name, function()
      count = count + 1
      if count == 1 then
        signalled, first_ms = true, luv.now()
        first_failure = nil -- the cluster has outlived the earlier failures
        stop_all()
      elseif count == 2 and luv.now() - first_ms < TWIN_MS then
        limit:start(TWIN_LIMIT_MS, 0, kill_all)
      else
        kill_all()
      end
    end)
  end
end

-- --------------------------------------------------------------------------------------------------- main --

---@class dozor.cli.UpPlan
---@field program string
---@field path string the path of the config file
---@field config table the value that the config file returns
---@field message string the first part of each node's message (core/cli/launcher.h)
---@field stop_ms integer[] for each node, how long it may take to stop

--- Runs the cluster until its leader or its last node exits, or a signal stops it.
---@param up_plan dozor.cli.UpPlan
---@return integer exit_code
function M.main(up_plan)
  nodes, plan = {}, up_plan
  for index, node in ipairs(plan.config.nodes) do
    nodes[index] = {
      id = node.id,
      restarts = node.restart == true,
      stop_ms = plan.stop_ms[index],
      timer = luv.new_timer(),
    }
  end
  if plan.config.nodes[1].script or next(plan.config.supervisors or {}) then leader = nodes[1] end

  retry = luv.new_timer()
  share_reader()
  watch_signals()
  for _, node in ipairs(nodes) do
    if not stopping then start(node) end
  end
  luv.run()

  -- A killed node has lost its unsaved state, which the leader's success must not hide.
  if exit_code == 0 and killed_code then return killed_code end
  return exit_code or first_failure or 0
end

return M
