-- cruncher: runs a long computation, and then reports how long that took.
local dozor = require "dozor"
local crunch = require "crunch"
return {
  init = function() end,
  handle_cast = function(job) dozor.send(job.to, (crunch.run(job.seconds))) end,
}
