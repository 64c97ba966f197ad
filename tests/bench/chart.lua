--- chart.lua - draws ratios as an SVG: one bar for each, to the left or right of 1x on a logarithmic axis.
local M = {}

local WIDTH, LEFT, RIGHT, TOP, STEP = 820, 370, 770, 58, 26
local AHEAD, BEHIND = "#2b7bb9", "#d9822b"

local function log2(x) return math.log(x) / math.log(2) end

---@param bars { name: string, rival: string, ratio: number, label: string }[] grouped by rival
---@return string svg
function M.draw(bars)
  local low, high, lines = -1, 1, 0
  for i, bar in ipairs(bars) do
    low, high = math.min(low, math.floor(log2(bar.ratio) - 0.5)), math.max(high, math.ceil(log2(bar.ratio)))
    lines = lines + ((i == 1 or bar.rival ~= bars[i - 1].rival) and 2 or 1)
  end
  local bottom, out = TOP + lines * STEP, {}
  local function x_of(power) return LEFT + (RIGHT - LEFT) * (power - low) / (high - low) end
  local function add(format, ...) out[#out + 1] = format:format(...) end
  local function text(x, y, anchor, content, more)
    add('<text x="%.1f" y="%d" text-anchor="%s"%s>%s</text>', x, y, anchor, more or "", content)
  end

  add('<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %d %d" font-family="sans-serif" '
    .. 'font-size="13" fill="#222">', WIDTH, bottom + 34, WIDTH, bottom + 34)
  add '<rect width="100%%" height="100%%" fill="#fff"/>'
  text(16, 28, "start", "dozor relative to its rivals", ' font-size="16" font-weight="bold"')
  text(x_of(0) - 8, TOP - 8, "end", "← worse", (' fill="%s"'):format(BEHIND))
  text(x_of(0) + 8, TOP - 8, "start", "better →", (' fill="%s"'):format(AHEAD))
  for power = low, high do
    add('<path d="M%.1f %dV%d" stroke="%s"/>', x_of(power), TOP, bottom, power == 0 and "#222" or "#e4e4e4")
    text(x_of(power), bottom + 18, "middle", power < 0 and "1/" .. 2 ^ -power or 2 ^ power .. "x", ' fill="#666"')
  end
  local y = TOP
  for i, bar in ipairs(bars) do
    if i == 1 or bar.rival ~= bars[i - 1].rival then
      text(16, y + 18, "start", "against " .. bar.rival, ' font-weight="bold"')
      y = y + STEP
    end
    local from, to, is_ahead = x_of(0), x_of(log2(bar.ratio)), bar.ratio >= 1
    text(16, y + 17, "start", bar.name)
    add('<rect x="%.1f" y="%d" width="%.1f" height="16" fill="%s"/>', math.min(from, to), y + 5, math.abs(to - from),
      is_ahead and AHEAD or BEHIND)
    text(to + (is_ahead and 6 or -6), y + 17, is_ahead and "start" or "end", bar.label)
    y = y + STEP
  end
  return table.concat(out, "\n") .. "\n</svg>\n"
end

return M
