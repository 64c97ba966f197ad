--- service.lua - the process that keeps a host's records, on a worker of its own: it starts the agent
--- (agent.lua) and gives each worker a connection to it, or has the records itself (store = "memory").
--- Everybody else uses client.lua.
--- It ends when its agent does, and the next one starts another.
---
--- The connection to a shared store may hang without an error. An agent that is silent for too long is
--- therefore killed. The next agent gets twice as long, so a statement that is merely slow gets through.

local core = require "dozor.core"
local buffer = require "string.buffer"
local connection = require "dozor.store.connection"
local frame = require "dozor.store.frame"
local location = require "dozor.store.location"
local log = require "dozor.log"
local process = require "dozor.process"
local client = require "dozor.store.client"
local request = require "dozor.runtime.request"
local runtime_settings = require "dozor.runtime.settings"

local STARTS = 10 -- of an agent that is killed again and again before it has opened the store
local PATIENCE_KEPT_MS = 60000 -- after the last silence

-- ---------------------------------------------------------------------------------------------- the agent --

--- Notes that the agent has been silent for so long, and returns true if it must be replaced.
local function has_run_out_of_patience(silent_ms)
  if not location.shared() then return false end
  local last = runtime_settings.get "store_patience"
  local is_recent = last and core.now() - last.at < PATIENCE_KEPT_MS
  local patience_ms = is_recent and last.ms or connection.SILENT_MS
  local is_over = silent_ms >= patience_ms
  runtime_settings.set("store_patience", { at = core.now(), ms = is_over and 2 * patience_ms or patience_ms })
  return is_over
end

local function replace_agent(s, cause)
  log.warn("replacing the connection to the store", { cause = cause })
  if s.kill then s.kill() end -- a simulated agent is linked
  core.exit { code = "store_unavailable", message = cause }
end

--- Reports that the store does not work. The agent tries again; a fatal error ends the host.
local function failed(s, why)
  if why.fatal then
    log.error("the store has failed permanently; shutting down", { cause = why.message })
    runtime_settings.fixed("store_lost", function() return why.message end)
    core.shutdown(1)
    core.exit { code = "store_unavailable", message = why.message }
  end
  if s.cause and not s.is_silent then return end
  s.cause = why.message
  s.is_silent = why.silent_ms ~= nil
  log.error("store_unavailable", { cause = s.cause })
  process.cast(s.me, s.cause)
end

--- A message of the agent: its timeline, why it cannot commit, or anything else when it can.
local function heard(s, value)
  if value.timeline then return process.cast(s.me, value) end
  if value.message then return failed(s, value) end
  if not s.cause then return end
  log.info "the store is available again"
  s.cause = nil
end

local function start_agent(s)
  local uv = require "dozor.uv"
  local settings = location.settings()
  settings.again = client.are_used()
  s.pipe, s.kill = location.start_agent(settings)
  local late, silent_ms, has_hung = uv.new_timer(), 0, false
  late:start(connection.SILENT_MS, connection.SILENT_MS, function()
    silent_ms = silent_ms + connection.SILENT_MS
    if not s.cause then failed(s, { message = client.OPENING, silent_ms = silent_ms }) end
    has_hung = has_run_out_of_patience(silent_ms)
    if has_hung then s.kill() end
  end)
  local input, refused = buffer.new(), false
  local opened = process.await(function(done)
    s.pipe:read_start(function(failure, part)
      if refused then return end -- it has ended after that
      if failure or not part then
        if s.open then
          log.warn "the store agent has exited unexpectedly; restarting it"
          core.exit { code = "store_unavailable", message = "the store agent has exited" }
        end
        refused = true
        s.pipe:close()
        return done { message = "the store agent exited before opening the store", ended = true }
      end
      input:put(part)
      for bytes in frame.next, input do
        local value = buffer.decode(bytes)
        if s.open then
          heard(s, value)
        else
          s.open = value == true
          refused = not s.open
          done(value)
        end
      end
    end)
  end)
  late:close()
  if has_hung and not s.open then return start_agent(s) end
  if opened ~= true then error(opened, 0) end
  heard(s, {})
end

-- -------------------------------------------------------------------------------------------- the process --

local M = {}

