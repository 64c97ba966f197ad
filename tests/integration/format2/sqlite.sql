-- sqlite.sql - a store of format 2. A build of dozor 0.2.0 ran write.lua, the value of boxes/damaged was then overwritten by hand,
-- and `sqlite3 write.db .dump` printed the rest of this file.
PRAGMA journal_mode = WAL; -- added by hand, because a dump omits it
PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE dozor_store(
  format,
  id,
  token,
  seq
);
INSERT INTO dozor_store VALUES(2,'70c07e1d52e890ffc84460227421bc0c',18,1);
CREATE TABLE dozor_record (key BLOB PRIMARY KEY, lease INTEGER, token INTEGER NOT NULL, version INTEGER NOT NULL DEFAULT 0, mark TEXT, alarm_at INTEGER, purge_at INTEGER NOT NULL DEFAULT 0, supervisor TEXT, id TEXT, updated_at INTEGER, size INTEGER, header TEXT, alarms BLOB, args BLOB, state TEXT) WITHOUT ROWID;
INSERT INTO dozor_record VALUES(X'626f7865732f6125324662253235ff',NULL,6,1,NULL,NULL,0,'boxes','a/b%%FF',1798309344,74,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":"an id that is not UTF-8","changes":1,"rings":0}');
INSERT INTO dozor_record VALUES(X'626f7865732f616c77617973',NULL,13,0,'always',NULL,0,'boxes','always',NULL,NULL,NULL,NULL,X'92a6616c77617973a66c6162656cff',NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f626f786564',NULL,2,1,NULL,NULL,0,'boxes','boxed',1798309344,71,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":[{"$int64":"-9007199254740993"},{"$uint64":"18446744073709551615"}],"changes":1,"rings":0}');
INSERT INTO dozor_record VALUES(X'626f7865732f6279746573',NULL,3,1,NULL,NULL,0,'boxes','bytes',1798309344,77,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":{"$pairs":[[2,{"$bytes":"fffe"}],[3,{"$bytes":"eda080"}],[1,{"$bytes":"610062"}],[{"$bytes":"00"},"''"],[4,"\\u0000"]]},"changes":1}');
INSERT INTO dozor_record VALUES(X'626f7865732f64616d61676564',NULL,9,1,NULL,NULL,0,'boxes','damaged',1798309344,51,NULL,NULL,NULL,'"damaged"');
INSERT INTO dozor_record VALUES(X'626f7865732f64656570',NULL,5,1,NULL,NULL,0,'boxes','deep',1798309344,117,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[["bottom"]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]],"changes":1}');
INSERT INTO dozor_record VALUES(X'626f7865732f647565',NULL,18,1,NULL,1798309346628,0,'boxes','due',1798309345,44,'["box",1,["value","changes","rings"]]',X'81a364756581a26174cf000001a2b396fd44',NULL,'{"changes":1,"rings":0}');
INSERT INTO dozor_record VALUES(X'626f7865732f6661696c696e67',NULL,17,4,NULL,4398046511104,0,'boxes','failing',1798309345,44,'["box",1,["value","changes","rings"]]',X'84a46f6e636582a26174cf0000040000000000a5747269657301a5747269657382a26174cf0000040000000000a57472696573cd012ca5747769636582a26174cf0000040000000000a5747269657302aa227472696573223a39ff82a26174cf0000040000000000a5747269657301',NULL,'{"rings":0,"changes":4}');
INSERT INTO dozor_record VALUES(X'626f7865732f6a736f6e',NULL,4,1,NULL,NULL,0,'boxes','json',1798309344,72,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":{"list":[],"null":null,"map":{}},"changes":1,"rings":0}');
INSERT INTO dozor_record VALUES(X'626f7865732f6b657973',NULL,8,1,NULL,NULL,0,'boxes','keys',1798309344,82,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":{"1":3,"$pairs":[["$bytes","00"],[3,"c"],[1,"a"],[true,2],[1.5,1]]},"changes":1,"rings":0}');
INSERT INTO dozor_record VALUES(X'626f7865732f6c61746572',NULL,12,1,NULL,4398046511104,0,'boxes','later',1798309344,44,'["box",1,["value","changes","rings"]]',X'81a56c6174657281a26174cf0000040000000000',NULL,'{"changes":1,"rings":0}');
INSERT INTO dozor_record VALUES(X'626f7865732f6e756d62657273',NULL,1,1,NULL,NULL,0,'boxes','numbers',1798309344,123,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":[{"$number":"nan"},{"$number":"inf"},{"$number":"-inf"},4.94065645841247e-324,1.7976931348623157e+308,0.30000000000000004,9007199254740992,-9223372036854775808],"changes":1}');
INSERT INTO dozor_record VALUES(X'626f7865732f6f6e6c795f72656164',NULL,11,1,NULL,NULL,0,'boxes','only_read',1798309344,NULL,NULL,NULL,NULL,NULL);
INSERT INTO dozor_record VALUES(X'626f7865732f70616964',NULL,10,1,NULL,NULL,0,'boxes','paid',1798309344,51,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":1,"changes":1,"rings":0}');
INSERT INTO dozor_record VALUES(X'626f7865732f706c61696e',NULL,7,1,NULL,NULL,0,'boxes','plain',1798309344,91,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"rings":0,"value":{"cents":1250,"customer":"Zoë","lines":["a","b"],"paid":false},"changes":1}');
INSERT INTO dozor_record VALUES(X'626f7865732f73746f70706564',NULL,14,1,'stopped',NULL,0,'boxes','stopped',1798309344,51,'["box",1,["value","changes","rings"]]',NULL,NULL,'{"value":1,"changes":1,"rings":0}');
INSERT INTO dozor_record VALUES(X'7061796f7574732f737475636b',NULL,16,6,NULL,1798309347593,0,'payouts','stuck',1798309345,434,'["payout",1,{}]',X'81a8776f726b666c6f7782a5747269657302a26174cf000001a2b3970109',NULL,'{"workflow":{"error":{"message":"...t/verdict/tests/integration/format2/behaviors/payout.lua:7: the bank is down","code":"error"},"step":"pay","failures":2,"status":"waiting","dozor_history":{"signals":{},"input":{},"steps":[{"name":"pay","error":{"message":"...t/verdict/tests/integration/format2/behaviors/payout.lua:7: the bank is down","code":"error"},"attempts":2,"began_at":1798309344586,"status":"waiting","wake_at":1798309347593,"kind":"step"}],"key":"7bffbbe5b13c5e6fb5f0f268542702d5","version":1}}}');
INSERT INTO dozor_record VALUES(X'7061796f7574732f77616974696e67',NULL,15,2,NULL,NULL,0,'payouts','waiting',1798309344,203,'["payout",1,{}]',NULL,NULL,'{"workflow":{"step":"approval","dozor_history":{"key":"8571309f1cd078ee1ff8736e11a8aad3","input":{},"signals":{},"version":1,"steps":[{"kind":"wait","name":"approval","attempts":0,"status":"waiting","began_at":1798309344554}]},"status":"waiting"}}');
CREATE TABLE dozor_request (key BLOB, id BLOB, expires_at INTEGER NOT NULL, reply BLOB NOT NULL, PRIMARY KEY (key, id)) WITHOUT ROWID;
INSERT INTO dozor_request VALUES(X'006d61696c626f7865732f61',X'6d61696c',1798395745611,X'');
INSERT INTO dozor_request VALUES(X'626f7865732f6f6e6c795f72656164',X'72656164',1798395744433,X'93c382a572696e677300a76368616e67657300cf0000afe444b6a3e0');
INSERT INTO dozor_request VALUES(X'626f7865732f70616964',X'7061796d656e7400ff',1798395744419,X'93c301cf001a1c5a42a0b6a9');
CREATE TABLE dozor_message (is_parked INTEGER DEFAULT 0, receiver BLOB, seq INTEGER, sender BLOB NOT NULL, id BLOB NOT NULL, created_at INTEGER NOT NULL, attempts INTEGER, retry_at INTEGER, cause TEXT, body BLOB NOT NULL, PRIMARY KEY (is_parked, receiver, seq)) WITHOUT ROWID;
INSERT INTO dozor_message VALUES(0,X'6d61696c626f7865732f61',1,X'31666138333963633936383762372d31613336323063653166653432622d31',X'31666138333963633936383762372d31613336323063653166653432622d31',1798309345611,NULL,NULL,NULL,X'81a576616c7565a961206d657373616765');
CREATE INDEX dozor_record_always ON dozor_record (coalesce(lease, 0), key) WHERE mark = 'always';
CREATE INDEX dozor_record_alarm ON dozor_record (alarm_at) WHERE alarm_at IS NOT NULL AND mark IS NULL;
CREATE INDEX dozor_record_blank ON dozor_record (purge_at) WHERE size IS NULL AND alarms IS NULL AND mark IS NULL;
CREATE INDEX dozor_record_name ON dozor_record (supervisor, id);
CREATE INDEX dozor_request_expiry ON dozor_request (expires_at);
CREATE INDEX dozor_message_lane ON dozor_message (receiver, sender, seq) WHERE attempts IS NOT NULL;
CREATE INDEX dozor_message_head ON dozor_message (receiver, retry_at) WHERE retry_at IS NOT NULL;
CREATE INDEX dozor_message_retry ON dozor_message (retry_at, receiver) WHERE retry_at IS NOT NULL;
CREATE VIEW dozor_state AS SELECT supervisor, id, json_extract(header, '$[0]') AS behavior, json_extract(header, '$[1]') AS version, state, datetime(updated_at, 'unixepoch') AS updated_at FROM dozor_record WHERE header IS NOT NULL;
COMMIT;
