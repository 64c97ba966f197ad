--- operations.lua - the operations that every engine implements: memory.lua, sqlite.lua and postgres.lua.
--- An operation is a list of its name and its arguments, except that a save has named fields. Absent
--- arguments, and absent fields of a result, are `false`.
---
--- A record has a `key`, the `lease` that holds it, a fencing `token`, a `version` (0 when new), `value`,
--- `alarms` and `args` (bytes), a `mark` ("always" or "stopped") and `alarm_at` (Unix ms). Tokens grow across
--- the whole store, also when records are deleted. A record is empty if it has no value, alarms, mark or
--- request ids. Leases, tokens, versions and times are integers below 2^53.
---
---   store_id()                        the store's random id
---   look_up(key)                      { token, lease, mark, last_lease }: token 0 without a record; `lease`
---                                     only if that lease exists, and `last_lease` also if it has ended
---   claim(key, lease, token_seen)     the new token, or false. Compares only the token; 0 inserts the record
---   read(key)                         { lease, token, version, value, alarms, alarm_at, mark, args }, or
---                                     false
---   save { ... }                      see dozor.store.Save. True if lease and token match and the stored
---                                     version is `version` or `version - 1`
---   set_reply(key, id, reply)         true. Replaces the reply of a saved request id
---   mark(key, lease, token, mark, args, clear_alarms)
---                                     true if lease and token match
---   release(key, lease, token)        true. If both match, clears the lease, and deletes an empty record
---   erase(key, lease, token)          deletes the record and its request ids if both match. True if the
---                                     record is gone, so that a repeat has the same result
---   find_request(key, id, max_bytes)  the saved reply, or false; "" if it is longer than `max_bytes`
---   due(now_ms, after)                { key, mark } of the records after that key that name no existing
---                                     lease, and are marked "always", or have no mark and an alarm due
---   list(after, before)               { key, lease, mark, alarm_at, value, args } of the records between the
---                                     two keys; `lease` only if that lease exists
---   prune(age_ms, now_ms)             deletes some request ids that are older than `age_ms`, and some empty
---                                     records that name no existing lease. Returns the number deleted
---
--- PostgreSQL measures the age of request ids with the server's clock, and ignores the caller's. The other
--- engines run on the caller's machine.
---
--- `due` and `list` return the first PAGE records in key order. Every operation can be repeated safely; the
--- repeat of a successful claim is refused, and its caller looks the record up again.
---
--- A lease has an `id`, an opaque `holder`, a renewal counter `beat`, and `cut`, the ids of the leases whose
--- holders it cannot reach.
---
---   enter(id, holder, alone)          true. `alone` first deletes all other leases
---   renew(id, holder, cut, timeline)  { renewed, leases = { { id, holder, beat, cut }, ... } }, by id. With
---                                     id false it only reads. The renewed lease may show its old values.
---                                     PostgreSQL adds `timeline`, and refuses a server on an earlier one
---   expire(id, beat)                  deletes the lease if its counter is still `beat`; true if it did
---   leave(id)                         true

local util = require "dozor.runtime.util"

local M = {}

---@alias dozor.store.Mark "always"|"stopped"|false

---@class dozor.store.Record
---@field lease integer|false
---@field token integer
---@field version integer
---@field value string|false
---@field alarms string|false
---@field alarm_at integer|false
---@field mark dozor.store.Mark
---@field args string|false

---@class dozor.store.Save replaces a record's value and alarms
---@field [1] "save"
---@field key string
---@field lease integer
---@field token integer
---@field version integer the record's version after the save
---@field value? string|false
---@field alarms? string|false
---@field alarm_at? integer|false
---@field requests? string[] the request ids to add, each followed by its reply
---@field at? number the caller's time, with `requests`

--- The version of the table format. An engine refuses a store with another version.
M.FORMAT = 1

--- The maximum number of rows that one statement reads or changes.
M.PAGE = 1000

--- The result of a write to a record that another database session has locked. client.lua retries the write.
M.LOCKED = "locked"

M.READS = { store_id = true, look_up = true, read = true, find_request = true, due = true, list = true }
M.WRITES = util.set_of { "claim", "save", "set_reply", "mark", "release", "erase", "prune" }
M.LEASES = { enter = true, renew = true, expire = true, leave = true }

--- Returns the result of `find_request` for a row with this reply.
---@param reply string
---@param max_bytes? integer|false
function M.limit_reply(reply, max_bytes)
  if max_bytes and #reply > max_bytes then return "" end
  return reply
end

--- Returns the key of an operation on one record.
---@param operation any[]|dozor.store.Save
---@return string
function M.key_of(operation) return operation.key or operation[2] end

--- True if no operation of the batch changes anything.
---@param batch any[][]
---@return boolean
function M.only_reads(batch)
  for i = 1, #batch do
    if not M.READS[batch[i][1]] then return false end
  end
  return true
end

--- Raises a fatal error unless the store has the format of this program.
---@param store string names the store in the message
---@param format integer|false
function M.check_format(store, format)
  if format == M.FORMAT then return end
  local text = "%s: the store has format %s, but this version of dozor supports only format %d"
  error({ message = text:format(store, format or "none", M.FORMAT), fatal = true }, 0)
end

--- Raises a fatal error if the store is not the one that the host has been using.
---@param store string names the store in the message
---@param id string
---@param expected string? nil if the host has not used a store yet
function M.check_id(store, id, expected)
  if not expected or id == expected then return end
  local text = "%s: the store was replaced while in use (its id changed from %s to %s)"
  error({ message = text:format(store, expected, id), fatal = true }, 0)
end

--- Formats a list of lease ids as the SQL engines store it: "12,34".
---@param ids integer[]|false
---@return string
function M.join_ids(ids)
  local words = {}
  for i, id in ipairs(ids or {}) do
    words[i] = ("%d"):format(id)
  end
  return table.concat(words, ",")
end

---@param text string
---@return integer[]
function M.split_ids(text)
  local ids = {}
  for word in text:gmatch "[^,]+" do
    ids[#ids + 1] = tonumber(word)
  end
  return ids
end

return M
