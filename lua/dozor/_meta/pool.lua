---@meta dozor.pool
--- `require "dozor.pool"` has the client functions of the behaviour `pool`. It also exports the callbacks, so
--- that you can build a specialised pool, as the behaviour `postgres` does.

---@class dozor.PoolOptions
---@field behavior string|dozor.Behavior what each member runs
---@field args? any[] for each member's init
---@field size? integer the number of members; default 10
---@field max_queue? integer calls that may wait for a member, default 1000; further ones raise `overloaded`
---@field queue_timeout_ms? number a call that has waited this long for a member raises `timeout`
---@field own_worker? boolean gives each member a thread, for code that blocks

---@class dozor.pool
local M = {}

---Calls `fn(member)` in the calling process, which has that member to itself meanwhile, and returns its
---results. If the caller ends inside `fn`, the member is killed and replaced. Raises `overloaded`, `timeout`
---and the errors of `fn`. Waits.
---@param pool dozor.Dest
---@param fn fun(member: dozor.Pid): ...
---@param timeout_ms? dozor.Time for a member to be free; default 5000
---@return ...
function M.with(pool, fn, timeout_ms) end

---Counts the members, the calls that wait for one, and the members that were replaced. Waits.
---@param pool dozor.Dest
---@return { size: integer, free: integer, queued: integer, restarts: integer }
function M.stats(pool) end

---Starts the members, and makes the calling process trap exits. Raises `bad_argument`, and the error of a
---member that cannot start. Waits.
---@param options dozor.PoolOptions
---@return table state for the four callbacks below
function M.init(options) end

---Gives the call to a free member, or queues it.
function M.handle_call(msg, state, from) end

---Takes a member back from `with`. Any other cast is dropped with a warning.
function M.handle_cast(msg, state) end

---Passes on replies, and replaces members that have ended.
function M.handle_info(msg, state) end

---Stops the members after their current calls. Waits.
function M.terminate(_, state) end

return M
