-- sqlite.sql - a store of format 4. A build of dozor 1.0.0-rc.1 ran write.lua, and `sqlite3 write.db .dump` printed this file.
-- Two times were changed by hand, so that the date does not matter: the request ids expire at 2^42 ms, and the alarm of
-- accounts/due is at 2^40 ms (in `alarm_at` and in `alarms`). Do not write this file again with a later version.
PRAGMA journal_mode = WAL; -- added by hand, because a dump omits it
PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE dozor_store(
  format,
  id,
  token,
  seq,
  oldest_version TEXT
);
INSERT INTO dozor_store VALUES(4,'d2824741da3249be1aaa763aeda78cd8',7,1,'1.0');
CREATE TABLE dozor_record ( key BLOB NOT NULL PRIMARY KEY, lease INTEGER, token INTEGER NOT NULL, version INTEGER NOT NULL DEFAULT 0, mark TEXT, alarm_at INTEGER, purge_at INTEGER NOT NULL DEFAULT 0, supervisor TEXT, id TEXT, updated_at INTEGER, size INTEGER, header TEXT, alarms BLOB, args BLOB, state TEXT, failing_alarms INTEGER, history_id BLOB, history_seq INTEGER, receipts BLOB, flag TEXT AS (coalesce(CASE WHEN state GLOB '*"failure":*' AND json_valid(state) THEN json_extract(state, '$.workflow.dozor' || '_run.failure') END, CASE WHEN size > 819200 THEN 'large' END)));
INSERT INTO dozor_record VALUES(X'7061796f7574732f77616974696e67',NULL,7,2,NULL,NULL,0,'payouts','waiting',1798692529,317,'["payout",1,{}]',NULL,NULL,'{"workflow":{"step":"approval","dozor_run":{"step":{"next":1,"name":"approval","kind":"wait","tasks":{},"began_at":1798692529645},"signals":0,"trace":"00-4a8a9009ee6f6bd98b0a84c64414e223-91c4a8d8540fd5b3-00","first_seq":1,"key":"bd478bb9870c1eccc771074b06ace66b","number":1,"bytes":232,"steps":1,"last_signal":0,"signal_bytes":0,"rows":2},"began_at":1798692529624,"status":"waiting"}}',NULL,X'393537323133336534336362622d633736313637343963316534622d31',2,NULL);
INSERT INTO dozor_record VALUES(X'6163636f756e74732f616e6e',NULL,6,1,NULL,NULL,0,'accounts','ann',1798692529,52,'["account",1,["balance","reminders"]]',NULL,NULL,'{"reminders":{},"balance":1700}',NULL,X'31316435306662333633663533662d663962316532323534333630362d31',1,NULL);
INSERT INTO dozor_record VALUES(X'6163636f756e74732f6c61746572',NULL,7,1,NULL,4398046511104,0,'accounts','later',1798692529,50,'["account",1,["balance","reminders"]]',X'81a872656d696e64657282a26174cf0000040000000000a76d657373616765b581a672656d696e64ac706179207468652072656e74',NULL,'{"balance":0,"reminders":{}}',NULL,X'393537323133336534336362622d633736313637343963316534622d32',1,NULL);
INSERT INTO dozor_record VALUES(X'6163636f756e74732f647565',NULL,6,1,NULL,1099511627776,0,'accounts','due',1798692529,50,'["account",1,["balance","reminders"]]',X'81a872656d696e64657282a26174cf0000010000000000a76d657373616765b581a672656d696e64ac706179207468652072656e74',NULL,'{"reminders":{},"balance":0}',NULL,X'31316435306662333633663533662d663962316532323534333630362d32',1,NULL);
INSERT INTO dozor_record VALUES(X'6163636f756e74732f626f62',NULL,7,1,NULL,NULL,0,'accounts','bob',1798692529,50,'["account",1,["balance","reminders"]]',NULL,NULL,'{"balance":50,"reminders":{}}',NULL,X'393537323133336534336362622d633736313637343963316534622d33',1,X'95b392cf001b7093aedbaecfcf0015f506dd4d6f6201a392c332ce0009625800');
CREATE TABLE dozor_request (key BLOB, id BLOB, expires_at INTEGER NOT NULL, reply BLOB NOT NULL, PRIMARY KEY (key, id)) WITHOUT ROWID;
INSERT INTO dozor_request VALUES(X'00736176696e67732f616e6e',X'696e746572657374',4398046511104,X'0135323535383133393835313936303935');
INSERT INTO dozor_request VALUES(X'6163636f756e74732f616e6e',X'73616c617279',4398046511104,X'93c3cd06a4cf00052f7d6c8998e9');
CREATE TABLE dozor_message ( is_parked INTEGER NOT NULL DEFAULT 0, receiver BLOB NOT NULL, seq INTEGER PRIMARY KEY, sender BLOB NOT NULL, id BLOB NOT NULL, created_at INTEGER NOT NULL, attempts INTEGER, retry_at INTEGER, cause TEXT, body BLOB NOT NULL);
INSERT INTO dozor_message VALUES(0,X'736176696e67732f616e6e',1,X'31346265333261656662613435652d31373530373730613963623830372d31',X'31346265333261656662613435652d31373530373730613963623830372d31',1798692529658,NULL,NULL,NULL,X'81a76465706f7369741e');
CREATE TABLE dozor_history_row (history_id BLOB NOT NULL, seq INTEGER NOT NULL, at INTEGER NOT NULL, expires_at INTEGER, size INTEGER NOT NULL, data TEXT NOT NULL, PRIMARY KEY (history_id, seq));
INSERT INTO dozor_history_row VALUES(X'393537323133336534336362622d633736313637343963316534622d31',1,1798692529632,NULL,80,'{"type":"start","input":{},"trace_id":"4a8a9009ee6f6bd98b0a84c64414e223","version":1,"run":1}');
INSERT INTO dozor_history_row VALUES(X'393537323133336534336362622d633736313637343963316534622d31',2,1798692529645,NULL,152,'{"ended_at":1798692529645,"name":"reserve","kind":"step","status":"done","type":"step","attempts":1,"began_at":1798692529632,"trace_id":"4a8a9009ee6f6bd98b0a84c64414e223","result":"write"}');
INSERT INTO dozor_history_row VALUES(X'31316435306662333633663533662d663962316532323534333630362d31',1,1798692529681,NULL,125,'{"changes":{"balance":{"new":1700,"old":0}},"operation":"deposit","type":"call","argument":1700,"sender":"<local@127.0.0.1:0/6068240681437283.4.1>"}');
INSERT INTO dozor_history_row VALUES(X'393537323133336534336362622d633736313637343963316534622d32',1,1798692529691,NULL,62,'{"operation":"remind_at","changes":{},"type":"call","argument":4398046511104}');
INSERT INTO dozor_history_row VALUES(X'31316435306662333633663533662d663962316532323534333630362d32',1,1798692529693,NULL,62,'{"changes":{},"argument":4398046511104,"operation":"remind_at","type":"call"}');
INSERT INTO dozor_history_row VALUES(X'393537323133336534336362622d633736313637343963316534622d33',1,1798692529697,NULL,121,'{"operation":"deposit","changes":{"balance":{"old":0,"new":50}},"type":"call","sender":"<local@127.0.0.1:0/6068240681437283.4.1>","argument":50}');
CREATE TABLE dozor_history_expiry (history_id BLOB, through_seq INTEGER, expires_at INTEGER NOT NULL, PRIMARY KEY (history_id, through_seq)) WITHOUT ROWID;
CREATE INDEX dozor_record_always ON dozor_record (coalesce(lease, 0), key) WHERE mark = 'always';
CREATE INDEX dozor_record_alarm ON dozor_record (alarm_at, key) WHERE alarm_at IS NOT NULL AND (mark IS NULL OR mark = 'always');
CREATE INDEX dozor_record_failing ON dozor_record (failing_alarms, key) WHERE failing_alarms IS NOT NULL AND (mark IS NULL OR mark = 'always');
CREATE INDEX dozor_record_flagged ON dozor_record (flag, key) WHERE flag IS NOT NULL;
CREATE INDEX dozor_record_blank ON dozor_record (purge_at) WHERE size IS NULL AND alarms IS NULL AND mark IS NULL;
CREATE INDEX dozor_record_name ON dozor_record (supervisor, id);
CREATE INDEX dozor_request_expiry ON dozor_request (expires_at);
CREATE INDEX dozor_message_order ON dozor_message (is_parked, receiver, seq);
CREATE INDEX dozor_message_lane ON dozor_message (receiver, sender, seq) WHERE attempts IS NOT NULL;
CREATE INDEX dozor_message_head ON dozor_message (receiver, retry_at) WHERE retry_at IS NOT NULL;
CREATE INDEX dozor_message_retry ON dozor_message (retry_at, receiver) WHERE retry_at IS NOT NULL;
CREATE INDEX dozor_message_postponed ON dozor_message (receiver) WHERE attempts = 0 AND retry_at > seq;
CREATE INDEX dozor_message_interrupted ON dozor_message (receiver, created_at) WHERE attempts > 0 AND attempts < 5 AND cause IS NULL;
CREATE INDEX dozor_history_row_due ON dozor_history_row (expires_at) WHERE expires_at IS NOT NULL;
CREATE INDEX dozor_history_due ON dozor_history_expiry (expires_at);
CREATE VIEW dozor_history AS SELECT supervisor, id, seq, strftime('%Y-%m-%d %H:%M:%f', at / 1000.0, 'unixepoch') AS at, json_extract(data, '$.type') AS type, data FROM dozor_record CROSS JOIN dozor_history_row USING (history_id);
CREATE VIEW dozor_state AS SELECT supervisor, id, json_extract(header, '$[0]') AS behavior, json_extract(header, '$[1]') AS version, CASE WHEN state GLOB '*_run":*' AND json_valid(state) THEN json_remove(state, '$.workflow.dozor' || '_run') ELSE state END AS state, datetime(updated_at, 'unixepoch') AS updated_at FROM dozor_record WHERE header IS NOT NULL;
COMMIT;
