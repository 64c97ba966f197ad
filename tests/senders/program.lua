--- program.lua PLAN - the receiver as a program. It appends the number of each message to the file `plan.log`.

local dozor = require "dozor"

local plan = dozor.json.decode(arg[1])
local log = assert(io.open(plan.log, "a"))
log:setvbuf "line"

local blocker = io.open(plan.log .. ".blocked")
if blocker then os.exit(1) end

for line in io.lines() do
  local request = dozor.json.decode(line)
  local note = request.params
  if request.id then
    io.stdout:write(dozor.json.encode { jsonrpc = "2.0", id = request.id, result = true }, "\n")
    io.stdout:flush()
  else
    log:write(("%d %d %d\n"):format(note.n, note.at, dozor.wall_ms()))
    if note.n == plan.crashes_at then os.exit(1) end
    if note.n <= (plan.slow_count or 0) then dozor.uv.sleep(plan.slow_ms) end
    if note.n % plan.per_pause == 0 then dozor.uv.sleep(plan.pause_ms) end
  end
end
