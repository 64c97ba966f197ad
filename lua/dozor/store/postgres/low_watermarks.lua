--- low_watermarks.lua - lets reads of ready messages skip the deleted ones, which stay in the index for as
--- long as any session has an old snapshot. A *low watermark* is a seq at or below which a receiver has no
--- ready message, and will never have one. Low watermarks are kept in memory, for one connection.
---
--- Messages are not committed in the order of seq, so a read alone proves nothing about the seqs that it has
--- not found. A seq is *settled* once every transaction that could still insert it, or a smaller one, has
--- ended. An inserter locks the table before it draws a seq, and holds the lock until its rows are visible.
--- A seq that has been drawn is therefore settled when all who held that lock afterwards have released it.
--- A parked message never becomes ready again, so a low watermark may rise to the settled seq, or to just
--- below the first ready message that a later read finds.

local posix = require "dozor.store.common.posix"
local integer = require("dozor.store.postgres.session").integer

local M = {}
M.__index = M

--- A read relies on low watermarks that were checked at most this long ago. A check costs a round trip, so
--- the shorter time applies only behind a pooler, or if BUSY_MESSAGES have been read.
local VALID_MS = 500
local URGENT_VALID_MS = 50
local BUSY_MESSAGES = 32
local GENERATION = 10000 -- the low watermarks of between this many receivers and twice as many are kept
--- Stands for every prepared transaction, whose id may have changed since it drew its seq.
local PREPARED = "prepared"

local SETTINGS =
  [[SELECT set_config('lock_timeout', '250', true), set_config('enable_indexscan', 'off', true),
  set_config('enable_seqscan', 'on', true), set_config('enable_bitmapscan', 'off', true),
  set_config('jit', 'off', true)]]

--- `writers` refers to `drawn`, so that the locks are read after the sequence.
---
--- A pooler can hide a crash or a failover, after which deleted messages may be back. `era` therefore
--- identifies one server process, whose pid is $1, and the file of the sequence, which a RESTART replaces.
local PROGRESS = [[SELECT drawn, witness::bigint,
    (SELECT string_agg(CASE WHEN pid IS NULL THEN 'prepared' ELSE virtualtransaction END, ' ') FROM pg_locks
      WHERE relation = 'dozor_message'::regclass AND mode = 'RowExclusiveLock' AND coalesce(drawn, 0) >= 0
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())) AS writers,
    (SELECT seqcache > 1 FROM pg_sequence WHERE seqrelid = $MESSAGE_SEQUENCE) AS is_cached,
    (SELECT concat(backend_start, pg_relation_filenode($MESSAGE_SEQUENCE))
      FROM pg_stat_get_activity(witness)) AS era
  FROM (SELECT $LAST_DRAWN AS drawn, coalesce($1::bigint::integer, pg_backend_pid()) AS witness OFFSET 0) s]]

--- One sequential pass over the deleted rows is much cheaper than a walk of the index for each receiver. A
--- table of more than 128 MiB gives no row, because reading it would delay every new connection.
local FIRST_READY = [[SELECT (SELECT min(seq) FROM dozor_message WHERE NOT is_parked) AS seq
  WHERE pg_relation_size('dozor_message') <= 134217728]]

local function query(self, statement, is_frequent)
  local outcome = self.session:run_all({ { { SETTINGS }, statement, is_frequent = is_frequent } })[1]
  if outcome.sqlstate then error(outcome, 0) end
  return outcome[1]
end

local function has_ended(earlier_writers, writers)
  for writer in earlier_writers:gmatch "%S+" do
    if (" " .. writers .. " "):find(" " .. writer .. " ", 1, true) then return false end
  end
  return not writers:find(PREPARED, 1, true)
end

--- Takes a row of PROGRESS. A role that may not read the sequence knows only the seqs that it has seen.
local function take_progress(self, progress)
  local drawn, pending = progress.drawn or self.highest_seen, self.pending
  self.checked_at = posix.now_ms()
  self.messages_read = 0

  if progress.is_cached then return end -- a session may use its seqs at any later time
  if not progress.writers then
    self.settled = drawn
    self.pending = nil
  elseif not pending or has_ended(pending.writers, progress.writers) then
    if pending then self.settled = pending.drawn end
    self.pending = { drawn = drawn, writers = progress.writers }
  end
end

local function watermark_below(self, seq) return math.min(self.settled, (seq or math.huge) - 1) end

local function reset(self)
  self.settled = 0
  self.pending = nil -- { drawn, writers }: a seq that is settled when those transactions have ended
  self.highest_seen = 0
  self.common = 0 -- the low watermark of all receivers
  self.recent = {} -- key -> low watermark
  self.older = {}
  self.count = 0 -- of `recent`

  local progress = query(self, { self.progress_sql, false })
  self.witness = progress.witness
  self.era = progress.era
  take_progress(self, progress)

  local first = self.settled > 0 and query(self, { self.first_ready_sql })
  if first then self.common = watermark_below(self, first.seq) end
end

--- Returns the low watermarks for a session that has just connected.
---@param session table see postgres/session.lua
---@param expand fun(text: string): string completes a statement
function M.new(session, expand)
  local self = setmetatable({ session = session }, M)
  self.progress_sql = expand(PROGRESS)
  self.first_ready_sql = expand(FIRST_READY)
  reset(self)
  return self
end

local function settle(self)
  local progress = query(self, { self.progress_sql, integer(self.witness) }, true)
  local has_gone_back = progress.drawn and progress.drawn < self.settled
  if progress.era ~= self.era or has_gone_back then
    reset(self)
    return false
  end

  take_progress(self, progress)
  return progress.drawn == self.common
end

--- Call before reads of ready messages, and not between a read and the `note_` of its result.
---@return boolean is_empty this call has found that no receiver has a ready message
function M:validate()
  local is_urgent = self.messages_read >= BUSY_MESSAGES or not self.session:is_direct()
  if posix.now_ms() - self.checked_at < (is_urgent and URGENT_VALID_MS or VALID_MS) then return false end
  return settle(self)
end

--- Call between batches. While messages keep arriving, this spares `validate` its query.
function M:refresh()
  if self.messages_read == 0 or posix.now_ms() - self.checked_at < VALID_MS / 2 then return end
  self.messages_read = 0 -- so that a failed attempt is not repeated after every batch
  settle(self)
end

--- Returns the low watermark of a receiver, or without a key that of all receivers.
---@param key? string
---@return integer
function M:get(key) return math.max(self.common, self.recent[key] or self.older[key] or 0) end

--- Takes the result of a read of a receiver's first ready messages.
---@param key string
---@param ready { seq: integer }[]
function M:note_messages(key, ready)
  if ready[1] then self.highest_seen = math.max(self.highest_seen, ready[#ready].seq) end
  self.messages_read = self.messages_read + #ready

  local watermark = watermark_below(self, ready[1] and ready[1].seq)
  if watermark <= self:get(key) then return end
  if not self.recent[key] then self.count = self.count + 1 end
  self.recent[key] = watermark

  if self.count < GENERATION then return end
  self.older = self.recent
  self.recent = {}
  self.count = 0
end

--- Takes the first ready message of every receiver that has one.
---@param firsts { seq: integer }[]
function M:note_all_receivers(firsts)
  local watermark = self.settled
  for _, first in ipairs(firsts) do
    watermark = math.min(watermark, first.seq - 1)
    self.highest_seen = math.max(self.highest_seen, first.seq)
  end
  self.common = math.max(self.common, watermark)
end

return M
