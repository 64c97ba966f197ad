--- tables.lua - small operations on lists and maps, which the commands use to merge the nodes' replies.

local M = {}

--- Appends the items to `list`, and returns `list`.
function M.append(list, items) return table.move(items, 1, #items, #list + 1, list) end

--- Returns a new list of the first `count` items.
function M.first(list, count) return table.move(list, 1, math.min(count, #list), 1, {}) end

--- Returns a new list of the last `count` items.
function M.last(list, count) return table.move(list, math.max(1, #list - count + 1), #list, 1, {}) end

--- Copies all fields of `source` to `target`, and returns `target`.
function M.assign(target, source)
  for key, value in pairs(source) do
    target[key] = value
  end
  return target
end

--- Adds each number in `counts` to the number with the same key in `totals`, and returns `totals`.
function M.add_counts(totals, counts)
  for key, count in pairs(counts) do
    totals[key] = (totals[key] or 0) + count
  end
  return totals
end

function M.sorted_keys(map)
  local keys = {}
  for key in pairs(map) do
    keys[#keys + 1] = key
  end
  table.sort(keys)
  return keys
end

--- Concatenates the lists in the nodes' replies: each reply's value or, with `field`, that field of it.
---@param replies { value: table }[]
---@param field? string
function M.concat_replies(replies, field)
  local list = {}
  for _, reply in ipairs(replies) do
    M.append(list, field and reply.value[field] or reply.value)
  end
  return list
end

return M
