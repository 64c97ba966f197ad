return require("dozor").workflow {
  run = function(flow, order)
    local cents = flow.step("price", function() return order.n end, { timeout_ms = 60000 })
    return flow.ref("accounts", "payee" .. order.n):add(cents)
  end,
}
