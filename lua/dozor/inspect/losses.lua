--- losses.lua - decides from a node's events which of the cluster's nodes are lost, and which of those have
--- been replaced. A replacement has a new id, as a pod has, so it is recognised only by counting.

local M = {}

---@class dozor.inspect.Loss
---@field node string
---@field at number Unix ms
---@field up_at number when the node last came up, in Unix ms; 0 if that event has been dropped
---@field reason string that of the event `node_down`
---@field is_replaced boolean
---@field roots? string[] the paths of the root supervisors whose trees had a supervisor on the node
---@field moved? integer set by queries/node.lua, like the next two
---@field moved_ms? number
---@field more? boolean

--- Returns how much the cluster has grown after the event at `position`: by the nodes that were new to it,
--- less those that have left for good. Nodes that were lost meanwhile do not count as having left.
local function growth_after(position, lives)
  local growth = 0
  for _, life in pairs(lives) do
    if life.joined > position then growth = growth + 1 end
    if life.has_left and life.last > position then growth = growth - 1 end
  end
  return growth
end

--- Returns the nodes whose last event is a loss, newest first. A node that has left gracefully is not lost.
---@param events table[] the events `node_up` and `node_down`, oldest first
---@param is_forgotten fun(event: table): boolean true for a loss that an operator has dismissed
---@return dozor.inspect.Loss[]
function M.find(events, is_forgotten)
  local lives = {} -- by node id: the positions of its first join and of its last event
  for position, event in ipairs(events) do
    local life = lives[event.node_id] or { joined = event.type == "node_up" and position or 0 }
    lives[event.node_id] = life
    life.last = position
    if event.type == "node_up" then life.up_at = event.timestamp end
    life.has_left = event.type == "node_down" and event.reason == "goodbye"
  end

  local losses, replaced = {}, 0
  for position = #events, 1, -1 do
    local event = events[position]
    local life = lives[event.node_id]
    local is_loss = life.last == position and event.type == "node_down" and not life.has_left
    if is_loss and not is_forgotten(event) then
      local loss = { node = event.node_id, at = event.timestamp, reason = event.reason, roots = event.roots }
      loss.up_at = life.up_at or 0
      -- A new node replaces only one lost node, and the newest losses take precedence.
      loss.is_replaced = growth_after(position, lives) > replaced
      if loss.is_replaced then replaced = replaced + 1 end
      losses[#losses + 1] = loss
    end
  end
  return losses
end

return M
