--- postgres_sql.lua - the tables and statements of the PostgreSQL engine. "dozor_" stands for the prefix.
---
--- Each statement is its own READ COMMITTED transaction, and locks its rows in key order. A statement that
--- writes returns at most 2 KB, which fits in the server's send buffer. The server therefore commits before
--- it sends anything, and a node that has lost its network holds no locks. Statements always use the index to
--- find their keys.

local M = {}

--- docs/state.md repeats these statements for administrators who create the tables themselves.
M.SCHEMA = {
  [[CREATE TABLE IF NOT EXISTS dozor_lease (id bigint PRIMARY KEY, holder bytea NOT NULL,
    timeline text NOT NULL, beat bigint NOT NULL DEFAULT 0, cut text NOT NULL DEFAULT '')
    WITH (fillfactor = 10)]],
  -- The indexes are on generated columns, so that a save that changes neither of them touches no index.
  [[CREATE TABLE IF NOT EXISTS dozor_record (key bytea PRIMARY KEY, lease bigint, token bigint NOT NULL,
    version bigint NOT NULL DEFAULT 0, mark text, alarm_at bigint, alarms bytea, args bytea, value bytea,
    wake_at bigint GENERATED ALWAYS AS
      (CASE WHEN mark = 'always' THEN 0 WHEN mark IS NULL THEN alarm_at END) STORED,
    is_blank boolean GENERATED ALWAYS AS (value IS NULL AND alarms IS NULL AND mark IS NULL) STORED)
    WITH (fillfactor = 70)]],
  "CREATE INDEX IF NOT EXISTS dozor_record_wake ON dozor_record (wake_at) WHERE wake_at IS NOT NULL",
  "CREATE INDEX IF NOT EXISTS dozor_record_blank ON dozor_record (token) WHERE is_blank",
  [[CREATE TABLE IF NOT EXISTS dozor_request (key bytea, id bytea, at bigint NOT NULL, reply bytea NOT NULL,
    PRIMARY KEY (key, id))]],
  "CREATE INDEX IF NOT EXISTS dozor_request_at ON dozor_request (at)",
  [[CREATE TABLE IF NOT EXISTS dozor_store AS
    SELECT $FORMAT::bigint AS format, gen_random_uuid()::text AS id, 0::bigint AS token]],
  "ALTER TABLE dozor_store REPLICA IDENTITY FULL", -- or a FOR ALL TABLES publication would forbid updates
}

--- This lock serializes the creation of the tables by nodes that start at the same time.
M.SCHEMA_LOCK = [[SELECT pg_advisory_xact_lock(hashtext('dozor_store'))::text,
  set_config('client_min_messages', 'warning', true)]]

M.STORE = "SELECT format, id, $TIMELINE_NUMBER AS timeline FROM dozor_store"

--- Transaction-local settings, which are sent before a statement.
M.SETTINGS = {
  --- $1: true if the commit must reach the disk, whatever the server's default is.
  write = [[SELECT set_config('lock_timeout', '250', true), $INDEXES_ONLY,
    CASE WHEN $1::boolean THEN $FLUSH END]],
  scan = "SELECT $INDEXES_ONLY",
  --- The host stops waiting after 2 s, so abandoned statements must time out instead of piling up.
  lease = "SELECT set_config('statement_timeout', '1500', true), $FLUSH",
}

M.FRAGMENTS = {
  INDEXES_ONLY = [[set_config('enable_seqscan', 'off', true), set_config('enable_hashjoin', 'off', true),
    set_config('enable_mergejoin', 'off', true), set_config('enable_bitmapscan', 'off', true),
    set_config('jit', 'off', true)]],
  FLUSH = [[CASE WHEN current_setting('synchronous_commit') = 'off'
    THEN set_config('synchronous_commit', 'on', true) END]],
  HELD = "r.key = n.key AND r.lease = n.lease AND r.token = n.token",
  POSITIONS = "string_agg(int2send(position::smallint), '') AS positions",
  --- A promoted standby may lack the last claims, so each timeline has its own range of tokens.
  NEXT_TOKEN = [[next AS (UPDATE dozor_store
    SET token = greatest(token, (least($TIMELINE_NUMBER, 8191) - 1) << 40) + 1 RETURNING token)]],
  TOKEN = "(SELECT token FROM next)",
  LEASE = "(SELECT l.id FROM dozor_lease l WHERE l.id = r.lease)",
  NO_REQUESTS = "NOT EXISTS (SELECT FROM dozor_request q WHERE q.key = r.key OFFSET 0)",
  NOW_MS = "(SELECT (extract(epoch FROM now()) * 1000)::bigint)",
  TIMELINE = "left(pg_walfile_name(pg_current_wal_lsn()), 8)",
  TIMELINE_NUMBER = "('x' || $TIMELINE)::bit(32)::bigint",
}