--- A store that is lost is not opened again while the host shuts down: another file may be in its place.
function M.init()
  local lost = runtime_settings.fixed "store_lost"
  if lost then error({ code = "store_unavailable", message = lost }, 0) end
  if core.store == "memory" then
    return { memory = require("dozor.store.memory").open(core.self():match "/(%d+)") } -- the host's random id
  end
  local s = { me = core.self(), connections = {} }
  if core.simulated then -- it has one worker
    s.connection = connection.new(require("dozor.store.simulated").start(function(value)
      heard(s, value)
      s.connection:heard(value)
    end))
    return s
  end
  local ok, err
  for _ = 1, STARTS do
    ok, err = pcall(start_agent, s)
    if ok then return s end
    if type(err) ~= "table" or not err.ended then break end
  end
  log.error("cannot open the store", { cause = err.message or tostring(err) })
  core.shutdown(1)
  error({ code = "store_unavailable", message = err.message or tostring(err) }, 0)
end

--- Sends the agent a byte, which it answers on all connections as soon as it works.
local function probe(s) s.pipe:write "?" end

--- Tells all workers that one of them gets no answer.
local function on_silence(s, why)
  if not s.cause then failed(s, why) end
  if has_run_out_of_patience(why.silent_ms) then
    return process.cast(s.me, { replace = why.message }) -- after the event
  end
  if s.connection then return s.connection:heard(why) end
  for pid in pairs(s.connections) do
    process.cast(pid, why)
  end
  probe(s)
end

--- The agent reports its server's timeline, and the coordinator reports that the cluster's has changed.
local function compare_timelines(s, timeline)
  if timeline then
    s.timeline = timeline
    runtime_settings.set("records_timeline", timeline)
  end
  if s.timeline and s.timeline < (runtime_settings.get "store_timeline" or 0) then
    replace_agent(s, "the database has failed over")
  end
end

--- Takes a worker's report of a silent agent, its request for a probe, news of a timeline, or the cause of an
--- outage, which becomes an event.
function M.handle_cast(cause, s)
  if type(cause) == "table" then
    if cause.probe then return probe(s) end
    if cause.replace then return replace_agent(s, cause.replace) end
    if cause.timeline ~= nil then return compare_timelines(s, cause.timeline) end
    return on_silence(s, cause)
  end
  request.call(
    core.events(),
    request.EVENT,
    { type = "store_unavailable", node_id = core.node(), cause = cause }
  )
end

--- Only the connection of a simulated host is in this process.
function M.handle_info(_, s) s.connection:check() end

--- Gives the agent its end of a connection. Returns why the store does not work, or false.
local function pass(s, fd, pid)
  for known in pairs(s.connections) do
    s.connections[known] = core.alive_local(known) or nil
  end
  s.connections[pid] = true
  local other = require("dozor.uv").new_pipe(false)
  other:open(fd)
  s.pipe:write2("+", other, function() other:close() end)
  return s.cause or false
end

--- Takes client.GET_ERROR; { connection = descriptor, pid = }; or operations, see connection.lua.
function M.handle_call(message, s, from)
  if message == client.GET_ERROR then return s.cause or false end
  if message.connection then return pass(s, message.connection, message.pid) end
  if message.piece then return connection.piece(message) end
  if not s.memory then return s.connection:call(message, from) end
  connection.reply(from, message[4], s.memory:commit(frame.values(message[1])))
  return process.NOREPLY
end

-- ------------------------------------------------------------------------------------------------ backups --

--- Copies the whole store, and waits for that. It runs in the caller, with a second agent, so that changes
--- are saved meanwhile.
---@param file string
---@return string? failure
function M.backup(file)
  if core.store == "memory" then return "an in-memory store cannot be backed up" end
  local settings = location.settings()
  if settings.url then
    return ("to back up a PostgreSQL store, use pg_dump --table '%s_*'"):format(settings.prefix or "dozor")
  end
  client.open()
  local pipe, input = location.start_agent { path = settings.path, backup = file }, buffer.new()
  process.await(function(done)
    pipe:read_start(function(_, part)
      if part then
        input:put(part)
      else
        pipe:close(done)
      end
    end)
  end)
  local bytes = frame.next(input)
  local answer = bytes and buffer.decode(bytes)
    or { message = ("the backup process was killed; delete any leftover %s.partial-* files"):format(file) }
  if answer ~= true then return ("cannot back up to %s: %s"):format(file, answer.message) end
end

return M
