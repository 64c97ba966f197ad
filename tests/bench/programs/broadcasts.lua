-- broadcasts.lua: the work of the broadcast-* rows. One process sends bursts of distinct messages to a group, and waits for all
-- members after each burst. erlang/bench_broadcast.erl does the same.
local dozor = require "dozor"
local bench = require "bench"

local BURST = 20

local WORDS = [[
the of and to in is that for it with as was on be at by this have from or one had not but what all were when
we there can your which their said will each about how out them then she many some these would other into more
time people water number could first message morning between question important]]

local M = {}

--- Returns at least `bytes` of English words in a pseudo-random order, which is the same in every run and in Erlang.
local function prose(bytes)
  local words, chosen, size, seed = {}, {}, 0, 1
  for word in WORDS:gmatch "%a+" do table.insert(words, word .. " ") end

  while size < bytes do
    seed = seed * 16807 % 2147483647
    table.insert(chosen, words[seed % #words + 1])
    size = size + #chosen[#chosen]
  end
  return table.concat(chosen)
end

---@param deliveries integer in total; at least one burst is sent
function M.run(bytes, members, deliveries)
  for _ = 1, members do dozor.spawn("group_member", { dozor.self(), bytes, BURST }, { spread = true }) end

  -- Each message begins one byte later in the text. Nearly equal strings would collide in LuaJIT's string table.
  local bursts = math.ceil(deliveries / members / BURST)
  local text = prose(bytes + bursts * BURST)

  local base_kb, base_cpu = bench.status_kb "VmRSS", bench.cpu()
  for burst = 0, bursts - 1 do
    for offset = burst * BURST, (burst + 1) * BURST - 1 do dozor.groups.send("room", text:sub(offset + 1, offset + bytes)) end
    for _ = 1, members do assert(dozor.receive(150000) == "done") end
  end

  bench.result("cpu_us", (bench.cpu() - base_cpu) * 1e6 / (bursts * BURST * members))
  bench.result("peak_mib", (bench.status_kb "VmHWM" - base_kb) / 1024)
  dozor.shutdown(0)
end

return M