local SAVE_COLUMNS = ".key:bytes .lease:integer .token:integer .version:integer .value:bytes .alarms:bytes "
  .. ".alarm_at:integer"

--- Statements for many keys. `columns` names the operation's arguments in order. A name after a dot is a
--- field of the operation instead. $ARGUMENTS is the table `n` of these columns, with
--- each operation's `position`. A statement that reads returns a row with the position for each key that it
--- finds. A statement that writes returns the positions that it has changed.
M.KEYED = {
  look_up = {
    columns = "key:bytes",
    sql = [[SELECT position, found.* FROM $ARGUMENTS,
      LATERAL (SELECT token, $LEASE AS lease, mark, r.lease AS last_lease FROM dozor_record r
        WHERE r.key = n.key LIMIT 1) found]],
  },
  read = {
    columns = "key:bytes",
    sql = [[SELECT position, found.* FROM $ARGUMENTS,
      LATERAL (SELECT lease, token, version, value, alarms, alarm_at, mark, args FROM dozor_record r
        WHERE r.key = n.key LIMIT 1) found]],
  },
  find_request = {
    columns = "key:bytes id:bytes max_bytes:integer",
    sql = [[SELECT position, found.* FROM $ARGUMENTS,
      LATERAL (SELECT CASE WHEN length(reply) > max_bytes THEN '' ELSE reply END AS reply
        FROM dozor_request q WHERE q.key = n.key AND q.id = n.id LIMIT 1) found]],
  },
  --- The lock on the counter makes claims commit in the order of their tokens. With a sequence, a slow claim
  --- could insert a key with a smaller token than that of a record that was deleted meanwhile. A claim must
  --- not read the leases: its snapshot may be older than the lease that it would take the record from.
  claim = {
    columns = "key:bytes lease:integer token:integer",
    sql = [[WITH $NEXT_TOKEN, claimed AS (UPDATE dozor_record r SET lease = n.lease, token = $TOKEN
        FROM $ARGUMENTS WHERE $TOKEN > 0 AND r.key = n.key AND r.token = n.token RETURNING position)
      SELECT $TOKEN, $POSITIONS FROM claimed]],
  },
  --- Claims the keys that had no record when they were looked up.
  insert = {
    columns = "key:bytes lease:integer",
    sql = [[WITH $NEXT_TOKEN, inserted AS (INSERT INTO dozor_record (key, lease, token)
        SELECT key, lease, $TOKEN FROM $ARGUMENTS ON CONFLICT DO NOTHING RETURNING key)
      SELECT $TOKEN, $POSITIONS FROM $ARGUMENTS WHERE (key IN (SELECT key FROM inserted)) IS TRUE]],
  },
  save = {
    columns = SAVE_COLUMNS,
    sql = "WITH saved AS ($SAVE RETURNING position) SELECT $POSITIONS FROM saved",
  },
  --- $8, $9 and $10 are the keys, ids and replies of the requests of all saves.
  save_with_ids = {
    columns = SAVE_COLUMNS,
    sql = [[WITH saved AS ($SAVE RETURNING position, n.key),
      noted AS (INSERT INTO dozor_request SELECT key, id, $NOW_MS, reply
        FROM unnest($8::bytea[], $9::bytea[], $10::bytea[]) q (key, id, reply)
        WHERE (key IN (SELECT key FROM saved)) IS TRUE ON CONFLICT DO NOTHING)
      SELECT $POSITIONS FROM saved]],
  },
  set_reply = {
    columns = "key:bytes id:bytes reply:bytes",
    sql = "UPDATE dozor_request q SET reply = n.reply FROM $ARGUMENTS WHERE q.key = n.key AND q.id = n.id",
  },
  mark = {
    columns = "key:bytes lease:integer token:integer mark:text args:bytes clears:boolean",
    sql = [[WITH marked AS (UPDATE dozor_record r SET mark = n.mark, args = n.args,
        alarms = CASE WHEN clears THEN NULL ELSE alarms END,
        alarm_at = CASE WHEN clears THEN NULL ELSE alarm_at END
      FROM $ARGUMENTS WHERE $HELD RETURNING position) SELECT $POSITIONS FROM marked]],
  },
  release = {
    columns = "key:bytes lease:integer token:integer",
    sql = "UPDATE dozor_record r SET lease = NULL FROM $ARGUMENTS WHERE $HELD",
  },
  --- Runs before each `release`. A single statement for both would not lock its rows in key order.
  delete_empty = {
    columns = "key:bytes lease:integer token:integer",
    sql = "DELETE FROM dozor_record r USING $ARGUMENTS WHERE $HELD AND (is_blank AND $NO_REQUESTS) IS TRUE",
  },
  erase = {
    columns = "key:bytes lease:integer token:integer",
    sql = [[WITH erased AS (DELETE FROM dozor_record r USING $ARGUMENTS
        WHERE $HELD RETURNING position, n.key),
      ids AS (DELETE FROM dozor_request q USING erased WHERE q.key = erased.key)
      SELECT $POSITIONS FROM (SELECT position FROM erased UNION ALL SELECT position FROM $ARGUMENTS
        WHERE NOT EXISTS (SELECT FROM dozor_record r WHERE r.key = n.key OFFSET 0)) gone]],
  },
  --- Finds the records that another session has locked.
  locked = {
    columns = ".key:bytes",
    sql = [[SELECT $POSITIONS FROM $ARGUMENTS
      WHERE EXISTS (SELECT FROM dozor_record r WHERE r.key = n.key OFFSET 0)
        AND NOT EXISTS (SELECT FROM dozor_record r WHERE r.key = n.key FOR UPDATE SKIP LOCKED)]],
  },
}

