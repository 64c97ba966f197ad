--- log.lua - the query for the log lines that this node retains.

local core = require "dozor.core"
local common = require "dozor.inspect.queries.common"
local core_request = require "dozor.runtime.request"

local M = {}

--- True if the line contains `word` as a whole word: "c-1" does not match "c-17".
local function contains_word(line, word)
  local from, to = line:find(word, 1, true)
  while from do
    if not line:sub(from - 1, from - 1):find "[%w_-]" and not line:sub(to + 1, to + 1):find "[%w_-]" then
      return true
    end
    from, to = line:find(word, from + 1, true)
  end
  return false
end

--- Whether the line's trace id begins with `word`. `dozor history` shows only the first eight digits.
local function has_trace(line, word)
  return #word >= 8 and word:find "^%x+$" and line:find('trace_id"?[=:]"?' .. word)
end

--- Ignores the field that names the line's writer, because a child may have the same name as a node.
function M.contains_any(line, words)
  line = line:gsub(" node=%S+$", ""):gsub(',"node":"[^"]*"}$', "")
  for _, word in ipairs(words) do
    if contains_word(line, word) or has_trace(line, word) then return true end
  end
  return #words == 0
end

local DISORDER_MS = 60000 -- how far the timestamps of consecutive log lines may be out of order

--- Returns the time of each log line in Unix ms, adjusted so that the times never decrease. Timestamps are in
--- UTC. A text line has no date, so it gets the latest date that puts it before the next line.
---@param lines string[]
---@param now number
function M.times_of(lines, now)
  local times, at = {}, now
  for i = #lines, 1, -1 do
    local date, rest = lines[i]:match '^{"time":"([%d-]+)T([^"]*)'
    local hour, minute, second, ms = (rest or lines[i]):match "^(%d%d):(%d%d):(%d%d)%.(%d%d%d)"
    if hour then
      local latest = at + DISORDER_MS
      local own = latest - (latest - ((hour * 60 + minute) * 60 + second) * 1000 - ms) % common.DAY_MS
      while date and own > 0 and os.date("!%Y-%m-%d", math.floor(own / 1000)) > date do
        own = own - common.DAY_MS
      end
      at = math.min(at, own)
    end
    times[i] = at
  end
  return times
end

--- Returns the log lines that contain one of the words, with their times. To get only new lines, pass the
--- `total` of the previous reply in `after[host]`. The `host` of a node changes when the node restarts.
---@param args { words: string[], after?: table<string, integer> }
---@return { lines: string[], times: number[], total: integer, host: string }
function M.log(args)
  local host = tostring(core.system())
  local reply = core_request.call(core.system(), core_request.LOG_LINES, (args.after or {})[host] or 0)

  local all, lines, times = {}, {}, {}
  for line in reply.text:gmatch "[^\n]+" do
    all[#all + 1] = line
  end

  for i, at in ipairs(M.times_of(all, core.wall_ms())) do
    if M.contains_any(all[i], args.words) then
      lines[#lines + 1] = all[i]
      times[#times + 1] = at
    end
  end
  return { lines = lines, times = times, total = reply.total, host = host }
end

return M
