--- meters.lua - the supervisor spec of all meters. dozor.supervisor.start_shared("meters", { 10000 }) runs c-1 to
--- c-10000, spread over the boxes that make the same call.

return function(count)
  local children = {}
  for i = 1, count do
    local id = "c-" .. i
    children[i] = { id = id, behavior = "meter", args = { id } }
  end
  return { name = "meters", children = children, rebalance = true }
end
