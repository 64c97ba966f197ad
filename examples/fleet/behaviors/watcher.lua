--- watcher.lua - measures the frame rate of a feed, and compares it with the limit in the dataset.
---
---     call "status"   -> { fps = 25, is_slow = false }; both are nil until the first measurement

local dozor = require "dozor"
local dataset = dozor.behaviors.get "dataset"

local M = {}

local LIMITS = dozor.address("office", "limits")
local DEFAULT_MIN_FPS, EVERY_MS = 5, 1000

-- A feed's series ends with its watcher, so a node stops reporting the feeds that have left it.
local rate = dozor.metrics.gauge("feed_frames_per_second", { labels = { "feed" } })

function M.init(id)
  dozor.send_interval(EVERY_MS, "measure")
  return { id = id, decoder = dozor.address("feeds", id, "decoder"), measured_at = dozor.now() }
end

--- Only a worker's first read of the dataset can fail, for example if the dataset is failing over at the same time.
local function min_fps()
  local ok, limits = pcall(dataset.get, LIMITS)
  return ok and limits and limits.min_fps or DEFAULT_MIN_FPS
end

function M.handle_info(_, feed)
  local now = dozor.now()
  if now - feed.measured_at < EVERY_MS / 2 then return end -- this tick has queued up behind a slow one

  local frames = dozor.call(feed.decoder, "frames")
  feed.fps, feed.measured_at = math.floor(frames * 1000 / (now - feed.measured_at) + 0.5), now
  rate:set(feed.fps, { feed = feed.id })

  local is_slow = feed.fps < min_fps()
  if is_slow and not feed.is_slow then dozor.log.warn("a feed is slow", { feed = feed.id, fps = feed.fps }) end
  feed.is_slow = is_slow
end

function M.handle_call(msg, feed)
  if msg == "status" then return { fps = feed.fps, is_slow = feed.is_slow } end
end

return M
