-- postgres.sql - a store that dozor 1.0.0-rc.2 has filled with write.lua. The value of boxes/damaged and the expiry of the request ids
-- were then overwritten by hand, and `pg_dump --no-owner` printed the rest of this file. Comments and settings were removed.
CREATE FUNCTION public.dozor_enqueue(supervisor text, id text, message jsonb, request_id text DEFAULT NULL::text, keep_nulls boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $_$ /* revision 1 */ DECLARE receiver_key bytea := convert_to(replace(replace(supervisor, '%', '%25'), '/', '%2F') || '/' || replace(replace(id, '%', '%25'), '/', '%2F'), 'UTF8'); message_id bytea := convert_to(gen_random_uuid()::text, 'UTF8'); ids_key bytea := decode('00', 'hex') || receiver_key; receipt bytea; problem text := CASE WHEN coalesce(octet_length(supervisor), 0) NOT BETWEEN 1 AND 255 THEN 'supervisor must be 1 to 255 bytes' WHEN coalesce(octet_length(id), 0) NOT BETWEEN 1 AND 255 THEN 'id must be 1 to 255 bytes' WHEN octet_length(request_id) NOT BETWEEN 1 AND 255 THEN 'request_id must be NULL, or 1 to 255 bytes' WHEN message IS NULL THEN 'message must not be NULL' WHEN octet_length(message::text) > 1048576 THEN 'message must be at most 1 MiB' WHEN message @? 'strict $.**{60}' THEN 'message must be nested less than 60 levels deep' END; BEGIN IF problem IS NOT NULL THEN RAISE invalid_parameter_value USING MESSAGE = problem; END IF; IF keep_nulls IS NOT TRUE THEN message := jsonb_strip_nulls(message); END IF; IF request_id IS NOT NULL THEN receipt := decode('02', 'hex') || int8send(jsonb_hash_extended(message, 0)); INSERT INTO dozor_request (key, id, expires_at, reply) VALUES (ids_key, convert_to(request_id, 'UTF8'), (SELECT (extract(epoch FROM now()) * 1000)::bigint) + 86400000, receipt) ON CONFLICT DO NOTHING; IF NOT FOUND THEN INSERT INTO dozor_request (key, id, expires_at, reply) VALUES (ids_key, message_id, 0, ''); IF NOT has_table_privilege('dozor_request', 'SELECT') THEN RETURN; END IF; PERFORM FROM dozor_request r WHERE key = ids_key AND r.id = convert_to(request_id, 'UTF8') AND substr(reply, 1, 1) = substr(receipt, 1, 1) AND reply <> receipt; IF NOT FOUND THEN RETURN; END IF; RAISE unique_violation USING MESSAGE = format( 'id_conflict: the request id %L was already used for a different message', request_id); END IF; END IF; INSERT INTO dozor_message (receiver, sender, id, created_at, is_json, body) VALUES (receiver_key, message_id, message_id, clock_timestamp(), true, convert_to(message::text, 'UTF8')); END$_$;
CREATE TABLE public.dozor_history_row (
    seq bigint NOT NULL,
    at bigint NOT NULL,
    expires_at bigint,
    size bigint NOT NULL,
    history_id bytea NOT NULL,
    data jsonb NOT NULL
);
CREATE TABLE public.dozor_record (
    key bytea NOT NULL,
    lease bigint,
    token bigint NOT NULL,
    version bigint DEFAULT 0 NOT NULL,
    mark text,
    alarm_at bigint,
    alarms bytea,
    args bytea,
    purge_at bigint DEFAULT 0 NOT NULL,
    supervisor text,
    id text,
    updated_at timestamp with time zone,
    size bigint,
    header text,
    state jsonb,
    always_on_lease bigint GENERATED ALWAYS AS (
CASE
    WHEN (mark = 'always'::text) THEN COALESCE(lease, (0)::bigint)
    ELSE NULL::bigint
END) STORED,
    is_blank boolean GENERATED ALWAYS AS (((size IS NULL) AND (alarms IS NULL) AND (mark IS NULL))) STORED,
    failing_alarms bigint,
    history_id bytea,
    history_seq bigint,
    receipts bytea,
    flag text GENERATED ALWAYS AS (COALESCE("left"((((state -> 'workflow'::text) -> ('dozor'::text || '_run'::text)) ->> 'failure'::text), 8),
CASE
    WHEN (size > 819200) THEN 'large'::text
    ELSE NULL::text
END)) STORED
)
WITH (fillfactor='70');
CREATE VIEW public.dozor_history AS
 SELECT dozor_record.supervisor,
    dozor_record.id,
    dozor_history_row.seq,
    to_timestamp((((dozor_history_row.at)::numeric / 1000.0))::double precision) AS at,
    (dozor_history_row.data ->> 'type'::text) AS type,
    dozor_history_row.data
   FROM (public.dozor_record
     JOIN public.dozor_history_row USING (history_id))
  WHERE (NOT dozor_record.is_blank);
CREATE TABLE public.dozor_history_expiry (
    history_id bytea NOT NULL,
    through_seq bigint NOT NULL,
    expires_at bigint NOT NULL,
    purged_seq bigint DEFAULT 0 NOT NULL
);
CREATE TABLE public.dozor_lease (
    id bigint NOT NULL,
    holder bytea NOT NULL,
    timeline text NOT NULL,
    beat bigint DEFAULT 0 NOT NULL,
    cut text DEFAULT ''::text NOT NULL
)
WITH (fillfactor='10');
CREATE TABLE public.dozor_message (
    is_parked boolean DEFAULT false NOT NULL,
    receiver bytea NOT NULL,
    seq bigint NOT NULL,
    sender bytea NOT NULL,
    id bytea NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    attempts bigint,
    retry_at bigint,
    cause text,
    is_json boolean DEFAULT false NOT NULL,
    body bytea NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000', vacuum_truncate='false');
ALTER TABLE public.dozor_message ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.dozor_message_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.dozor_request (
    key bytea NOT NULL,
    id bytea NOT NULL,
    expires_at bigint NOT NULL,
    reply bytea NOT NULL
);
CREATE VIEW public.dozor_state AS
 SELECT dozor_record.supervisor,
    dozor_record.id,
    ((dozor_record.header)::jsonb ->> 0) AS behavior,
    (((dozor_record.header)::jsonb ->> 1))::numeric AS version,
        CASE jsonb_typeof((dozor_record.state -> 'workflow'::text))
            WHEN 'object'::text THEN (dozor_record.state #- ARRAY['workflow'::text, ('dozor'::text || '_run'::text)])
            ELSE dozor_record.state
        END AS state,
    dozor_record.updated_at
   FROM public.dozor_record,
    ( SELECT) read_only
  WHERE ((NOT dozor_record.is_blank) AND (dozor_record.header IS NOT NULL));
CREATE TABLE public.dozor_store (
    format bigint,
    id text,
    oldest_version text
);
ALTER TABLE ONLY public.dozor_store REPLICA IDENTITY FULL;
CREATE SEQUENCE public.dozor_token
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
COPY public.dozor_history_expiry (history_id, through_seq, expires_at, purged_seq) FROM stdin;
\.
COPY public.dozor_history_row (seq, at, expires_at, size, history_id, data) FROM stdin;
1	1798757714230	\N	80	\\x31313035353636343932346232332d31396334636136643030343632372d31	{"run": 1, "type": "start", "input": {}, "version": 1, "trace_id": "354786ee32311462b35d20e88e19c128"}
1	1798757714277	\N	80	\\x31333361653130313535653766332d31333439386636303930643238372d31	{"run": 1, "type": "start", "input": {}, "version": 1, "trace_id": "212650ab1a858fa6b4f741a430348da2"}
\.
COPY public.dozor_lease (id, holder, timeline, beat, cut) FROM stdin;
\.
COPY public.dozor_message (is_parked, receiver, seq, sender, id, created_at, attempts, retry_at, cause, is_json, body) FROM stdin;
f	\\x6d61696c626f7865732f61	1	\\x31396638653734353132313632322d623538613064623937663932372d31	\\x31396638653734353132313632322d623538613064623937663932372d31	2026-12-31 22:55:15.587997+00	\N	\N	\N	f	\\x81a576616c7565a961206d657373616765
\.
COPY public.dozor_record (key, lease, token, version, mark, alarm_at, alarms, args, purge_at, supervisor, id, updated_at, size, header, state, failing_alarms, history_id, history_seq, receipts) FROM stdin;
\\x626f7865732f6279746573	\N	22	1	\N	\N	\N	\N	0	boxes	bytes	2026-12-31 22:55:13.892853+00	77	["box",1,["value","changes","rings"]]	{"rings": 0, "value": {"$pairs": [[2, {"$bytes": "fffe"}], [3, {"$bytes": "eda080"}], [1, {"$bytes": "610062"}], [{"$bytes": "00"}, "'"], [4, "\\\\u0000"]]}, "changes": 1}	\N	\N	\N	\N
\\x626f7865732f73746f70706564	\N	15	1	stopped	\N	\N	\N	0	boxes	stopped	2026-12-31 22:55:14.14534+00	51	["box",1,["value","changes","rings"]]	{"rings": 0, "value": 1, "changes": 1}	\N	\N	\N	\N
\\x7061796f7574732f737475636b	\N	18	5	\N	1798757717655	\\x81a8776f726b666c6f7784a5747269657302a26174cf000001a2ce509697a56361757365d93a74686520737465702027706179273a202e2f6265686176696f72732f7061796f75742e6c75613a373a207468652062616e6b20697320646f776ea573696e6365cf000001a2ce508968	\N	0	payouts	stuck	2026-12-31 22:55:15.49608+00	585	["payout",1,{}]	{"workflow": {"step": "pay", "error": {"code": "error", "message": "./behaviors/payout.lua:7: the bank is down"}, "status": "waiting", "began_at": 1798757714276, "failures": 2, "dozor_run": {"key": "2faa159bbaaad05456ff22e9457ca341", "rows": 1, "step": {"kind": "step", "name": "pay", "next": 2, "error": {"code": "error", "message": "./behaviors/payout.lua:7: the bank is down"}, "tasks": [{"index": 1, "state": "waiting", "wake_at": 1798757717655, "attempts": 2, "began_at": 1798757714276, "failures": 2, "attempted_at": 1798757715484}], "began_at": 1798757714276, "error_index": 1}, "bytes": 80, "steps": 0, "trace": "00-212650ab1a858fa6b4f741a430348da2-5f5c3d4942f5dfbb-00", "number": 1, "signals": 0, "wake_at": 1798757717655, "first_seq": 1, "last_signal": 0, "signal_bytes": 0}}}	1	\\x31333361653130313535653766332d31333439386636303930643238372d31	1	\N
\\x626f7865732f6125324662253235ff	\N	21	1	\N	\N	\N	\N	0	boxes	a/b%%FF	2026-12-31 22:55:13.829343+00	74	["box",1,["value","changes","rings"]]	{"rings": 0, "value": "an id that is not UTF-8", "changes": 1}	\N	\N	\N	\N
\\x626f7865732f616c77617973	\N	21	0	always	\N	\N	\\x92a6616c77617973a66c6162656cff	0	boxes	always	\N	\N	\N	\N	\N	\N	\N	\N
\\x626f7865732f626f786564	\N	21	1	\N	\N	\N	\N	0	boxes	boxed	2026-12-31 22:55:13.877657+00	71	["box",1,["value","changes","rings"]]	{"rings": 0, "value": [{"$int64": "-9007199254740993"}, {"$uint64": "18446744073709551615"}], "changes": 1}	\N	\N	\N	\N
\\x626f7865732f6a736f6e	\N	21	1	\N	\N	\N	\N	0	boxes	json	2026-12-31 22:55:13.729175+00	72	["box",1,["value","changes","rings"]]	{"rings": 0, "value": {"map": {}, "list": [], "null": null}, "changes": 1}	\N	\N	\N	\N
\\x626f7865732f6b657973	\N	21	1	\N	\N	\N	\N	0	boxes	keys	2026-12-31 22:55:13.920979+00	82	["box",1,["value","changes","rings"]]	{"rings": 0, "value": {"1": 3, "$pairs": [[true, 2], [3, "c"], ["$bytes", "00"], [1, "a"], [1.5, 1]]}, "changes": 1}	\N	\N	\N	\N
\\x626f7865732f6f6e6c795f72656164	\N	21	1	\N	\N	\N	\N	0	boxes	only_read	2026-12-31 22:55:14.060068+00	\N	\N	\N	\N	\N	\N	\N
\\x626f7865732f64656570	\N	22	1	\N	\N	\N	\N	0	boxes	deep	2026-12-31 22:55:13.94441+00	117	["box",1,["value","changes","rings"]]	{"rings": 0, "value": [[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[["bottom"]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]], "changes": 1}	\N	\N	\N	\N
\\x626f7865732f6c61746572	\N	22	1	\N	4398046511104	\\x81a56c6174657281a26174cf0000040000000000	\N	0	boxes	later	2026-12-31 22:55:14.086035+00	44	["box",1,["value","changes","rings"]]	{"rings": 0, "changes": 1}	\N	\N	\N	\N
\\x626f7865732f6e756d62657273	\N	22	1	\N	\N	\N	\N	0	boxes	numbers	2026-12-31 22:55:13.853945+00	753	["box",1,["value","changes","rings"]]	{"rings": 0, "value": [{"$number": "nan"}, {"$number": "inf"}, {"$number": "-inf"}, 0.000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000005, 179769313486231570000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000, 0.30000000000000004, 9007199254740992, -9223372036854775808], "changes": 1}	\N	\N	\N	\N
\\x626f7865732f70616964	\N	22	1	\N	\N	\N	\N	0	boxes	paid	2026-12-31 22:55:14.020192+00	51	["box",1,["value","changes","rings"]]	{"rings": 0, "value": 1, "changes": 1}	\N	\N	\N	\N
\\x626f7865732f706c61696e	\N	22	1	\N	\N	\N	\N	0	boxes	plain	2026-12-31 22:55:13.794013+00	91	["box",1,["value","changes","rings"]]	{"rings": 0, "value": {"paid": false, "cents": 1250, "lines": ["a", "b"], "customer": "Zoë"}, "changes": 1}	\N	\N	\N	\N
\\x626f7865732f64616d61676564	\N	21	1	\N	\N	\N	\N	0	boxes	damaged	2026-12-31 22:55:13.977282+00	51	\N	"damaged"	\N	\N	\N	\N
\\x7061796f7574732f77616974696e67	\N	18	1	\N	\N	\N	\N	0	payouts	waiting	2026-12-31 22:55:14.229766+00	316	["payout",1,{}]	{"workflow": {"step": "approval", "status": "waiting", "began_at": 1798757714216, "dozor_run": {"key": "41d931b3a1e664283aabc04f1288b357", "rows": 1, "step": {"kind": "wait", "name": "approval", "next": 1, "tasks": {}, "began_at": 1798757714219}, "bytes": 80, "steps": 0, "trace": "00-354786ee32311462b35d20e88e19c128-cd130f2761331dde-00", "number": 1, "signals": 0, "first_seq": 1, "last_signal": 0, "signal_bytes": 0}}}	\N	\\x31313035353636343932346232332d31396334636136643030343632372d31	1	\N
\\x626f7865732f6661696c696e67	\N	21	4	\N	4398046511104	\\x84a5747269657383a57472696573cd012ca26174cf0000040000000000a573696e6365cf000001a2ce508e64aa227472696573223a39ff83a5747269657301a26174cf0000040000000000a573696e6365cf000001a2ce508e55a5747769636583a5747269657302a26174cf0000040000000000a573696e6365cf000001a2ce508e70a46f6e636583a5747269657301a26174cf0000040000000000a573696e6365cf000001a2ce508e6c	\N	0	boxes	failing	2026-12-31 22:55:15.571981+00	44	["box",1,["value","changes","rings"]]	{"rings": 0, "changes": 4}	2	\N	\N	\N
\\x626f7865732f647565	\N	22	1	\N	1798757716612	\\x81a364756581a26174cf000001a2ce509284	\N	0	boxes	due	2026-12-31 22:55:15.613579+00	44	["box",1,["value","changes","rings"]]	{"rings": 0, "changes": 1}	\N	\N	\N	\N
\.
COPY public.dozor_request (key, id, expires_at, reply) FROM stdin;
\\x626f7865732f70616964	\\x7061796d656e7400ff	4398046511104	\\x93c301cf001a1c5a42a0b6a9
\\x626f7865732f6f6e6c795f72656164	\\x72656164	4398046511104	\\x93c382a572696e677300a76368616e67657300cf0000afe444b6a3e0
\\x006d61696c626f7865732f61	\\x6d61696c	4398046511104	\\x0137393838353032303533333833393630
\.
COPY public.dozor_store (format, id, oldest_version) FROM stdin;
4	ea81d043-d511-46a2-8f19-917b8f40262e	1.0
\.
DO $$ BEGIN PERFORM pg_catalog.setval('public.dozor_message_seq_seq', 1, true); END $$;
DO $$ BEGIN PERFORM pg_catalog.setval('public.dozor_token', 22, true); END $$;
ALTER TABLE ONLY public.dozor_history_expiry
    ADD CONSTRAINT dozor_history_expiry_pkey PRIMARY KEY (history_id, through_seq);
ALTER TABLE ONLY public.dozor_history_row
    ADD CONSTRAINT dozor_history_row_pkey PRIMARY KEY (history_id, seq);
ALTER TABLE ONLY public.dozor_lease
    ADD CONSTRAINT dozor_lease_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.dozor_message
    ADD CONSTRAINT dozor_message_pkey PRIMARY KEY (is_parked, receiver, seq);
ALTER TABLE ONLY public.dozor_record
    ADD CONSTRAINT dozor_record_pkey PRIMARY KEY (key);
ALTER TABLE ONLY public.dozor_request
    ADD CONSTRAINT dozor_request_pkey PRIMARY KEY (key, id);
CREATE INDEX dozor_history_due ON public.dozor_history_expiry USING btree (expires_at);
CREATE INDEX dozor_history_row_due ON public.dozor_history_row USING btree (expires_at) WHERE (expires_at IS NOT NULL);
CREATE INDEX dozor_message_head ON public.dozor_message USING btree (receiver, retry_at) WHERE (retry_at IS NOT NULL);
CREATE INDEX dozor_message_interrupted ON public.dozor_message USING btree (receiver, created_at) WHERE ((attempts > 0) AND (attempts < 5) AND (cause IS NULL));
CREATE INDEX dozor_message_lane ON public.dozor_message USING btree (receiver, sender, seq) WHERE (attempts IS NOT NULL);
CREATE INDEX dozor_message_postponed ON public.dozor_message USING btree (receiver) WHERE ((attempts = 0) AND (retry_at > seq));
CREATE INDEX dozor_message_retry ON public.dozor_message USING btree (retry_at, receiver) WHERE (is_parked AND (retry_at IS NOT NULL));
CREATE INDEX dozor_record_always ON public.dozor_record USING btree (always_on_lease, key) WHERE (always_on_lease IS NOT NULL);
CREATE INDEX dozor_record_blank ON public.dozor_record USING btree (purge_at) WHERE is_blank;
CREATE INDEX dozor_record_failing ON public.dozor_record USING btree (failing_alarms, key) WHERE ((failing_alarms IS NOT NULL) AND ((mark IS NULL) OR (mark = 'always'::text)));
CREATE INDEX dozor_record_flagged ON public.dozor_record USING btree (flag, key) WHERE (flag IS NOT NULL);
CREATE INDEX dozor_record_name ON public.dozor_record USING btree (supervisor, id) WHERE (NOT is_blank);
CREATE INDEX dozor_record_wake ON public.dozor_record USING btree (alarm_at, key) WHERE ((alarm_at IS NOT NULL) AND ((mark IS NULL) OR (mark = 'always'::text)));
CREATE INDEX dozor_request_expiry ON public.dozor_request USING btree (expires_at);
