-- The supervisor of the counter x. CHILD is the column `child` of ../../stores.txt.
local kind = os.getenv "CHILD"
local x = { id = "x", behavior = "total" }
local children = { x }

local function y_on(node) return { id = "y", behavior = "total", node_selector = { node = node } } end

if kind == "selector" or kind == "shared" or kind == "scripted" then
  x.node_selector = "last"
elseif kind == "where" then
  x.node_selector = { where = { name = "c" } }
elseif kind == "subtree" then
  children = { { id = "sub", node_selector = "last", supervisor = { children = { x } } } }
elseif kind == "pinned" then
  x.node_selector = { node = "c" }
  children = { x, y_on "a" }
elseif kind == "unplaced" then
  children = { x, y_on "b" }
end

return { name = "totals", children = children }
