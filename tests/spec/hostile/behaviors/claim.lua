--- claim.lua - a workflow that waits for a signal that never comes.

return require("dozor").workflow { run = function(flow) flow.wait "approval" end }
