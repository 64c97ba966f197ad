--- dashboard_spec.lua - the data that the dashboard serves, and its access control. tests/browser tests the pages themselves.

local dozor = require "dozor"
local client = require "client"
local S = dozor.supervisor

local function start(options)
  options = options or { key = "k" }
  local server = dozor.spawn("http_server", { { port = 0, behavior = "dashboard", args = { options } } })
  return server, dozor.behaviors.get("http_server").port(server)
end

--- Sends a request. Returns the status, the headers as a string, and the body, which is decoded if it is JSON.
local function ask(port, request, headers)
  local c = client.connect(port)
  c:send(("%s HTTP/1.1\r\nHost: spec\r\n%sConnection: close\r\n\r\n"):format(request, headers or "Authorization: Bearer k\r\n"))
  local head, body = c:ended():match "^(.-)\r\n\r\n(.*)$"
  c:close()
  return tonumber(head:match "^HTTP/1%.1 (%d+)"), head, head:find "application/json" and dozor.json.decode(body) or body
end

describe("dashboard", function()
  it("reports the callback that a child is in, and what it is waiting for", function()
    local server, port = start()
    local silent = dozor.spawn(function() dozor.sleep "infinity" end, {}, { name = "silent" })
    local listener = dozor.uv.new_tcp()
    listener:bind("127.0.0.1", 0)
    listener:listen(1, function() end)
    local waits = {
      ["waiting for a call to silent"] = function() dozor.call(silent, 1, 60000) end,
      ["waiting for call_all to silent"] = function() dozor.call_all({ silent }, 1, 60000) end,
      ["waiting for a message"] = dozor.receive,
      ["waiting for an HTTP request"] = function()
        dozor.http.request { url = "http://127.0.0.1:" .. listener:getsockname().port }
      end,
    }
    local behavior = { init = function() return {} end, handle_cast = function(text) waits[text]() end }
    for text in pairs(waits) do
      local sup = S.start { name = "busy", children = { { id = "c", behavior = behavior, shutdown_timeout_ms = 0 } } }
      dozor.cast(S.child(sup, "c").pid, text)
      local activity = wait_until(function()
        local found = select(3, ask(port, "GET /query/why?of=busy/c")).found
        return found.activity and found.activity.text:find(text, 1, true) and found.activity
      end)
      equal(activity.callback, "handle_cast")
      S.stop(sup)
    end
    listener:close()
    dozor.kill(silent)
    dozor.stop(server)
  end)

  it("reports what is running, and why a child was restarted", function()
    local server, port = start()
    local sup = S.start { name = "shown", children = { { id = "a/b", behavior = "counter" }, { id = "c", behavior = "counter" } } }
    local status, _, now = ask(port, "GET /query/now")
    equal({ status, now.state, now.nodes[1].status }, { 200, "fine", "up" })
    local shown
    for _, tree in ipairs(now.supervisors) do shown = tree.path == "shown" and tree or shown end
    equal({ shown.count, shown.children[1].id, shown.children[1].status }, { 2, "a/b", "running" })
    local _, _, page = ask(port, ("GET /query/children?of=%s&from=2"):format((tostring(shown.pid):gsub("[<>/]", { ["<"] = "%3C", [">"] = "%3E", ["/"] = "%2F" }))))
    equal({ page.from, #page.children, page.children[1].id }, { 2, 1, "c" })
    dozor.kill(S.child(sup, "c").pid)
    wait_until(function()
      local _, _, why = ask(port, "GET /query/why?of=shown/c")
      return why.found.past[1] and why.found.past[1].reason == "killed" and why.info.behavior == "counter"
    end)
    local before = S.child(sup, "a/b").pid
    equal(select(3, ask(port, "POST /do/restart?to=shown/a%252Fb")).ok, true)
    truthy(S.child(sup, "a/b").pid ~= before)
    equal({ (ask(port, "POST /do/drain?to=local")), (ask(port, "GET /query/else")), (ask(port, "GET /../boot.lua")) }, { 404, 404, 404 })
    equal(select(3, ask(port, "POST /do/stop?to=shown/a%252Fb")).ok, true)
    local paths = {}
    for _, item in ipairs(select(3, ask(port, "GET /query/now")).findings) do paths[item.path or ""] = item.text end
    equal(paths["shown/a%2Fb"], "stopped manually")
    S.stop(sup)
    equal((ask(port, "GET /query/children?of=shown")), 404)
    dozor.stop(server)
  end)

  it("reads a child's history again only after a new event", function()
    local sup = S.start { name = "watched", children = { { id = "c", behavior = "counter" } } }
    local function past() return require("dozor.operate.queries").past { supervisor = "watched", child = "c", limit = 9 } end
    wait_until(function() return rawequal(past(), past()) end)
    dozor.kill(S.child(sup, "c").pid)
    wait_until(function() return #past() == 1 end)
    S.stop(sup)
  end)

  it("remembers the fullest mailbox across connections while it is served", function()
    local deaf = dozor.spawn(function() dozor.sleep "infinity" end)
    for i = 1, 70 do dozor.send(deaf, i) end
    local server, port = start { key = "k", server = deaf }
    wait_until(function()
      local slots = select(3, ask(port, "GET /query/pulse")).slots
      return slots[1] and slots[#slots].mailbox == 70 and slots[#slots].response_ms >= 0
    end)
    dozor.kill(deaf)
    wait_until(function() return not dozor.whereis "dozor.pulse" end)
    dozor.stop(server)
  end)

  it("keeps the worst value of each 15-minute interval for a day", function()
    local ring = {}
    for minute = 0, 25 * 60 - 1 do require("dozor.operate.pulse").note(ring, minute * 60000, minute, 15 - minute % 15) end
    equal({ #ring, ring[1] }, { 96, { at = 3600000, mailbox = 74, response_ms = 15 } })
  end)

  it("needs the key for all data and actions, also from its own user, and sets no cookie", function()
    local server, port = start { key = "a+b/=" }
    for _, request in ipairs { "GET /", "GET /query/now", "GET /query/now?key=a", "GET /query/now?key=", "POST /do/kill?to=x", "GET /live", "GET /query/x.js" } do
      equal({ request, (ask(port, request, "")), (ask(port, request, "Authorization: Bearer a\r\n")) }, { request, 403, 403 })
    end
    equal({ (ask(port, "GET /metrics", "")), (ask(port, "GET /app.js", "")) }, { 200, 200 })
    for _, key in ipairs { "a+b/=", "a%2Bb%2F%3D" } do
      local status, head = ask(port, "GET /?key=" .. key, "")
      equal({ status, head:lower():find "cookie" or false }, { 200, false })
      equal((ask(port, "GET /query/now", "Authorization: Bearer " .. key .. "\r\n")), 200)
    end
    dozor.stop(server)
  end)

  it("refuses every request if no key is set", function()
    local server, port = start {}
    equal({ (ask(port, "GET /query/now", "")), (ask(port, "GET /query/now?key=", "")) }, { 403, 403 })
    dozor.stop(server)
  end)
end)
