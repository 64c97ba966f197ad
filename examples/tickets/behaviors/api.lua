--- api.lua - the HTTP API. Each connection is a process with this behaviour, on any node.

local dozor = require "dozor"
local token = require "token"
local http = dozor.http

local IS_OPEN = { ["GET /*"] = true, ["GET /events"] = true, ["GET /seats"] = true, ["POST /guests"] = true }

local TEXT = { type = "string", minLength = 1, maxLength = 100 }
local function up_to(maximum) return { type = "integer", minimum = 1, maximum = maximum } end
local ORDER =
  dozor.object { event = { type = "string", format = "entity-id" }, seats = up_to(8), email = TEXT }
local EVENT = dozor.object { title = TEXT, seats = up_to(1e6), price = up_to(1e7) }

local function invalid(field, message) error { code = "invalid_input", field = field, message = message } end

local function authenticate(request)
  if IS_OPEN[request.route] then return end
  request.user = token.verify(request.headers.authorization) or error { code = "unauthenticated" }
  if request.route:find " /admin/" and request.user ~= "admin" then error { code = "unauthorized" } end
  local name = request.params.name or ""
  if #name > 64 or name:find "[^%w_-]" then invalid("name", "name must be 1 to 64 of A-Z a-z 0-9 _ -") end
end

--- The client names its order, so that it can repeat any request. The prefix keeps customers apart.
local function order_id(request) return request.user .. "." .. request.params.name end

--- Removes the field that belongs to dozor.
local function view(state)
  state.workflow = nil
  return state
end

--- Waits until the order stands still, and returns it. Without `retry`, the reply would be saved with a
--- request id, and the customer's email address in it would outlive an erasure by ten minutes.
local function outcome(request)
  local order = dozor.ref("orders", order_id(request), { retry = true }):await()
  if order.workflow.status == "failed" then error(order.workflow.error) end
  return view(order)
end

--- Returns one page of a query, with each state and id converted by `show`, or else by `view`.
---@param options dozor.QueryOptions
local function page(request, supervisor, options, show)
  options.after = request.query.after
  local rows, cursor = dozor.query(supervisor, options)
  for i, row in ipairs(rows) do
    rows[i] = (show or view)(row.state, row.id)
  end
  return { items = rows, next = cursor }
end

-- Visitors and customers

---@param event events
local function with_id(event, id)
  event.id = id
  return event
end

local function watch_seats()
  dozor.groups.join "seats"
  return http.event_stream()
end

local function place_order(request)
  local body = request.json
  if not body.email:find "^[^@%s%c]+@[^@%s%c]+$" then invalid("email", "email must be an email address") end
  dozor.ref("events", body.event):get() -- an unknown event leaves no order behind
  dozor.ref("orders", order_id(request)):start {
    name = request.params.name,
    customer = request.user,
    event = body.event,
    seats = body.seats,
    email = body.email,
    created_at = os.time(),
  }
  return outcome(request)
end

local function pay(request)
  -- With a request id, a repeat succeeds, even after the order's end.
  dozor.ref("orders", order_id(request), { id = "payment" }):payment { card = request.json.card }
  return outcome(request)
end

local function get_order(request) return view(dozor.ref("orders", order_id(request)):get()) end

local function list_orders(request)
  local where = { { "customer", "=", request.user } }
  return page(request, "orders", { where = where, order_by = "created_at", descending = true, limit = 20 })
end

local function erase(request)
  return http.response { status = 202, body = dozor.ref("customers", request.user):erase() }
end

-- The administrator

local function create_event(request) return dozor.ref("events", request.params.name):create(request.json) end

local function list_unpaid(request)
  local where = { { "status", "in", { "held", "charging" } }, { "created_at", "<", os.time() - 60 } }
  return page(request, "orders", { where = where, order_by = "created_at" })
end

---@param event events
local function revenue(event, id) return { id = id, sold = event.sold, cents = event.sold * event.price } end

return {
  init = function(connection) return connection end,
  handle_info = function(event, connection) dozor.cast(connection.pid, http.event { data = event }) end,
  handle_call = http.routes {
    before = authenticate,
    errors = { erased = 410 },
    ["GET /*"] = http.files "public",
    ["POST /guests"] = function() return { token = token.issue() } end,
    ["GET /events"] = function(request) return page(request, "events", {}, with_id) end,
    ["GET /seats"] = watch_seats,
    ["PUT /me/orders/:name"] = { body = ORDER, handler = place_order },
    ["PUT /me/orders/:name/payment"] = { body = dozor.object { card = TEXT }, handler = pay },
    ["GET /me/orders/:name"] = get_order,
    ["GET /me/orders"] = list_orders,
    ["DELETE /me"] = erase,
    ["PUT /admin/events/:name"] = { body = EVENT, handler = create_event },
    ["GET /admin/unpaid"] = list_unpaid,
    ["GET /admin/revenue"] = function(request) return page(request, "events", {}, revenue) end,
  },
}
