--- customers.lua - the supervisor of the customers. Each starts with its first message, and sleeps when idle.

return { name = "customers", child_template = { behavior = "customer" }, idle_timeout = 60000 }
