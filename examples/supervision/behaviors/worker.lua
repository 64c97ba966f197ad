--- worker.lua - counts the "work" casts that it receives. This is a minimal behaviour for trying out
--- supervisors.
---
---     cast "work"     adds 1 to the count
---     call "status"   -> the count since this process started
---
--- The same operations are available as functions, where `worker` is dozor.behaviors.get "worker":
---
---     worker.work(pid)  worker.status(pid)
---
--- The count is not saved. A restarted worker counts from 0 again, whichever node it runs on.

local dozor = require "dozor"

local M = { version = 1 }

function M.init() return { processed = 0 } end

function M.handle_call(msg, state)
  if msg == "status" then return state.processed end
end

function M.handle_cast(msg, state)
  if msg == "work" then state.processed = state.processed + 1 end
end

-- ------------------------------------------------------------------------------------------------ clients --

---@param worker dozor.Dest
function M.work(worker) dozor.cast(worker, "work") end

---@param worker dozor.Dest
---@return integer
function M.status(worker) return dozor.call(worker, "status") end

return M
