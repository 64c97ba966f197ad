--- page_test.lua - run: dozor test

local dozor = require "dozor"
local test = require "dozor.test"

test("a page greets and counts its visitors", function()
  local page = dozor.spawn("page", { "news" })
  test.equal(dozor.call(page, { visitor = "Ann" }), "Hello ANN, you are visitor 1 of news.\n")
  dozor.call(page, { visitor = "Ben" })
  test.equal(dozor.call(page, "count"), 2)
end)

test("a page that crashes starts again, and has counted on", function()
  dozor.supervisor.start "pages"
  dozor.call("news", { visitor = "Ann" })
  test.raises("call_failed", dozor.call, "news", "nonsense")
  test.eventually(function() return dozor.global.whereis "news" end)
  test.equal(dozor.call("news", { visitor = "Ben" }), "Hello BEN, you are visitor 2 of news.\n")
end)
