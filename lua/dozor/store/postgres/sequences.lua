--- sequences.lua - keeps the sequences of fencing tokens and of messages above the rows in their
--- tables. Logical replication and some restores copy the rows, but not the sequences.
---
--- The check runs at every connection, so it reads only a sample of a large table. The whole table is read
--- once the sample has shown that the sequence is behind.

local sql = require "dozor.store.postgres.sql"
local integer = require("dozor.store.postgres.session").integer

local M = {}

local NOT_ALLOWED = "42501"

local SETTINGS = [[SELECT set_config('lock_timeout', '250', true),
  set_config('synchronous_commit', 'off', true)]]

local HIGHEST = "SELECT max(%s) AS number FROM %s"
local SAMPLE = "%s TABLESAMPLE SYSTEM (least(100, 100 * 1e6 / (pg_relation_size('%s') + 1)))" -- about 1 MB

--- `draw` returns the sequence's next number. A message is drawn through its table, because a role that may
--- insert messages need not have any privilege on their sequence.
local SEQUENCES = {
  {
    name = "dozor_token",
    table = "dozor_record",
    column = "token",
    draw = { "SELECT nextval('dozor_token') AS number" },
    raise = sql.RAISE_TOKEN,
  },
  {
    name = "dozor_message_seq_seq",
    table = "dozor_message",
    column = "seq",
    draw = {
      "INSERT INTO dozor_message (receiver, sender, id, body) VALUES ('', '', '', '')",
      "DELETE FROM dozor_message WHERE NOT is_parked AND receiver = '' RETURNING seq AS number",
    },
    raise = "SELECT setval($MESSAGE_SEQUENCE, $1::bigint + 1000000) WHERE nextval($MESSAGE_SEQUENCE) <= $1",
  },
}

local function check(session, expand, sequence)
  local function number_from(texts)
    local transaction = { { SETTINGS } }
    for i, text in ipairs(texts) do
      transaction[i + 1] = { expand(text) }
    end

    local outcome = session:run(transaction)
    if outcome.sqlstate then error(outcome, 0) end
    return outcome[1].number
  end

  local sample = SAMPLE:format(sequence.table, sequence.table)
  local sampled = number_from { HIGHEST:format(sequence.column, sample) }
  if not sampled or number_from(sequence.draw) > sampled then return end

  local highest = number_from { HIGHEST:format(sequence.column, sequence.table) } or sampled
  local raise = { expand(sequence.raise), integer(highest) }
  local outcome = session:run { { expand(sql.SCHEMA_LOCK) }, { SETTINGS }, raise }

  local problem = expand(("the sequence %s was behind the rows of %s"):format(sequence.name, sequence.table))
  if outcome.sqlstate == NOT_ALLOWED then
    local text = "PostgreSQL: %s; ask an administrator to grant SELECT and UPDATE on that sequence"
    error({ message = text:format(problem), fatal = true }, 0)
  end
  if outcome.sqlstate then error(outcome, 0) end
  if outcome[1] then io.stderr:write(problem, ", and has been raised\n") end
end

--- Raises each sequence that is behind its table. Raises a fatal error if the role may not do that.
---@param session table see postgres/session.lua
---@param expand fun(text: string): string completes a statement
function M.repair(session, expand)
  for _, sequence in ipairs(SEQUENCES) do
    check(session, expand, sequence)
  end
end

return M
