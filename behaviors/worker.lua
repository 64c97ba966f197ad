--- worker.lua - counts the work it is given: the smallest behaviour that is worth supervising.
---
---     cast "work"     one more piece of work is done
---     call "status"   -> how many were done since this process started
---
--- The same as functions, with `worker` from dozor.behaviors.get "worker": worker.work(pid)
--- worker.status(pid)
---
--- The count is the process's own: a worker that is restarted, here or on another node, begins at 0 again.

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
