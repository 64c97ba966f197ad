-- cluster.lua - three nodes in two regions. The behaviour and the selector come from accounts.c.

return {
  plugins = { "accounts.so" },
  nodes = {
    { id = "a@127.0.0.1:7001", attributes = { region = "us" } },
    { id = "b@127.0.0.1:7002", attributes = { region = "eu" } },
    { id = "c@127.0.0.1:7003", attributes = { region = "eu" } },
  },
  shared_supervisors = {
    {
      name = "accounts",
      node_selector = "by_region",
      children = {
        { id = "us-savings", behavior = "account" },
        { id = "eu-savings", behavior = "account" },
      },
    },
  },
}
