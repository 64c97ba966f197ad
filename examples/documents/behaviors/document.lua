--- document.lua - the workflow of one document: it stores a compressed copy, and counts the words.

local dozor = require "dozor"
local program = assert(dozor.behaviors.get "program")

local POOL = dozor.address("workers", "pool")
local WORK_MS = 600000 -- a worker that needs longer for one call is killed
local TWICE = { max_attempts = 2 }

--- Returns a step's function, which calls a method of worker.py. The time in the pool's queue has no limit.
local function in_worker(method, params)
  local function call(worker)
    local ok, result = pcall(program.call, worker, method, params, WORK_MS)
    if ok then return result end

    -- An error that is raised here costs the worker. One that has refused a document is still healthy.
    if not result.rpc_code then error(result) end
    return nil, { code = "refused", message = result.message, final = true }
  end

  return function() return dozor.pool.with(POOL, call, "infinity") end
end

---@class documents: dozor.Workflow
return dozor.workflow {
  input = dozor.object { path = { type = "string" } },
  state = { compressed_bytes = dozor.none, words = dozor.none },

  -- Times the worker threads of all nodes, this must stay below the pool's max_queue, which is 1,000.
  max_steps_per_worker = 8,

  run = function(flow, document)
    local path, copy = document.path, document.path .. ".gz"
    document.compressed_bytes = flow.step("compress", in_worker("compress", { path, copy }), TWICE)

    local ok, result = flow.try(flow.step, "count", in_worker("count", { path }), TWICE)
    if not ok then
      -- The upload stays, so an operator can begin again with `retry --from compress`.
      flow.step("discard", in_worker("remove", { copy }), { cancellable = false })
      document.compressed_bytes = nil
      flow.fail(result)
    end
    document.words = result
  end,
}
