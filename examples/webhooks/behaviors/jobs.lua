--- jobs.lua - the supervisor of the jobs. Each runs on one node of the cluster.

return { name = "jobs", children = { { id = "retention", behavior = "retention" } } }
