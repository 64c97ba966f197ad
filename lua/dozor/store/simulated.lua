--- simulated.lua - an agent of a simulated host: a process that runs the real agent's loop on a simulated
--- disk. During the storm phase commits take time, and the simulator makes them fail or hang.

local core = require "dozor.core"
local agent = require "dozor.store.agent"
local buffer = require "string.buffer"
local history_check = require "dozor.store.history_check"
local store_operations = require "dozor.store.common.operations"
local process = require "dozor.process"
local queue_check = require "dozor.store.queue_check"
local sim_file = require "dozor.store.sim_file"
local spawn = require "dozor.runtime.spawn"
local sqlite = require "dozor.store.sqlite.engine"
local util = require "dozor.runtime.util"

local M = {}

local COMMIT_MS, LATE_MS = 2, 600 -- the maximum delay of a request or a reply: normal, and late
local ONE_IN = 50 -- one in this many delays is late
local KILLED_ONE_IN = 8 -- one in this many failures kills the agent
local HUNG_COMMIT_MS = 20000 -- the maximum time until the database applies a batch whose connection hangs
local HUNG_STEP_MS = 100

local function delay()
  if core.sim_phase() ~= "storm" then return end
  process.sleep(math.random() * (math.random(ONE_IN) == 1 and LATE_MS or COMMIT_MS))
end

local BROKEN = "the simulated store is unavailable"

--- The leases have their own file, which each change overwrites, so renewals use no space. A host writes its
--- lease's id to "will". If the host crashes but its machine does not, the simulator appends that id to
--- "deaths". This models the agent's pidfd.
local function read_leases()
  local bytes = core.sim_read("leases", 0)
  local state = bytes ~= "" and buffer.decode(bytes) or { leases = {}, deaths = 0 }

  local deaths = core.sim_read("deaths", state.deaths)
  if deaths == "" then return state end

  for id in deaths:gmatch "%d+" do
    state.leases[tonumber(id)] = nil
  end
  state.deaths = state.deaths + #deaths
  return state
end

--- The operations on the contents of that file.
local lease_operations = {}

function lease_operations.enter(state, id, holder, is_alone)
  if is_alone then state.leases = { [id] = state.leases[id] } end
  state.leases[id] = state.leases[id] or { id = id, holder = holder, renewals = 0, unreachable = {} }
  core.sim_write("will", 0, ("%d "):format(id), true)
  return true
end

function lease_operations.renew(state, id, holder, unreachable)
  local mine = state.leases[id]
  if mine then
    state.leases[id] =
      { id = id, holder = holder, renewals = mine.renewals + 1, unreachable = unreachable or {} }
  end
  return { renewed = mine ~= nil, leases = util.sorted_values(state.leases, "id") }
end

function lease_operations.leave(state, id)
  state.leases[id] = nil
  return true
end

function lease_operations.expire(state, id, renewals)
  if not state.leases[id] or state.leases[id].renewals ~= renewals then return false end
  return lease_operations.leave(state, id)
end

--- Runs a lease operation in the calling process.
---@param operation any[]
---@return any[]|{ message: string } results
function M.lease(operation)
  delay()

  local state = read_leases()
  local results = { lease_operations[operation[1]](state, unpack(operation, 2)) }
  local is_written = core.sim_write("leases", 0, buffer.encode(state), true)

  delay()
  return is_written and results or { message = BROKEN }
end

--- Returns a number from 0 to `count` - 1 that depends only on the seed and the name.
local function draw(name, count) return core.digest { core.sim_seed() or 0, name } % count end

--- Whether a fault hits this connection. It hits either one of the host's connections, or all of them.
local function is_hit_by_fault(number, fault)
  local chosen = draw(fault, core.store_connections + 1)
  return chosen == number or chosen == 0
end

--- Whether a connection that was opened after this many hangs of its host has hung since.
local function has_hung(number, hangs_at_open)
  for hang = hangs_at_open + 1, core.sim_hangs() do
    if is_hit_by_fault(number, hang) then return true end
  end
  return false
end

--- Waits while even a new connection would hang. In half of the runs with several connections, it fails
--- instead, and the result is false.
local function reach_database(number)
  while select(2, core.sim_hangs()) and is_hit_by_fault(number, "new connections") do
    if core.store_connections > 1 and draw("refusal", 2) == 0 then return false end
    process.sleep(HUNG_STEP_MS)
  end
  return true
end

