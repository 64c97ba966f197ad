--- room.lua - keeps its uploads, and replies with their number. Its period is so long that only going to sleep saves it.

return {
  durable = { "uploads" },
  checkpoint_ms = 600000,
  init = function() return { uploads = {} } end,
  handle_call = function(request, room)
    if request.upload then table.insert(room.uploads, request.upload) end
    return #room.uploads
  end,
}
