-- sqlite.sql - a store of format 3. A build of dozor 0.3.0 ran write.lua. The value of boxes/damaged and the expiry of the request ids
-- were then overwritten by hand, and `sqlite3 write.db .dump` printed the rest of this file.
PRAGMA journal_mode = WAL; -- added by hand, because a dump omits it
PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE dozor_store(
  format,
  id,
  token,
  seq
);
INSERT INTO dozor_store VALUES(3,'2244966413efb336eb146691cd89de13',25,2);
CREATE TABLE dozor_record (key BLOB NOT NULL PRIMARY KEY, lease INTEGER, token INTEGER NOT NULL, version INTEGER NOT NULL DEFAULT 0, mark TEXT, alarm_at INTEGER, purge_at INTEGER NOT NULL DEFAULT 0, supervisor TEXT, id TEXT, updated_at INTEGER, size INTEGER, header TEXT, alarms BLOB, args BLOB, state TEXT, failing_alarms INTEGER, history_id BLOB, history_seq INTEGER);
INSERT INTO dozor_record VALUES(X'626f7865732f706c61696e',NULL,25,1,NULL,NULL,0,'boxes','plain',1798596420,91,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":{"lines":["a","b"],"cents":1250,"customer":"Zoë","paid":false},"changes":1}',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6125324662253235ff',NULL,24,1,NULL,NULL,0,'boxes','a/b%%FF',1798596420,74,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":"an id that is not UTF-8","changes":1,"rings":0}',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6e756d62657273',NULL,25,1,NULL,NULL,0,'boxes','numbers',1798596420,753,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":[{"$number":"nan"},{"$number":"inf"},{"$number":"-inf"},4.94065645841247e-324,1.7976931348623157e+308,0.30000000000000004,9007199254740992,-9223372036854775808],"changes":1}',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f626f786564',NULL,24,1,NULL,NULL,0,'boxes','boxed',1798596420,71,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":[{"$int64":"-9007199254740993"},{"$uint64":"18446744073709551615"}],"changes":1,"rings":0}',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6b657973',NULL,25,1,NULL,NULL,0,'boxes','keys',1798596420,82,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":{"1":3,"$pairs":[["$bytes","00"],[true,2],[3,"c"],[1,"a"],[1.5,1]]},"changes":1}',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6a736f6e',NULL,24,1,NULL,NULL,0,'boxes','json',1798596420,72,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":{"list":[],"null":null,"map":{}},"changes":1,"rings":0}',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f64656570',NULL,25,1,NULL,NULL,0,'boxes','deep',1798596420,117,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[["bottom"]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]],"changes":1}',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6279746573',NULL,24,1,NULL,NULL,0,'boxes','bytes',1798596420,77,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":{"$pairs":[[2,{"$bytes":"fffe"}],[3,{"$bytes":"eda080"}],[1,{"$bytes":"610062"}],[{"$bytes":"00"},"''"],[4,"\\u0000"]]},"changes":1,"rings":0}',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f64616d61676564',NULL,25,1,NULL,NULL,0,'boxes','damaged',1798596420,51,NULL,NULL,NULL,'"damaged"',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f70616964',NULL,24,1,NULL,NULL,0,'boxes','paid',1798596420,51,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":1,"changes":1,"rings":0}',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6f6e6c795f72656164',NULL,25,1,NULL,NULL,0,'boxes','only_read',1798596420,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f6c61746572',NULL,24,1,NULL,4398046511104,0,'boxes','later',1798596420,44,'["box",1,["value","changes","rings"]]',X'81a56c6174657281a26174cf0000040000000000',NULL,'{"changes":1,"rings":0}',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f616c77617973',NULL,25,0,'always',NULL,0,'boxes','always',NULL,NULL,NULL,NULL,X'92a6616c77617973a66c6162656cff',NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f73746f70706564',NULL,15,1,'stopped',NULL,0,'boxes','stopped',1798596420,51,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":1,"changes":1,"rings":0}',NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'7061796f7574732f77616974696e67',NULL,19,1,NULL,NULL,0,'payouts','waiting',1798596420,316,'["payout",1,{}]',NULL,NULL,'{"workflow":{"step":"approval","began_at":1798596420885,"dozor_run":{"signals":0,"step":{"kind":"wait","next":1,"began_at":1798596420890,"tasks":{},"name":"approval"},"steps":0,"bytes":80,"rows":1,"first_seq":1,"number":1,"trace":"00-b64f8ad78408ca64cb9eac65e8bc7233-4ae828ca10feb31b-00","signal_bytes":0,"last_signal":0,"key":"74c1a53d89ade49f522ad419f55bfe75"},"status":"waiting"}}',NULL,X'31643835373633333637346463652d333062323635643835623331372d31',1);
INSERT INTO dozor_record VALUES(X'7061796f7574732f717565756564',1,21,2,NULL,NULL,0,'payouts','queued',1798596422,316,'["payout",1,{}]',NULL,NULL,'{"workflow":{"dozor_run":{"signal_bytes":0,"last_signal":0,"steps":0,"first_seq":1,"signals":0,"rows":1,"step":{"began_at":1798596420897,"tasks":{},"name":"approval","next":1,"kind":"wait"},"number":1,"key":"5679101f9e807b31d987a48467415e4b","trace":"00-9488921d45d5975b028d3a32870c5033-8e356ce124632ef4-00","bytes":80},"status":"waiting","step":"approval","began_at":1798596420896}}',NULL,X'31353230336637633161323262362d31373630306634656432666539662d31',1);
INSERT INTO dozor_record VALUES(X'7061796f7574732f737475636b',NULL,19,5,NULL,1798596424125,0,'payouts','stuck',1798596422,585,'["payout",1,{}]',X'81a8776f726b666c6f7784a573696e6365cf000001a2c4b36525a5747269657302a26174cf000001a2c4b371bda56361757365d93a74686520737465702027706179273a202e2f6265686176696f72732f7061796f75742e6c75613a373a207468652062616e6b20697320646f776e',NULL,'{"workflow":{"failures":2,"step":"pay","began_at":1798596420900,"dozor_run":{"signals":0,"step":{"kind":"step","next":2,"began_at":1798596420900,"name":"pay","error_index":1,"tasks":[{"failures":2,"attempts":2,"index":1,"began_at":1798596420900,"state":"waiting","wake_at":1798596424125,"attempted_at":1798596422089}],"error":{"code":"error","message":"./behaviors/payout.lua:7: the bank is down"}},"steps":0,"bytes":80,"rows":1,"wake_at":1798596424125,"first_seq":1,"number":1,"trace":"00-c324422e94f41ac9e00524b06f9bf04e-3fdefa9c7c81a884-00","signal_bytes":0,"last_signal":0,"key":"1e55d80e7690375b57f4b6f0bd5e33cf"},"status":"waiting","error":{"code":"error","message":"./behaviors/payout.lua:7: the bank is down"}}}',1,X'31643835373633333637346463652d333062323635643835623331372d32',1);
INSERT INTO dozor_record VALUES(X'626f7865732f6661696c696e67',NULL,24,4,NULL,4398046511104,0,'boxes','failing',1798596422,44,'["box",1,["value","changes","rings"]]',X'84a5747269657383a26174cf0000040000000000a57472696573cd012ca573696e6365cf000001a2c4b369e1aa227472696573223a39ff83a26174cf0000040000000000a5747269657301a573696e6365cf000001a2c4b369dfa5747769636583a26174cf0000040000000000a5747269657302a573696e6365cf000001a2c4b369dea46f6e636583a26174cf0000040000000000a5747269657301a573696e6365cf000001a2c4b369df',NULL,'{"changes":4,"rings":0}',2,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f647565',NULL,25,1,NULL,1798596423116,0,'boxes','due',1798596422,44,'["box",1,["value","changes","rings"]]',X'81a364756581a26174cf000001a2c4b36dcc',NULL,'{"rings":0,"changes":1}',NULL,NULL,NULL);
CREATE TABLE dozor_request (key BLOB, id BLOB, expires_at INTEGER NOT NULL, reply BLOB NOT NULL, PRIMARY KEY (key, id)) WITHOUT ROWID;
INSERT INTO dozor_request VALUES(X'006d61696c626f7865732f61',X'6d61696c',4398046511104,X'0137393838353032303533333833393630');
INSERT INTO dozor_request VALUES(X'626f7865732f6f6e6c795f72656164',X'72656164',4398046511104,X'93c382a572696e677300a76368616e67657300cf0000afe444b6a3e0');
INSERT INTO dozor_request VALUES(X'626f7865732f70616964',X'7061796d656e7400ff',4398046511104,X'93c301cf001a1c5a42a0b6a9');
CREATE TABLE dozor_message (is_parked INTEGER NOT NULL DEFAULT 0, receiver BLOB NOT NULL, seq INTEGER PRIMARY KEY, sender BLOB NOT NULL, id BLOB NOT NULL, created_at INTEGER NOT NULL, attempts INTEGER, retry_at INTEGER, cause TEXT, body BLOB NOT NULL);
INSERT INTO dozor_message VALUES(0,X'7061796f7574732f717565756564',1,X'7061796f7574732f717565756564',X'7175657565642063616c6c',1798596422106,NULL,NULL,NULL,X'83a76d65737361676581a67369676e616ca8617070726f76616cc3a463616c6ca36b6579d9203536373931303166396538303762333164393837613438343637343135653462');
INSERT INTO dozor_message VALUES(0,X'6d61696c626f7865732f61',2,X'31333464333265353830376361652d633836366433346665623033372d31',X'31333464333265353830376361652d633836366433346665623033372d31',1798596422113,NULL,NULL,NULL,X'81a576616c7565a961206d657373616765');
CREATE TABLE dozor_history_row (history_id BLOB NOT NULL, seq INTEGER NOT NULL, at INTEGER NOT NULL, expires_at INTEGER, size INTEGER NOT NULL, data TEXT NOT NULL, PRIMARY KEY (history_id, seq));
INSERT INTO dozor_history_row VALUES(X'31643835373633333637346463652d333062323635643835623331372d31',1,1798596420890,NULL,80,'{"type":"start","trace_id":"b64f8ad78408ca64cb9eac65e8bc7233","run":1,"input":{},"version":1}');
INSERT INTO dozor_history_row VALUES(X'31353230336637633161323262362d31373630306634656432666539662d31',1,1798596420897,NULL,80,'{"input":{},"run":1,"trace_id":"9488921d45d5975b028d3a32870c5033","type":"start","version":1}');
INSERT INTO dozor_history_row VALUES(X'31643835373633333637346463652d333062323635643835623331372d32',1,1798596420900,NULL,80,'{"type":"start","trace_id":"c324422e94f41ac9e00524b06f9bf04e","run":1,"input":{},"version":1}');
CREATE TABLE dozor_history_expiry (history_id BLOB, through_seq INTEGER, expires_at INTEGER NOT NULL, PRIMARY KEY (history_id, through_seq)) WITHOUT ROWID;
CREATE INDEX dozor_record_always ON dozor_record (coalesce(lease, 0), key) WHERE mark = 'always';
CREATE INDEX dozor_record_alarm ON dozor_record (alarm_at, key) WHERE alarm_at IS NOT NULL AND (mark IS NULL OR mark = 'always');
CREATE INDEX dozor_record_failing ON dozor_record (failing_alarms, key) WHERE failing_alarms IS NOT NULL AND (mark IS NULL OR mark = 'always');
CREATE INDEX dozor_record_blank ON dozor_record (purge_at) WHERE size IS NULL AND alarms IS NULL AND mark IS NULL;
CREATE INDEX dozor_record_name ON dozor_record (supervisor, id);
CREATE INDEX dozor_request_expiry ON dozor_request (expires_at);
CREATE INDEX dozor_message_order ON dozor_message (is_parked, receiver, seq);
CREATE INDEX dozor_message_lane ON dozor_message (receiver, sender, seq) WHERE attempts IS NOT NULL;
CREATE INDEX dozor_message_head ON dozor_message (receiver, retry_at) WHERE retry_at IS NOT NULL;
CREATE INDEX dozor_message_retry ON dozor_message (retry_at, receiver) WHERE retry_at IS NOT NULL;
CREATE INDEX dozor_message_postponed ON dozor_message (receiver) WHERE attempts = 0 AND retry_at > seq;
CREATE INDEX dozor_history_row_due ON dozor_history_row (expires_at) WHERE expires_at IS NOT NULL;
CREATE INDEX dozor_history_due ON dozor_history_expiry (expires_at);
CREATE VIEW dozor_history AS SELECT supervisor, id, seq, strftime('%Y-%m-%d %H:%M:%f', at / 1000.0, 'unixepoch') AS at, json_extract(data, '$.type') AS type, data FROM dozor_record CROSS JOIN dozor_history_row USING (history_id);
CREATE VIEW dozor_state AS SELECT supervisor, id, json_extract(header, '$[0]') AS behavior, json_extract(header, '$[1]') AS version, state, datetime(updated_at, 'unixepoch') AS updated_at FROM dozor_record WHERE header IS NOT NULL;
COMMIT;
