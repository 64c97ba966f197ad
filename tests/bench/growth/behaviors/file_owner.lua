-- A process with 10 KB of state, and a file that it closes when it stops.
return {
  init = function()
    local state = { file = assert(io.open "/dev/null") }
    for i = 1, 100 do state[i] = { i, i } end
    return state
  end,
  terminate = function(_, state) state.file:close() end,
}
