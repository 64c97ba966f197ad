--- growth.lua - decides whether a measure has levelled off.
---
--- The first third of a run is the warm-up. The level of the last third may exceed that of the middle third by 5%,
--- plus the measure's `slack`. A level is the highest median of four consecutive windows, so that neither a short
--- spike nor the drop after a flush of the JIT's traces decides the result.

local M = {}

local MAY_GROW = 1.05
local WINDOWS = 4

--- A measure without `slack` is only plotted, to explain the others.
M.MEASURES = {
  { key = "rss_mib", title = "RSS of the node, MiB", slack = 0 },
  { key = "agents_rss_mib", title = "RSS of its agents, MiB", slack = 0 },
  { key = "mcode_mib", title = "Machine code of the node, MiB" },
  { key = "agents_mcode_mib", title = "Machine code of its agents, MiB" },
  { key = "heap_mib", title = "Lua heap of the pool's workers, with garbage, MiB" },
  { key = "traces", title = "JIT traces of the pool's workers" },
  { key = "descriptors", title = "File descriptors of the node and its agents", slack = 4 },
  { key = "processes", title = "Processes", slack = 20 },
}

local function level(samples, key, third)
  local function end_of(window) return math.floor(#samples * window / (3 * WINDOWS)) end
  local highest = 0
  for window = (third - 1) * WINDOWS + 1, third * WINDOWS do
    local values = {}
    for i = end_of(window - 1) + 1, end_of(window) do
      values[#values + 1] = samples[i][key]
    end
    table.sort(values)
    highest = math.max(highest, (assert(values[math.ceil(#values / 2)], "there are too few samples")))
  end
  return highest
end

--- Returns true if the measure has levelled off, and then the levels of the middle and the last third.
function M.check(samples, measure)
  local middle, last = level(samples, measure.key, 2), level(samples, measure.key, 3)
  return last <= middle * MAY_GROW + measure.slack, middle, last
end

return M
