--- site.lua - all that @NAME@ consists of: the pages, and the server that shows them.

return {
  name = "site",
  children = {
    { id = "pages", supervisor = "pages" },
    -- host = "0.0.0.0" lets other machines in
    { id = "web", behavior = "http_server", args = { { port = 8080, behavior = "web" } } },
  },
}
