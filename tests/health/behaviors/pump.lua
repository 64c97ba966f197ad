--- pump.lua - a child without durable state, so that its restarts count towards its supervisor's limit.

return {
  init = function() return assert(os.getenv "BROKEN" ~= "init", "out of order") end,
  handle_cast = function(fifo) io.open(fifo):close() end, -- blocks the worker until the FIFO has a writer
}
