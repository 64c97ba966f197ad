--- queue_check.lua - the simulator's own check of durable messages. It follows the saves that the simulated
--- store commits, with its own bookkeeping, and fails the run if a message is handled twice, out of order, or
--- not at all.

local core = require "dozor.core"
local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"

local M = {}
M.__index = M

local NAME = "every enqueued message is handled exactly once, and in order"
local CHECK_MS = 500
--- Once the cluster has settled, a message may be this old at most, unless it is waiting for a retry. That is
--- well above the difference between the nodes' wall clocks.
local OVERDUE_MS = 30000
local RECENT_MS = 15000 -- a receiver that was unknown this recently will stay unknown

function M.new() return setmetatable({ messages = {}, streams = {}, is_watching = false }, M) end

local function fail(text, ...) core.sim_failed(core.sim_check(NAME), text:format(...)) end

local function add(self, receiver, sender, id, at)
  if self.messages[id] then return fail("%s has enqueued the message %s twice", sender, id) end

  local name = sender .. "\0" .. receiver
  local stream = self.streams[name] or { first = 1 }
  self.streams[name] = stream

  self.messages[id] = { id = id, receiver = receiver, sender = sender, stream = stream, at = at }
  stream[#stream + 1] = self.messages[id]
end

local function remove(self, save, id)
  local message = self.messages[id]
  if not message or message.receiver ~= save.key then
    return fail("%s has handled a message that was never enqueued for it", save.key)
  end
  if message.is_gone then return fail("%s has handled a message of %s twice", save.key, message.sender) end

  local stream = message.stream
  if stream[stream.first] ~= message and not save.discards then
    fail("%s has handled a message of %s before an earlier one", save.key, message.sender)
  end

  message.is_gone = true
  while stream[stream.first] and stream[stream.first].is_gone do
    stream.first = stream.first + 1
  end
end

---@param save dozor.store.Save that has just been applied
function M:note_save(save)
  for i = 1, save.handled and #save.handled or 0, 2 do
    remove(self, save, save.handled[i + 1])
  end

  for _, parking in ipairs(save.parked or {}) do
    local message = self.messages[parking.id] or {}
    message.retry_at = parking.retry_at
    message.misdirection = parking.misdirected_at and parking
  end

  for i = 1, save.sent and #save.sent or 0, 3 do
    add(self, save.sent[i], save.key, save.sent[i + 1], save.at)
  end
end

---@param enqueue any[] an operation that has just added its message
function M:note_enqueue(enqueue) add(self, enqueue[2], enqueue[3], enqueue[3], enqueue[6]) end

--- Returns why a message that is the first of its stream will never be handled, or nil.
local function problem_of(message)
  local misdirection = message.misdirection
  if misdirection and misdirection.misdirected_at > core.wall_ms() - RECENT_MS then
    return ("%s cannot receive its messages: %s"):format(message.receiver, misdirection.cause)
  end

  if math.max(message.at, message.retry_at or 0) < core.wall_ms() - OVERDUE_MS then
    return ("%s has not handled a message of %s"):format(message.receiver, message.sender)
  end
end

local function watch(self, catch_up)
  while true do
    process.sleep(CHECK_MS)
    if core.sim_phase() == "settled" then
      catch_up()

      local problems = {}
      for _, stream in pairs(self.streams) do
        problems[#problems + 1] = stream[stream.first] and problem_of(stream[stream.first])
      end

      table.sort(problems) -- so that every run of a seed reports the same one
      if problems[1] then return fail("%s", problems[1]) end
    end
  end
end

--- Begins to look for overdue messages, once there are messages. Waits.
---@param catch_up fun() reads the batches that other hosts have committed
function M:start_watching(catch_up)
  if self.is_watching or not next(self.messages) then return end
  self.is_watching = true
  spawn.hidden(function() watch(self, catch_up) end)
end

return M