--- Returns a function that runs an operation, and passes what it has changed to the simulator's checks.
local function new_checked_run(queue)
  local last_seqs = {}
  return function(records, operation)
    local before, seq = operation[1] == "save" and records:peek(operation.key), records.seq
    local result = records:run(operation)

    local has_added = records.seq ~= seq
    local is_applied = before and records:peek(operation.key).version ~= before.version
    if before and is_applied then history_check.check_save(last_seqs, operation, before.history_id) end
    if before and (is_applied or has_added) then queue:note_save(operation) end
    if operation[1] == "enqueue" and has_added then queue:note_enqueue(operation) end

    return result
  end
end

--- Changes the engine's leases from one set of ids to another.
local function replace_leases(records, old, new)
  for id in pairs(old) do
    if not new[id] then records:commit { { "leave", id } } end
  end
  for id in pairs(new) do
    if not old[id] then records:commit { { "enter", id, "simulated" } } end
  end
end

--- Opens the host's view of the store. All agents of the host share this view. The store's file is a log with
--- one entry for each batch of operations that changes records, and every host replays that log. Each entry
--- also has the leases at the time of the batch, and the range of fencing tokens that the writing host has
--- reserved (sqlite/engine.lua). The log is flushed only when SQLite would flush, so a power cut can lose
--- claims and releases.
local function open_database()
  local records, leases, check = sqlite.open_in_memory("simulated", core.store_flush), {}, queue_check.new()
  local token, reserve_end -- this host's reserve; see sqlite/engine.lua
  local run = core.sim_phase() and new_checked_run(check) or nil -- `dozor test` has no phases
  local file ---@type table

  local function catch_up() file:catch_up() end

  local function apply(entry)
    replace_leases(records, leases, entry.leases)
    leases = entry.leases
    records.token, records.reserve_end = entry.token, entry.reserve_end
    return records:commit(entry.batch, run)
  end

  file = sim_file.open("store", apply)

  local function write(entry)
    entry.token, entry.reserve_end = token, reserve_end
    local results = file:add(entry, false)
    file:catch_up() -- a write that has failed may still have taken effect
    if records.is_flushing then file:flush() end

    token, reserve_end = records.token, results and records.reserve_end
    return results
  end

  local function attempt(batch)
    local entry = { batch = batch, leases = {} }
    for id in pairs(read_leases().leases) do
      entry.leases[id] = true
    end

    if not store_operations.only_reads(batch) then return write(entry) end
    return file:is_writable() and apply(entry)
  end

  return {
    attempt = attempt,
    maintain = function()
      if not core.store_flush then file:flush() end
    end,
    start_watching = function() check:start_watching(catch_up) end,
  }
end

local database

--- Opens an engine for agent.lua.
local function open(number)
  database = database or open_database()
  local engine, attempt = { maintain = database.maintain }, database.attempt
  local hangs_at_open = core.sim_hangs()

  --- Never returns. The batch is lost, applied at once, or applied late, even after the agent was replaced.
  local function hang_with(batch)
    local fate = math.random(3)
    if fate == 1 then
      attempt(batch)
    elseif fate == 2 then
      spawn.hidden(function()
        process.sleep(math.random(HUNG_COMMIT_MS))
        attempt(batch)
      end)
    end

    process.sleep "infinity"
  end

  function engine.commit(_, batch)
    delay()
    if has_hung(number, hangs_at_open) then hang_with(batch) end
    local results = reach_database(number) and attempt(batch)
    database.start_watching()

    -- The connection may also hang or fail after the commit, so that only the reply is lost.
    delay()
    if has_hung(number, hangs_at_open) then process.sleep "infinity" end
    if reach_database(number) and results then return results end

    if math.random(KILLED_ONE_IN) == 1 then process.exit "killed" end
    error({ message = BROKEN, fatal = false }, 0)
  end

  return engine
end

--- Returns the `host` for `agent.serve`. The agent reads from its mailbox, and writes by calling `on_frame`.
local function host_of(on_frame)
  local received
  local host = { now_ms = core.now, pause = process.sleep }

  function host.wait_readable(timeout_ms)
    received = received or process.receive(timeout_ms)
    return received ~= nil
  end

  function host.read(input)
    input:put(received or process.receive())
    received = nil
    return true
  end

  function host.write(value)
    on_frame(value)
    return true
  end

  return host
end

--- Starts the agent, and links it to the calling process.
---@param number integer which of the host's connections the agent has
---@param on_frame fun(value: any) receives each value that the agent writes
---@return fun(bytes: string) write
function M.start(number, on_frame)
  local pid = assert(spawn.hidden(function() agent.serve(open(number), host_of(on_frame), buffer.new()) end))
  process.link(pid)
  return function(bytes) process.send(pid, bytes) end
end

return M