M.FRAGMENTS.SAVE = [[UPDATE dozor_record r
  SET version = n.version, value = n.value, alarms = n.alarms, alarm_at = n.alarm_at
  FROM $ARGUMENTS WHERE $HELD AND r.version BETWEEN n.version - 1 AND n.version]]

--- Statements for one operation each; $1, $2 and $3 are its arguments.
M.SINGLE = {
  due = [[WITH waking AS MATERIALIZED (SELECT key, mark, lease FROM dozor_record WHERE wake_at <= $1::bigint)
    SELECT key, mark FROM waking WHERE key > $2::bytea
      AND (lease IS NULL OR lease NOT IN (SELECT id FROM dozor_lease)) ORDER BY key LIMIT $PAGE]],
  list = [[SELECT key, $LEASE AS lease, mark, alarm_at, value, args FROM dozor_record r
    WHERE key > $1::bytea AND key < $2::bytea ORDER BY key LIMIT $PAGE]],
  --- The tokens are compared to skip any record that was claimed after this statement's snapshot.
  prune = [[WITH old AS MATERIALIZED (SELECT key, id FROM dozor_request WHERE at < $NOW_MS - $1::bigint
      ORDER BY at LIMIT $PAGE FOR UPDATE SKIP LOCKED),
    ids AS (DELETE FROM dozor_request q USING old WHERE q.key = old.key AND q.id = old.id RETURNING 1),
    seen AS MATERIALIZED (SELECT key, token FROM dozor_record r
      WHERE is_blank AND $LEASE IS NULL AND $NO_REQUESTS LIMIT $PAGE),
    unchanged AS MATERIALIZED (SELECT found.key FROM seen, LATERAL (SELECT key FROM dozor_record r
      WHERE r.key = seen.key AND r.token = seen.token AND is_blank IS TRUE FOR UPDATE SKIP LOCKED) found),
    records AS (DELETE FROM dozor_record r USING unchanged WHERE r.key = unchanged.key RETURNING 1)
    SELECT (SELECT count(*) FROM ids) + (SELECT count(*) FROM records) AS count]],
  enter = [[WITH others AS (DELETE FROM dozor_lease WHERE $3::boolean AND id <> $1::bigint)
    INSERT INTO dozor_lease (id, holder, timeline) VALUES ($1, $2::bytea, $TIMELINE) ON CONFLICT DO NOTHING]],
  renew = [[WITH mine AS (UPDATE dozor_lease SET beat = beat + 1, holder = $2::bytea, cut = $3::text
      WHERE id = $1::bigint AND timeline = $TIMELINE RETURNING id)
    SELECT id, holder, beat, cut, EXISTS (SELECT FROM mine) AS renewed, server.timeline
      FROM (SELECT $TIMELINE_NUMBER AS timeline) server LEFT JOIN dozor_lease ON true ORDER BY id]],
  expire = "DELETE FROM dozor_lease WHERE id = $1::bigint AND beat = $2::bigint RETURNING id",
  leave = "DELETE FROM dozor_lease WHERE id = $1::bigint",
}

return M
