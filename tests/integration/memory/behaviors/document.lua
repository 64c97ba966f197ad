--- document.lua - a durable child that takes 0.4 MB while it is awake.

return {
  durable = { "views" },

  init = function()
    local index = {}
    for i = 1, 4000 do index[i] = { i, i } end
    return { views = 0, index = index }
  end,

  handle_call = function(_, document)
    document.views = document.views + 1
    return document.views
  end,
}
