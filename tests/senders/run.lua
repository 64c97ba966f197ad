--- run.lua - runs one cell: starts its receiver, lets its sender send, and collects the record that judge.lua needs.

local cells = require "cells"
local command = require "support.command"
local dozor = require "dozor"
local flood = require "flood"
local judge = require "judge"
local losses = require "losses"
local wait = require "support.wait"

local M = {}

local PATIENCE_MS = 120000

local function name_of(cell) return cell.id .. "-receiver" end

local function blocker_of(cell) return cell.plan.log .. ".blocked" end

--- The body of a cell's collector. It also decides how each start of the receiver goes, and when its sender's gate opens.
local function collect(cell, record)
  local restarts, gated = 0, nil
  while true do
    local is_gate_open = cell.command and restarts > 0 or #record.got + 1 == cell.plan.crashes_at
    if gated and is_gate_open then
      dozor.reply(gated, true)
      gated = nil
    end

    local msg = dozor.receive()
    if msg.message == "gate" then
      gated = msg.from
    elseif msg.message == "start" then
      if record.began then restarts = restarts + 1 end
      local fails = cell.fails_for_ms and record.began and dozor.now() < record.began + cell.fails_for_ms
      dozor.reply(msg.from, { takes_ms = record.began and (cell.start_ms or cell.restart_ms) or 0, fails = fails })
    elseif msg[1] == "got" then
      table.insert(record.got, { msg[2], msg[3], msg[4] })
    elseif msg[1] == "called" then
      record.called = msg[2]
    else
      record.bystanders = record.bystanders + 1
    end
  end
end

--- Takes the messages of a program from its log.
local function read_log(cell, record)
  local file = cell.is_program and io.open(cell.plan.log)
  if not file then return end

  record.got = {}
  for n, sent_at, got_at in file:read("*a"):gmatch "(%d+) (%d+) (%d+)\n" do
    table.insert(record.got, { tonumber(n), tonumber(sent_at), tonumber(got_at) })
  end
  file:close()
end

--- Waits until the condition is true. Returns nil after PATIENCE_MS, and leaves it to judge.lua to report what is missing.
local function wait_for(cell, record, condition)
  return wait.poll(function()
    read_log(cell, record)
    return condition()
  end, { limit_ms = PATIENCE_MS, pause_ms = 10 })
end

local function spec_of(cell)
  local child = { behavior = "receiver", args = { cell.plan }, mailbox_limit = cell.limit, start_timeout_ms = PATIENCE_MS }
  if cell.is_program then
    local plan = dozor.json.encode(cell.plan)
    local words = { dozor.uv.exepath(), "run", "--workers=1", "program.lua", plan }
    child.behavior, child.args = "program", { { command = words, protocol = "jsonrpc", ready = { call = { method = "ping" } } } }
  end

  local spec = { name = cell.id, node_selector = { node = cell.node }, restart_intensity = { max_restarts = 100 } }
  if cell.is_absent then
    spec.idle_timeout_ms = not cell.is_program and 1000 or nil
    spec.child_template = child
  else
    child.id, child.name = "r", cell.destination == "name" and name_of(cell) or nil
    spec.children = { child }
  end

  if cell.has_elder then
    spec.strategy = "rest_for_one"
    table.insert(spec.children, 1, { id = "elder", behavior = "receiver", args = { { collector = cell.plan.collector } } })
  end
  return spec
end

--- Starts the receiver, lets it go to sleep if the cell needs that, and returns the destination.
local function prepare_receiver(cell, record)
  local address = dozor.address(cell.id, "r")
  if cell.is_program and cell.fails_for_ms then assert(io.open(blocker_of(cell), "w")):close() end
  if cell.is_program and cell.is_absent then return address end

  dozor.call(address, { method = "ping" }, PATIENCE_MS)
  local pid = assert(dozor.whereis(address))
  record.pid = pid
  if cell.sender.is_neighbour then record.neighbour = dozor.call(pid, "spawn a neighbour") end
  if cell.is_absent then assert(wait_for(cell, record, function() return not dozor.alive(pid) end), "it does not sleep") end

  if cell.destination == "pid" then return pid end
  if cell.destination == "group" then return { group = cell.id } end
  if cell.destination ~= "name" then return address end
  return cell.node == cell.sender_node and name_of(cell) or { name = name_of(cell), node = cell.node }
end

