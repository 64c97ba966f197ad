--- The workflow of compiled_spec.lua.

return require("dozor").workflow {
  run = function(flow, order)
    local sum = 0
    for i = 1, order.count do
      sum = sum + flow.step("line " .. i, function() return order.cents * i + order.fee end)
    end
    return sum
  end,
}
