--- alerts.lua - the spec of the alerts. A pager cannot report the loss of its own node, so each core node has one.

local function pager(node) return { id = node, behavior = "pager", node_selector = { node = node } } end

return { name = "alerts", children = { pager "core1", pager "core2" } }
