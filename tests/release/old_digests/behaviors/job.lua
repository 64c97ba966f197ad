return require("dozor").workflow {
  signals = { go = true },
  run = function(flow, input)
    flow.ref("desks", "front of " .. flow.id):note(input.pids)
    flow.map("tell", input.pids, function() return true end)
    flow.wait "go"
    return "done"
  end,
}
