--- trip.lua - a saga: books a flight, a hotel and a car, and undoes the bookings if it fails or is cancelled.

local api = require "api"
local dozor = require "dozor"

local function book_all(flow, trip)
  for _, part in ipairs { "flight", "hotel", "car" } do
    table.insert(trip.attempted, part)
    local function book(key) api.post("/book/" .. part, key, { trip = flow.id }) end
    flow.step("book " .. part, book, { max_attempts = 5 })
  end
end

return dozor.workflow {
  state = { attempted = {} },
  run = function(flow, trip)
    local ok, err = flow.try(book_all, flow, trip)
    if ok then return end
    for i = #trip.attempted, 1, -1 do
      local part = trip.attempted[i]
      local function undo(key) api.post("/undo/" .. part, key, { trip = flow.id }) end
      flow.step("undo " .. part, undo, { cancellable = false })
    end
    error(err)   -- the workflow ends as failed or as cancelled
  end,
}
