--- sweep.lua FAULT warm|cold STEP [OPERATION...] - injects a fault at every STEP-th point of these operations (default: all), and
--- fails if a neighbour is harmed. Run it with dozor-inject; see README.md. ONLY=TEXT selects the points whose place contains it.

local dozor = require "dozor"

local fault, heat, step = ...
local names = { select(4, ...) }
if #names == 0 then
  for name in pairs(require "operations") do names[#names + 1] = name end
  table.sort(names)
end

local MAX_ROOM = 240 -- stack slots; no operation needs more
local TRIALS_PER_NODE = heat == "warm" and 200 or 1
local directory = assert(dozor.uv.fs_mkdtemp(dozor.uv.os_tmpdir() .. "/inject-XXXXXX"))

--- Runs node.lua, and returns its output.
local function run_node(words)
  local command = "XDG_RUNTIME_DIR='%s' no_proxy='*' timeout -s KILL 300 '%s' run --workers 1 --spin-us 0 --store memory "
    .. "--shutdown-timeout-ms 100 --log-level off '%s' '%s' 2>&1"
  local script = arg[0]:gsub("sweep.lua$", "node.lua")
  local node = assert(io.popen(command:format(directory, dozor.uv.exepath(), script, table.concat(words, "' '"))))
  local output = node:read "*a"
  node:close()
  return output
end

local is_listed = {}

--- Returns the points of an operation that no earlier call has returned.
local function new_points(name, at_heat)
  local output, points = run_node { "list", at_heat, name, "" }, {}
  assert(output:find "trial\tmissed\t\n", name .. " fails without a fault: " .. output:sub(-1000))
  for point in output:gmatch "point\t([^\n]+)" do
    if not is_listed[point] and point:find(os.getenv "ONLY" or "", 1, true) then points[#points + 1] = point end
    is_listed[point] = true
  end
  return points
end

local function points_of(name)
  if fault == "stack" or fault == "no_reserve" then
    local rooms = {}
    for room = 1, MAX_ROOM do rooms[room] = tostring(room) end
    return rooms
  end
  local warm = new_points(name, "warm")
  return heat == "warm" and warm or new_points(name, "cold")
end

local seen, trials, hits, harms = 0, 0, 0, 0

local function report(name, point, harm)
  harms = harms + 1
  print(("HARM in %s, at %s: %s"):format(name, point, harm))
end

--- Runs the trials from `first` on in one node, until one does harm. Returns the index of the next trial.
local function run_trials(name, points, first)
  local last = math.min(first + TRIALS_PER_NODE - 1, #points)
  local output, at = run_node { fault, heat, name, unpack(points, first, last) }, first
  for outcome, harm in output:gmatch "trial\t(%a+)\t([^\n]*)" do
    if outcome == "hit" then hits = hits + 1 end
    if harm ~= "" then
      report(name, points[at], harm)
      return at + 1
    end
    at = at + 1
  end
  if at > last then return at end
  report(name, points[at], "the node has ended: " .. output:gsub("trial\t[^\n]*\n", ""):sub(1, 300):gsub("\n", " "))
  return at + 1
end

for _, name in ipairs(names) do
  local sample, first = {}, 1
  for _, point in ipairs(points_of(name)) do
    if seen % step == 0 then sample[#sample + 1] = point end
    seen = seen + 1
  end
  trials = trials + #sample
  while first <= #sample and not (harms > 0 and os.getenv "MISTAKE") do
    first = run_trials(name, sample, first)
  end
end
os.execute(("rm -r '%s'"):format(directory))
print(("%s, %s: %d trials, %d faults, %d harmful"):format(fault, heat, trials, hits, harms))
dozor.shutdown(harms == 0 and hits > 0 and 0 or 1)
