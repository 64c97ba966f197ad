--- compute_spawning.lua - a module that compute_spec.lua must fail to load in a job, because its top level spawns a process.

require("dozor").spawn(function() end)
