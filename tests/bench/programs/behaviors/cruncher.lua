-- cruncher: runs a long computation, and then reports how long that took.
local dozor = require "dozor"
local crunch = require "crunch"
return {
  init = function() end,
  handle_cast = function(job)
    if job.place == "inline" then
      dozor.send(job.to, (crunch.run(job.seconds)))
    else
      dozor.send(job.to, (dozor.compute("crunch", "run", { job.seconds }, { timeout_ms = 60000 })))
    end
  end,
}
