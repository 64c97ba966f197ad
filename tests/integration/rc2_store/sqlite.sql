-- sqlite.sql - a store that dozor 1.0.0-rc.2 has filled with write.lua. The value of boxes/damaged and the expiry of the request ids
-- were then overwritten by hand, and `sqlite3 write.db .dump` printed the rest of this file.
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
INSERT INTO dozor_store VALUES(4,'f8e73e0be0169881fc2ef352ac1946df',23,1,'1.0');
CREATE TABLE dozor_record ( key BLOB NOT NULL PRIMARY KEY, lease INTEGER, token INTEGER NOT NULL, version INTEGER NOT NULL DEFAULT 0, mark TEXT, alarm_at INTEGER, purge_at INTEGER NOT NULL DEFAULT 0, supervisor TEXT, id TEXT, updated_at INTEGER, size INTEGER, header TEXT, alarms BLOB, args BLOB, state TEXT, failing_alarms INTEGER, history_id BLOB, history_seq INTEGER, receipts BLOB, flag TEXT AS (coalesce(CASE WHEN state GLOB '*"failure":*' AND json_valid(state) THEN json_extract(state, '$.workflow.dozor' || '_run.failure') END, CASE WHEN size > 819200 THEN 'large' END)));
INSERT INTO dozor_record VALUES(X'626f7865732f6b657973',NULL,23,1,NULL,NULL,0,'boxes','keys',1798757706,82,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"changes":1,"rings":0,"value":{"1":3,"$pairs":[[true,2],[3,"c"],["$bytes","00"],[1,"a"],[1.5,1]]}}',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f64656570',NULL,22,1,NULL,NULL,0,'boxes','deep',1798757706,117,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[["bottom"]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]],"changes":1}',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6279746573',NULL,23,1,NULL,NULL,0,'boxes','bytes',1798757706,77,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"changes":1,"rings":0,"value":{"$pairs":[[2,{"$bytes":"fffe"}],[{"$bytes":"00"},"''"],[3,{"$bytes":"eda080"}],[1,{"$bytes":"610062"}],[4,"\\u0000"]]}}',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6a736f6e',NULL,22,1,NULL,NULL,0,'boxes','json',1798757706,72,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":{"null":null,"map":{},"list":[]},"changes":1}',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f706c61696e',NULL,23,1,NULL,NULL,0,'boxes','plain',1798757706,91,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"changes":1,"rings":0,"value":{"paid":false,"customer":"Zoë","lines":["a","b"],"cents":1250}}',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6125324662253235ff',NULL,22,1,NULL,NULL,0,'boxes','a/b%%FF',1798757706,74,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":"an id that is not UTF-8","changes":1}',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6e756d62657273',NULL,23,1,NULL,NULL,0,'boxes','numbers',1798757706,753,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"changes":1,"rings":0,"value":[{"$number":"nan"},{"$number":"inf"},{"$number":"-inf"},5e-324,1.7976931348623157e+308,0.30000000000000004,9007199254740992,-9223372036854775808]}',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f626f786564',NULL,22,1,NULL,NULL,0,'boxes','boxed',1798757706,71,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":[{"$int64":"-9007199254740993"},{"$uint64":"18446744073709551615"}],"changes":1}',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f64616d61676564',NULL,23,1,NULL,NULL,0,'boxes','damaged',1798757706,51,NULL,NULL,NULL,'"damaged"',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f70616964',NULL,22,1,NULL,NULL,0,'boxes','paid',1798757706,51,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":1,"changes":1}',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6f6e6c795f72656164',NULL,23,1,NULL,NULL,0,'boxes','only_read',1798757706,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6c61746572',NULL,22,1,NULL,4398046511104,0,'boxes','later',1798757706,44,'["box",1,["value","changes","rings"]]',X'81a56c6174657281a26174cf0000040000000000',NULL,'{"rings":0,"changes":1}',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f616c77617973',NULL,23,0,'always',NULL,0,'boxes','always',NULL,NULL,NULL,NULL,X'92a6616c77617973a66c6162656cff',NULL,NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f73746f70706564',NULL,15,1,'stopped',NULL,0,'boxes','stopped',1798757706,51,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":1,"changes":1}',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'7061796f7574732f77616974696e67',NULL,19,1,NULL,NULL,0,'payouts','waiting',1798757706,316,'["payout",1,{}]',NULL,NULL,'{"workflow":{"dozor_run":{"last_signal":0,"signal_bytes":0,"bytes":80,"steps":0,"first_seq":1,"key":"b3a099da6913d8f565b66c0f87d3969c","trace":"00-4881ba94f5935797d9df575a3c4a7670-27e187b711f927dc-00","rows":1,"step":{"next":1,"name":"approval","tasks":{},"began_at":1798757706690,"kind":"wait"},"number":1,"signals":0},"status":"waiting","step":"approval","began_at":1798757706681}}',NULL,X'31643265313137306562306532322d31346330366438353866313131372d31',1,NULL);
INSERT INTO dozor_record VALUES(X'7061796f7574732f737475636b',NULL,18,5,NULL,1798757710135,0,'payouts','stuck',1798757708,585,'["payout",1,{}]',X'81a8776f726b666c6f7784a573696e6365cf000001a2ce506bd8a5747269657302a26174cf000001a2ce507937a56361757365d93a74686520737465702027706179273a202e2f6265686176696f72732f7061796f75742e6c75613a373a207468652062616e6b20697320646f776e',NULL,'{"workflow":{"dozor_run":{"first_seq":1,"wake_at":1798757710135,"bytes":80,"trace":"00-25cfc3c7ddca09f171cac290c28a323e-3819761532619b3c-00","step":{"began_at":1798757706710,"kind":"step","name":"pay","error_index":1,"tasks":[{"began_at":1798757706710,"failures":2,"wake_at":1798757710135,"state":"waiting","index":1,"attempts":2,"attempted_at":1798757708064}],"error":{"code":"error","message":"./behaviors/payout.lua:7: the bank is down"},"next":2},"key":"a955d6d30eb6987beff9db444188512f","signals":0,"last_signal":0,"signal_bytes":0,"rows":1,"number":1,"steps":0},"failures":2,"status":"waiting","began_at":1798757706710,"error":{"code":"error","message":"./behaviors/payout.lua:7: the bank is down"},"step":"pay"}}',1,X'31663638366562663163616539322d31323434313033653130393164332d31',1,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6661696c696e67',NULL,23,4,NULL,4398046511104,0,'boxes','failing',1798757708,44,'["box",1,["value","changes","rings"]]',X'84a46f6e636583a5747269657301a26174cf0000040000000000a573696e6365cf000001a2ce50714fa5747269657383a57472696573cd012ca26174cf0000040000000000a573696e6365cf000001a2ce50715ea5747769636583a5747269657302a26174cf0000040000000000a573696e6365cf000001a2ce50714faa227472696573223a39ff83a5747269657301a26174cf0000040000000000a573696e6365cf000001a2ce50714e',NULL,'{"changes":4,"rings":0}',2,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f647565',NULL,22,1,NULL,1798757709160,0,'boxes','due',1798757708,44,'["box",1,["value","changes","rings"]]',X'81a364756581a26174cf000001a2ce507568',NULL,'{"rings":0,"changes":1}',NULL,NULL,NULL,NULL);
CREATE TABLE dozor_request (key BLOB, id BLOB, expires_at INTEGER NOT NULL, reply BLOB NOT NULL, PRIMARY KEY (key, id)) WITHOUT ROWID;
INSERT INTO dozor_request VALUES(X'006d61696c626f7865732f61',X'6d61696c',4398046511104,X'0137393838353032303533333833393630');
INSERT INTO dozor_request VALUES(X'626f7865732f6f6e6c795f72656164',X'72656164',4398046511104,X'93c382a76368616e67657300a572696e677300cf0000afe444b6a3e0');
INSERT INTO dozor_request VALUES(X'626f7865732f70616964',X'7061796d656e7400ff',4398046511104,X'93c301cf001a1c5a42a0b6a9');
CREATE TABLE dozor_message ( is_parked INTEGER NOT NULL DEFAULT 0, receiver BLOB NOT NULL, seq INTEGER PRIMARY KEY, sender BLOB NOT NULL, id BLOB NOT NULL, created_at INTEGER NOT NULL, attempts INTEGER, retry_at INTEGER, cause TEXT, body BLOB NOT NULL);
INSERT INTO dozor_message VALUES(0,X'6d61696c626f7865732f61',1,X'31343132373362333032633739372d316538663731326332643962362d31',X'31343132373362333032633739372d316538663731326332643962362d31',1798757708127,NULL,NULL,NULL,X'81a576616c7565a961206d657373616765');
CREATE TABLE dozor_history_row (history_id BLOB NOT NULL, seq INTEGER NOT NULL, at INTEGER NOT NULL, expires_at INTEGER, size INTEGER NOT NULL, data TEXT NOT NULL, PRIMARY KEY (history_id, seq));
INSERT INTO dozor_history_row VALUES(X'31643265313137306562306532322d31346330366438353866313131372d31',1,1798757706691,NULL,80,'{"run":1,"input":{},"trace_id":"4881ba94f5935797d9df575a3c4a7670","version":1,"type":"start"}');
INSERT INTO dozor_history_row VALUES(X'31663638366562663163616539322d31323434313033653130393164332d31',1,1798757706710,NULL,80,'{"version":1,"run":1,"trace_id":"25cfc3c7ddca09f171cac290c28a323e","input":{},"type":"start"}');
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
