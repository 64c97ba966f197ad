--- pages.lua - the supervisor of the pages: which there are, and what happens when one crashes.

return {
  name = "pages",
  strategy = "one_for_one", -- the others go on
  node_selector = "round_robin", -- spread over the nodes there are
  children = {
    { id = "news", behavior = "page", args = { "news" }, global = "news" }, -- a name that every node knows
    { id = "about", behavior = "page", args = { "about" }, global = "about" },
  },
}
