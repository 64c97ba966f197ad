--- pages.lua - the supervisor of the pages. Each page is started on its first visit.

return {
  name = "pages",
  child_template = { behavior = "page" },
  idle_timeout_ms = 600000, -- after ten minutes without a visit, a page sleeps and uses no memory
  max_children = 10000, -- on each node; beyond that, the page that has been idle longest sleeps early
  rebalance = true, -- a node that joins or returns takes over some of the pages
}
