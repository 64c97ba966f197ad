--- alerts_spec.lua - packaging/dozor-alerts.yml fits this version of dozor: a node exports what the rules use, and their runbooks
--- exist. integration/alert_rules.sh tests what the rules do.

local dozor = require "dozor"
local peers = require "peers"

local function read(path)
  local file = assert(io.open(ROOT .. path))
  local text = file:read "*a"
  file:close()
  return text
end

local rules = read("packaging/dozor-alerts.yml"):gsub("\n *#[^\n]*", "")

--- Makes everything happen once that has a metric, and returns the text of /metrics.
local function busy_page()
  local Meter = {}
  function Meter.fail() error "boom" end
  function Meter.read() return 0 end
  dozor.behaviors.register("spec_meter", dozor.entity(Meter))
  dozor.behaviors.register("spec_flow", dozor.workflow { run = function(flow) flow.fail { code = "refused" } end })
  dozor.behaviors.register("spec_site", server { handle_call = dozor.http.routes { ["GET /"] = function() return "ok" end } })
  local meters = dozor.supervisor.start_shared { name = "meters", child_template = { behavior = "spec_meter" } }
  local flows = dozor.supervisor.start_shared { name = "flows", child_template = { behavior = "spec_flow" } }
  local site = dozor.spawn("http_server", { { port = 0, behavior = "spec_site" } })
  local closed = peers.closed_port()
  local db = dozor.spawn("postgres", { { url = "postgresql://127.0.0.1:" .. closed } })

  dozor.ref("meters", "a"):read()
  raises("call_failed", function() dozor.ref("meters", "a"):fail() end)
  dozor.ref("flows", "a"):start()
  dozor.ref("flows", "a"):await()
  dozor.http.request { url = "http://127.0.0.1:" .. dozor.behaviors.get("http_server").port(site) }
  raises("connect_failed", dozor.http.request, { url = "http://127.0.0.1:" .. closed })
  raises("connect_failed", dozor.behaviors.get("postgres").query, db, "SELECT 1")
  local page = require("dozor.telemetry.metrics").text "n"

  dozor.stop(db)
  dozor.stop(site)
  dozor.supervisor.stop(flows)
  dozor.supervisor.stop(meters)
  return page
end

describe("the alert rules", function()
  it_in_real_time("use only metrics and labels that a node exports", function()
    local labels_of = {}
    for name, labels in busy_page():gmatch "\n([%w_]+)({[^\n]*)" do
      labels_of[name] = labels
    end
    local count = 0
    for rule in (rules .. "\n      - "):gsub("\n      %- ", "\0"):gmatch "%Z+" do
      local used = ""
      for name in rule:gmatch "[%w_:]+" do
        if name:find "^dozor_[%w_]+$" or name:find "^process_" then
          used = used .. truthy(labels_of[name], "the metric " .. name)
          count = count + 1
        end
      end
      local from_prometheus = { job = true, instance = true }
      for list in rule:gmatch "by %((.-)%)" do
        for label in list:gmatch "[%w_]+" do
          truthy(from_prometheus[label] or used:find("[{,]" .. label .. "="), ("the label %s of %s"):format(label, rule))
        end
      end
    end
    truthy(count > 20, "the rules have been read")
  end)

  it("each link to a section of the runbooks", function()
    local anchors, links = {}, 0
    for title in read("docs/look-up/runbooks.md"):gmatch "\n## ([^\n]+)" do
      anchors[title:lower():gsub("[^%w -]", ""):gsub(" ", "-")] = true
    end
    for anchor in rules:gmatch "runbook_url: %S*/runbooks.md#([^\n]+)" do
      truthy(anchors[anchor] or anchor == "{{ $labels.code }}", "the section " .. anchor)
      links = links + 1
    end
    equal(links, select(2, rules:gsub("%- alert: ", "")))
  end)

  it("link each problem to a section that states its severity and its effect on readiness", function()
    local expected, found = {}, {}
    for _, check in ipairs(require("dozor.health.checks").ALL) do
      expected[check.code] = (check.begins_as_info and "info or " or "") .. check.severity .. (check.is_unready and ", unready" or "")
    end
    for code, label in read("docs/look-up/runbooks.md"):gmatch "\n### ([%l_]+)\n\n%*%*([^.]+)" do
      found[code] = label:lower()
    end
    equal(found, expected)
  end)
end)
