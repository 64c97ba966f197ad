--- event_bus.lua - publish and subscribe between processes, on one node or across the cluster.
---
---     call { op = "subscribe", topic = t, pid = p }     -> true; p gets { type = "bus", topic =, data = }
---     call { op = "unsubscribe", topic = t, pid = p }   -> true if p was subscribed; omit `topic` for all
---     cast { op = "publish", topic = t, data = v }      (as a call: -> the number of recipients)
---     call "topics"                                     -> { [topic] = number of subscribers }
---
--- The same operations are available as functions, where `bus` is dozor.behaviors.get "event_bus" and the
--- subscriber is the calling process:
---
---     bus.subscribe(pid, topic)  bus.unsubscribe(pid, topic)  bus.publish(pid, topic, data)  bus.topics(pid)
---
--- A topic is a string of dot-separated words. A subscription to "orders.*" matches every topic that begins
--- with "orders.", and "*" matches all topics. A process gets each message once, even if the message matches
--- several of the process's subscriptions. When a subscriber ends, its subscriptions are removed.
--- An invalid call raises `bad_argument`, and an invalid cast is logged and dropped.

local dozor = require "dozor"
local check = dozor.check

local M = { version = 1 }

local function matches(pattern, topic)
  if pattern == topic or pattern == "*" then return true end
  return pattern:sub(-2) == ".*" and topic:sub(1, #pattern - 1) == pattern:sub(1, -2)
end

local function check_topic(topic)
  if type(topic) ~= "string" then check.fail("topic", "a string", topic) end
end

local ops = {}

function ops.subscribe(state, msg)
  check_topic(msg.topic)
  check.text("pid", msg.pid)
  local subscriber = state.subscribers[msg.pid]
  if not subscriber then
    subscriber = { topics = {}, watch = dozor.monitor(msg.pid) }
    state.subscribers[msg.pid] = subscriber
    state.order[#state.order + 1] = msg.pid
  end
  subscriber.topics[msg.topic] = true
  return true
end

local function forget(state, pid)
  local subscriber = state.subscribers[pid]
  if not subscriber then return false end
  dozor.demonitor(subscriber.watch)
  state.subscribers[pid] = nil
  for i, other in ipairs(state.order) do
    if other == pid then
      table.remove(state.order, i)
      break
    end
  end
  return true
end

function ops.unsubscribe(state, msg)
  local subscriber = state.subscribers[msg.pid]
  if not subscriber then return false end
  if msg.topic == nil then return forget(state, msg.pid) end
  check_topic(msg.topic)
  local had = subscriber.topics[msg.topic] == true
  subscriber.topics[msg.topic] = nil
  if next(subscriber.topics) == nil then forget(state, msg.pid) end
  return had
end

function ops.publish(state, msg)
  check_topic(msg.topic)
  local count = 0
  local message = { type = "bus", topic = msg.topic, data = msg.data }
  for _, pid in ipairs(state.order) do
    for pattern in pairs(state.subscribers[pid].topics) do
      if matches(pattern, msg.topic) then
        dozor.send(pid, message)
        count = count + 1
        break
      end
    end
  end
  return count
end

--- Sends the reply explicitly, so that an oversized reply fails only the call.
local function list_topics(state, from)
  local topics = {}
  for _, subscriber in pairs(state.subscribers) do
    for topic in pairs(subscriber.topics) do
      topics[topic] = (topics[topic] or 0) + 1
    end
  end
  dozor.reply(from, topics)
  return dozor.NOREPLY
end

local function apply(op, ...)
  local ok, result = pcall(op, ...)
  if not ok then return dozor.reject(result) end
  return result
end

function M.init() return { subscribers = {}, order = {} } end

function M.handle_call(msg, state, from)
  if msg == "topics" then return apply(list_topics, state, from) end
  local op = type(msg) == "table" and ops[msg.op]
  if op then return apply(op, state, msg) end
end

function M.handle_cast(msg, state)
  local op = type(msg) == "table" and ops[msg.op]
  if op then apply(op, state, msg) end
end

function M.handle_info(msg, state)
  if type(msg) ~= "table" or msg.type ~= "down" then return end
  local subscriber = state.subscribers[msg.pid]
  if subscriber and subscriber.watch == msg.ref then forget(state, msg.pid) end
end

-- ------------------------------------------------------------------------------------------------ clients --

---@param bus dozor.Dest
---@param topic string
---@param pid? dozor.Pid default: the calling process
function M.subscribe(bus, topic, pid)
  return dozor.call(bus, { op = "subscribe", topic = topic, pid = pid or dozor.self() })
end

---@param bus dozor.Dest
---@param topic? string default: all topics
---@param pid? dozor.Pid default: the calling process
---@return boolean was_subscribed
function M.unsubscribe(bus, topic, pid)
  return dozor.call(bus, { op = "unsubscribe", topic = topic, pid = pid or dozor.self() })
end

---Publishes `data` to a topic, without waiting for the subscribers.
---@param bus dozor.Dest
---@param topic string
---@param data any
function M.publish(bus, topic, data)
  check_topic(topic)
  dozor.cast(bus, { op = "publish", topic = topic, data = data })
end

---@param bus dozor.Dest
---@return table<string, integer> subscribers the number of subscribers to each topic
function M.topics(bus) return dozor.call(bus, "topics") end

return M
