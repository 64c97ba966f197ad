--- clients.lua - HTTP clients that read and pay through every node, and record each request. Each account has its own client on
--- each node, so a stalled account does not reduce the load on the other accounts.

local dozor = require "dozor"
local machine = require "machine"

local M = {}
M.__index = M

local ACCOUNTS = 24
local REQUESTS_PER_SECOND = 200
local TIMEOUT_MS = 20000 -- longer than a call's timeout, so that the client sees the service's own error
local READY_EVERY_MS = 100

local origin_ms
do
  local seconds, microseconds = dozor.uv.gettimeofday()
  origin_ms = seconds * 1000 + microseconds / 1000 - dozor.uv.hrtime() / 1e6
end

--- Returns monotonic milliseconds, offset to approximate Unix time so that they can be matched with the logs.
function M.now() return origin_ms + dozor.uv.hrtime() / 1e6 end

--- Calls `fn(item)` for all items at once, and waits for them.
function M.each(list, fn)
  local left, failure = #list, nil
  for _, item in ipairs(list) do
    dozor.spawn(function()
      local ok, err = pcall(fn, item)
      left, failure = left - 1, failure or not ok and err
    end)
  end
  while left > 0 do
    dozor.sleep(5)
  end
  if failure then error(failure, 0) end
end

function M.is_ready(node)
  local ok, response =
    pcall(dozor.http.request, { url = ("http://%s:9464/readyz"):format(node.ip), timeout_ms = 1000 })
  return ok and response.status == 200
end

function M.new(nodes)
  local self =
    setmetatable({ nodes = nodes, accounts = {}, history = {}, unpaid = {}, ids = 0, running = 0 }, M)
  for i = 1, ACCOUNTS do
    self.accounts[i] = "account-" .. i
  end
  return self
end

--- Sends a payment with this id, or a read, and records it. Every other connection is kept alive.
---@return Request
function M:send(node, account, id)
  local request = { account = account, id = id, via = node.name, began = M.now() }
  local ok, response = pcall(dozor.http.request, {
    url = ("http://%s:8080/accounts/%s%s"):format(node.ip, account, id and "/payments" or ""),
    json = id and { id = id, amount = 1 },
    headers = { connection = math.random(2) == 1 and "close" or nil },
    timeout_ms = TIMEOUT_MS,
  })
  request.ended = M.now()
  if ok and response.status == 200 then
    local reply = response.json
    request.balance, request.pid, request.node =
      reply.balance, reply.pid, reply.node and reply.node:match "^%w+"
  else
    request.failure = ok and ("%d %s"):format(response.status, response.body) or response.message
  end
  self.history[#self.history + 1] = request
  return request
end

--- Makes a payment. If the payment fails, the next idle client retries it.
function M:pay(node, account, id)
  if not id then self.ids = self.ids + 1 end
  local request = self:send(node, account, id or tostring(self.ids))
  if request.failure then table.insert(self.unpaid, request) end
  return request
end

local function step(self, node, account)
  local unpaid, choice = node.is_ready and table.remove(self.unpaid), math.random()
  if unpaid then return self:pay(node, unpaid.account, unpaid.id) end
  if choice < 0.5 then return self:send(node, account) end
  if choice < 0.95 then return self:pay(node, account) end
  local earlier = self.history[math.random(#self.history)] -- as if its reply had been lost
  self:send(node, earlier.account, earlier.id)
end

local function repeat_until_stopped(self, pause_ms, fn)
  self.running = self.running + 1
  dozor.spawn(function()
    while not self.is_stopped do
      fn()
      dozor.sleep(math.random(pause_ms / 2, pause_ms * 3 / 2))
    end
    self.running = self.running - 1
  end)
end

--- Starts the load. With `follows_readyz`, a node gets requests only while it is ready. Otherwise it gets requests in any state,
--- which would expose stale reads.
function M:start(follows_readyz)
  self.is_stopped = false
  local pause_ms = 1000 * ACCOUNTS * #self.nodes / REQUESTS_PER_SECOND
  for _, node in ipairs(self.nodes) do
    repeat_until_stopped(self, READY_EVERY_MS, function() node.is_ready = M.is_ready(node) end)
    for _, account in ipairs(self.accounts) do
      repeat_until_stopped(self, pause_ms, function()
        if node.is_ready or not follows_readyz then step(self, node, account) end
      end)
    end
  end
end

--- Pays into every account through each of the nodes, and returns the time of the last reply.
function M:probe(nodes)
  local last = 0
  M.each(nodes, function(node)
    M.each(self.accounts, function(account) last = math.max(last, self:pay(node, account).ended) end)
  end)
  return last
end

--- Reads every account. Returns the number of accounts on each node.
function M:read_all(node)
  local counts = {}
  M.each(self.accounts, function(account)
    local holder = self:send(node, account).node
    if holder then counts[holder] = (counts[holder] or 0) + 1 end
  end)
  return counts
end

function M:stop()
  self.is_stopped = true
  machine.wait_until("the clients have stopped", function() return self.running == 0 end)
end

--- Repeats the payments that have failed, and reads the final balances.
function M:settle(node)
  local unpaid = self.unpaid
  self.unpaid = {}
  for _, request in ipairs(unpaid) do
    self:pay(node, request.account, request.id)
  end
  self:read_all(node)
end

return M