local function disturb(cell, record)
  if cell.is_program and cell.fails_for_ms then
    dozor.sleep(cell.fails_for_ms)
    os.remove(blocker_of(cell))
  elseif cell.command then
    assert(wait_for(cell, record, function() return #record.got >= cell.command_at end), "the first messages do not arrive")
    local is_ok, exit_code, output
    wait_for(cell, record, function() -- a node that is starting many programs may not reply to the search in time
      is_ok, exit_code, output = pcall(command, unpack(cell.command))
      return is_ok or not (exit_code.message or exit_code):find "there is no child.*no reply from"
    end)
    assert(is_ok, exit_code)
    assert(exit_code == 0, output)
  end
end

local function send(cell, record, to)
  local job = { id = cell.id, to = to, count = cell.count, bytes = cell.bytes, batch = cell.batch, gap_ms = cell.gap_ms }
  job.collector, job.gated_batch = record.collector, cell.gated_batch
  if cell.outlasts_crash then job.fatal_message, job.victim = cell.plan.crashes_at, record.pid end
  cell.sender.run(job, cell.sender_node, record.neighbour)
  record.sending_ms = dozor.now() - record.began
end

--- Runs the functions in processes of their own, and raises the first error of any.
local function together(functions)
  local me, first_error = dozor.self(), nil
  for _, fn in ipairs(functions) do dozor.spawn(function() dozor.send(me, { pcall(fn) }) end) end
  for _ = 1, #functions do
    local outcome = dozor.receive()
    first_error = first_error or not outcome[1] and outcome[2]
  end
  if first_error then error(first_error, 0) end
end

--- Returns when nothing more can arrive.
local function wait_for_arrivals(cell, record)
  dozor.sleep(math.max(0, record.began + (cell.fails_for_ms or 0) - dozor.now()))
  local required = losses.required_count(cell)
  wait_for(cell, record, function() return #record.got >= required and record.bystanders >= flood.BYSTANDERS end)

  local address = dozor.address(cell.id, "r")
  wait_for(cell, record, function() return pcall(dozor.call, address, { method = "ping" }, PATIENCE_MS) end)
  read_log(cell, record)
end

local function run(cell, start_everywhere)
  local record = { got = {}, bystanders = 0 }
  record.collector = dozor.spawn(function() collect(cell, record) end)
  cell.plan.collector, cell.plan.log = record.collector, cell.is_program and cell.id .. ".log" or nil
  local start = cell.is_shared and start_everywhere or dozor.supervisor.start
  start(spec_of(cell))

  local to = prepare_receiver(cell, record)
  record.began = dozor.now()
  together { function() send(cell, record, to) end, function() disturb(cell, record) end }
  wait_for_arrivals(cell, record)

  dozor.supervisor.stop(cell.id)
  dozor.kill(record.collector)
  judge(cell, record)
end

--- Starts the supervisors that all cells use. `start_everywhere(spec)` starts a shared supervisor on every node.
function M.prepare(start_everywhere)
  start_everywhere { name = "bystanders", child_template = { behavior = "bystander" }, idle_timeout_ms = 1000 }
  local here = { node = dozor.node() }
  start_everywhere { name = "durable_senders", child_template = { behavior = "durable_sender" }, node_selector = here }
end

--- Returns a description of the cell's failure, or nil.
local function failure_of(cell, start_everywhere)
  local is_ok, err = pcall(run, cell, start_everywhere)
  if is_ok then return nil end

  local form = "SEED=%d ONLY='^%s$': %s (%d bytes, from %s to %s, %s)"
  local reason, kind = type(err) == "table" and err.message or err, cell.is_shared and "shared" or "ordinary"
  return form:format(cells.SEED - 1, cell.id:gsub("-", "."), reason, cell.bytes, cell.sender_node, cell.node, kind)
end

--- Runs the cells, and raises an error that lists those that fail. They run at the same time, except for those that could fill
--- the router, because its room is shared.
function M.cells(list, start_everywhere)
  local failures, small, large = {}, {}, {}
  for _, cell in ipairs(list) do
    local function run_cell()
      local failure = failure_of(cell, start_everywhere)
      failures[#failures + 1] = failure
    end
    table.insert(cell.count > cell.router_holds and large or small, run_cell)
  end

  together(small)
  for _, run_cell in ipairs(large) do run_cell() end
  if failures[1] then error("\n" .. table.concat(failures, "\n"), 0) end
end

return M
