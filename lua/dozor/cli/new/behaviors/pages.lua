--- pages.lua - the supervisor of the pages. A page starts at its first visit.

return {
  name = "pages",
  child_template = { behavior = "page" },
  idle_timeout = 600000, -- after ten minutes without a visit, a page sleeps and uses no memory
  rebalance = true, -- a node that joins or returns gets its share
}
