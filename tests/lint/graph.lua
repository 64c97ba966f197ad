--- graph.lua - finds cycles among the includes of C and the requires of Lua.

local M = {}

function M.sorted_keys(t)
  local keys = {}
  for key in pairs(t) do keys[#keys + 1] = key end
  table.sort(keys)
  return keys
end

--- Returns the shortest path from a module back to itself, as a list of modules, or nil.
local function shortest_cycle(edges, start)
  local came_from, queue = {}, { start }
  for _, name in ipairs(queue) do
    for _, other in ipairs(M.sorted_keys(edges[name] or {})) do
      if other == start then
        local cycle = { start }
        while name ~= start do
          table.insert(cycle, 2, name)
          name = came_from[name]
        end
        return cycle
      elseif not came_from[other] then
        came_from[other] = name
        queue[#queue + 1] = other
      end
    end
  end
end

--- Returns each cycle once, as "a -> b -> a (FILE:LINE, FILE:LINE)".
---@param edges table<string, table<string, string>> edges[module][other] is the "FILE:LINE" of that edge
---@return string[]
function M.cycles(edges)
  local seen, found = {}, {}
  for _, start in ipairs(M.sorted_keys(edges)) do
    local cycle = shortest_cycle(edges, start)
    local members = {}
    for _, name in ipairs(cycle or {}) do members[name] = true end
    local key = table.concat(M.sorted_keys(members), " ")
    if cycle and not seen[key] then
      seen[key] = true
      local lines = {}
      cycle[#cycle + 1] = start
      for i = 2, #cycle do lines[i - 1] = edges[cycle[i - 1]][cycle[i]] end
      found[#found + 1] = ("%s (%s)"):format(table.concat(cycle, " -> "), table.concat(lines, ", "))
    end
  end
  return found
end

return M
