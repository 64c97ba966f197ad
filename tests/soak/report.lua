--- report.lua - formats the nodes' samples as CSV and as an SVG plot.

local MEASURES = require("growth").MEASURES

local M = {}

local COLOURS = { "#0072b2", "#d55e00", "#999999" }
local WIDTH, HEIGHT, MARGIN = 400, 120, 60 -- of one panel

function M.csv(nodes)
  local header = { "node", "minute", "rounds" }
  for _, measure in ipairs(MEASURES) do
    header[#header + 1] = measure.key
  end
  local lines = { table.concat(header, ",") }
  for _, node in ipairs(nodes) do
    for _, sample in ipairs(node.samples) do
      local row = { node.name }
      for i = 2, #header do
        row[i] = math.floor(sample[header[i]] * 100 + 0.5) / 100
      end
      lines[#lines + 1] = table.concat(row, ",")
    end
  end
  return table.concat(lines, "\n") .. "\n"
end

--- The highest value, rounded up for an axis.
local function top_of(nodes, key)
  local top = 1
  for _, node in ipairs(nodes) do
    for _, sample in ipairs(node.samples) do
      top = math.max(top, sample[key])
    end
  end
  local step = 2 * 10 ^ math.floor(math.log10(top / 4))
  return math.ceil(top / step) * step
end

local function panel(add, nodes, measure, minutes)
  local top = top_of(nodes, measure.key)
  add('<text y="-10" font-weight="bold">%s</text>', measure.title)
  for part = 0, 1, 0.25 do
    add('<path d="M0 %gh%d" stroke="#ddd"/>', HEIGHT * part, WIDTH)
    add('<text x="-6" y="%g" text-anchor="end">%g</text>', HEIGHT * part + 4, top * (1 - part))
    add('<text x="%g" y="%d" text-anchor="middle">%g min</text>', WIDTH * part, HEIGHT + 18, minutes * part)
  end
  for i = #nodes, 1, -1 do
    local points = {}
    for j, sample in ipairs(nodes[i].samples) do
      points[j] = ("%.1f,%.1f"):format(WIDTH * sample.minute / minutes, HEIGHT * (1 - sample[measure.key] / top))
    end
    add('<polyline fill="none" stroke="%s" points="%s"/>', COLOURS[i], table.concat(points, " "))
  end
end

function M.svg(nodes, minutes)
  local lines = {}
  local function add(text, ...) lines[#lines + 1] = text:format(...) end
  local across, down = WIDTH + MARGIN, HEIGHT + MARGIN
  local size = ('width="%d" height="%d"'):format(2 * across + MARGIN, math.ceil(#MEASURES / 2) * down + MARGIN)
  add('<svg xmlns="http://www.w3.org/2000/svg" %s font-family="sans-serif" font-size="12">', size)
  add('<rect %s fill="white"/>', size)
  for i, node in ipairs(nodes) do
    local label = node.name .. (node.is_restarted and ", restarted" or ", never restarted")
    add('<text x="%d" y="22" fill="%s">node %s</text>', MARGIN + (i - 1) * 180, COLOURS[i], label)
  end
  for i, measure in ipairs(MEASURES) do
    add('<g transform="translate(%d %d)">', MARGIN + (i - 1) % 2 * across, MARGIN + math.floor((i - 1) / 2) * down)
    panel(add, nodes, measure, minutes)
    add "</g>"
  end
  add "</svg>\n"
  return table.concat(lines, "\n")
end

return M
