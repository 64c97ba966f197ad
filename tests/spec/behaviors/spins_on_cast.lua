--- Never finishes a cast. If it gets the options of a pool, it is that pool.
local dozor = require "dozor"
local pool = require "dozor.pool"

return {
  init = function(options) return options and pool.init(options) or {} end,
  handle_cast = function(observer)
    dozor.send(observer, "spinning")
    while true do os.time() end -- ThreadSanitizer delivers the watchdog's signal only in a call to libc
  end,
}
