--- score.lua - the points of a session, which are saved at every change and outlive the session.

local M = { durable = { "points" } }

function M.init() return { points = 0 } end

function M.handle_cast(points, state) state.points = state.points + points end

function M.handle_call(_, state) return state.points end

return M
