--- Keeps a file open. Replies with the number of garbage collections that processes have waited for on its worker.
return {
  init = function() return { file = assert(io.open "/dev/null") } end,
  handle_call = function() return require("dozor.core").collections() end,
}
