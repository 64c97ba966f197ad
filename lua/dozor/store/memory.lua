--- memory.lua - the same records in the host's memory: they outlive processes, not the host.

local M = {}
M.__index = M

function M.open() return setmetatable({ owners = {}, values = {} }, M) end

function M:close() end

local operations = {}

function operations.save(self, key, owner, value)
  if self.owners[key] ~= owner then return false end
  self.values[key] = value
  return true
end

function operations.claim(self, key, owner)
  self.owners[key] = owner
  return self.values[key] or false
end

function operations.put(self, key, _, value)
  self.values[key] = value
  return true
end

function operations.add(self, key, _, value)
  if self.values[key] then return false end
  self.values[key] = value
  return true
end

function operations.owner(self, key) return self.owners[key] or false end

function operations.get(self, key) return self.values[key] or false end

function operations.drop(self, key, _, value)
  local known = self.owners[key] ~= nil or self.values[key] ~= nil
  if value and self.values[key] ~= value then return false end
  self.owners[key], self.values[key] = nil, nil
  return known
end

function operations.clear(self, after, before)
  local gone = {}
  for _, records in ipairs { self.owners, self.values } do
    for key in pairs(records) do
      if key > after and key < before then gone[key] = true end
    end
  end
  local n = 0
  for key in pairs(gone) do
    self.owners[key], self.values[key], n = nil, nil, n + 1
  end
  return n
end

function operations.list(self, after, before)
  local keys, list = {}, {}
  for key in pairs(self.values) do
    if key > after and key < before then keys[#keys + 1] = key end
  end
  table.sort(keys)
  for i = 1, math.min(#keys, 1000) do
    list[#list + 1], list[#list + 2] = keys[i], self.values[keys[i]]
  end
  return list
end

---@param batch any[]
---@return any[] results
function M:commit(batch)
  local results = {}
  for i = 1, #batch, 4 do
    results[#results + 1] = operations[batch[i]](self, batch[i + 1], batch[i + 2], batch[i + 3])
  end
  return results
end

return M
