-- postgres.sql - a store of format 2. A build of dozor 0.2.0 ran write.lua, the value of boxes/damaged was then overwritten by hand,
-- and `pg_dump --no-owner` printed the rest of this file. Comments and settings were removed.
CREATE FUNCTION public.dozor_enqueue(supervisor text, child_id text, message jsonb, request_id text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO '$user', 'public'
    AS $_$ DECLARE receiver_key bytea := convert_to(replace(replace(supervisor, '%', '%25'), '/', '%2F') || '/' || replace(replace(child_id, '%', '%25'), '/', '%2F'), 'UTF8'); message_id bytea := convert_to(gen_random_uuid()::text, 'UTF8'); problem text := CASE WHEN coalesce(octet_length(supervisor), 0) NOT BETWEEN 1 AND 255 THEN 'supervisor must be 1 to 255 bytes' WHEN coalesce(octet_length(child_id), 0) NOT BETWEEN 1 AND 255 THEN 'child_id must be 1 to 255 bytes' WHEN octet_length(request_id) NOT BETWEEN 1 AND 255 THEN 'request_id must be NULL, or 1 to 255 bytes' WHEN message IS NULL THEN 'message must not be NULL' WHEN octet_length(message::text) > 1048576 THEN 'message must be at most 1 MiB' WHEN message @? 'strict $.**{60}' THEN 'message must be nested less than 60 levels deep' END; BEGIN IF problem IS NOT NULL THEN RAISE invalid_parameter_value USING MESSAGE = problem; END IF; IF request_id IS NOT NULL THEN INSERT INTO dozor_request VALUES (decode('00', 'hex') || receiver_key, convert_to(request_id, 'UTF8'), (SELECT (extract(epoch FROM now()) * 1000)::bigint) + 86400000, '') ON CONFLICT DO NOTHING; IF NOT FOUND THEN RETURN; END IF; END IF; INSERT INTO dozor_message (receiver, sender, id, is_json, body) VALUES (receiver_key, message_id, message_id, true, convert_to(message::text, 'UTF8')); END $_$;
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
    is_blank boolean GENERATED ALWAYS AS (((size IS NULL) AND (alarms IS NULL) AND (mark IS NULL))) STORED
)
WITH (fillfactor='70');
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
    dozor_record.state,
    dozor_record.updated_at
   FROM public.dozor_record,
    ( SELECT) read_only
  WHERE ((NOT dozor_record.is_blank) AND (dozor_record.header IS NOT NULL));
CREATE TABLE public.dozor_store (
    format bigint,
    id text
);
ALTER TABLE ONLY public.dozor_store REPLICA IDENTITY FULL;
CREATE SEQUENCE public.dozor_token
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
COPY public.dozor_lease (id, holder, timeline, beat, cut) FROM stdin;
\.
COPY public.dozor_message (is_parked, receiver, seq, sender, id, created_at, attempts, retry_at, cause, is_json, body) FROM stdin;
f	\\x6d61696c626f7865732f61	1	\\x666161613931666462316366652d393332643938343533303437612d31	\\x666161613931666462316366652d393332643938343533303437612d31	2026-12-26 18:22:32.521152+00	\N	\N	\N	f	\\x81a576616c7565a961206d657373616765
\.
COPY public.dozor_record (key, lease, token, version, mark, alarm_at, alarms, args, purge_at, supervisor, id, updated_at, size, header, state) FROM stdin;
\\x7061796f7574732f77616974696e67	\N	15	2	\N	\N	\N	\N	0	payouts	waiting	2026-12-26 18:22:31.398711+00	203	["payout",1,{}]	{"workflow": {"step": "approval", "status": "waiting", "dozor_history": {"key": "7ce2825e9aa105439e125c900a78cf23", "input": {}, "steps": [{"kind": "wait", "name": "approval", "status": "waiting", "attempts": 0, "began_at": 1798309351397}], "signals": {}, "version": 1}}}
\\x626f7865732f73746f70706564	\N	14	1	stopped	\N	\N	\N	0	boxes	stopped	2026-12-26 18:22:31.317101+00	51	["box",1,["value","changes","rings"]]	{"rings": 0, "value": 1, "changes": 1}
\\x626f7865732f6125324662253235ff	\N	3	1	\N	\N	\N	\N	0	boxes	a/b%%FF	2026-12-26 18:22:31.035855+00	74	["box",1,["value","changes","rings"]]	{"rings": 0, "value": "an id that is not UTF-8", "changes": 1}
\\x626f7865732f616c77617973	\N	13	0	always	\N	\N	\\x92a6616c77617973a66c6162656cff	0	boxes	always	\N	\N	\N	\N
\\x626f7865732f626f786564	\N	7	1	\N	\N	\N	\N	0	boxes	boxed	2026-12-26 18:22:31.153851+00	71	["box",1,["value","changes","rings"]]	{"rings": 0, "value": [{"$int64": "-9007199254740993"}, {"$uint64": "18446744073709551615"}], "changes": 1}
\\x626f7865732f6279746573	\N	8	1	\N	\N	\N	\N	0	boxes	bytes	2026-12-26 18:22:31.176728+00	77	["box",1,["value","changes","rings"]]	{"rings": 0, "value": {"$pairs": [[2, {"$bytes": "fffe"}], [3, {"$bytes": "eda080"}], [1, {"$bytes": "610062"}], [{"$bytes": "00"}, "'"], [4, "\\\\u0000"]]}, "changes": 1}
\\x626f7865732f64656570	\N	2	1	\N	\N	\N	\N	0	boxes	deep	2026-12-26 18:22:31.015876+00	117	["box",1,["value","changes","rings"]]	{"rings": 0, "value": [[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[["bottom"]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]], "changes": 1}
\\x626f7865732f6a736f6e	\N	5	1	\N	\N	\N	\N	0	boxes	json	2026-12-26 18:22:31.092287+00	72	["box",1,["value","changes","rings"]]	{"rings": 0, "value": {"map": {}, "list": [], "null": null}, "changes": 1}
\\x626f7865732f6c61746572	\N	12	1	\N	4398046511104	\\x81a56c6174657281a26174cf0000040000000000	\N	0	boxes	later	2026-12-26 18:22:31.276872+00	44	["box",1,["value","changes","rings"]]	{"rings": 0, "changes": 1}
\\x626f7865732f6e756d62657273	\N	6	1	\N	\N	\N	\N	0	boxes	numbers	2026-12-26 18:22:31.125667+00	123	["box",1,["value","changes","rings"]]	{"rings": 0, "value": [{"$number": "nan"}, {"$number": "inf"}, {"$number": "-inf"}, 0.00000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000494065645841247, 179769313486231570000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000, 0.30000000000000004, 9007199254740992, -9223372036854775808], "changes": 1}
\\x626f7865732f6f6e6c795f72656164	\N	11	1	\N	\N	\N	\N	0	boxes	only_read	2026-12-26 18:22:31.249637+00	\N	\N	\N
\\x626f7865732f70616964	\N	10	1	\N	\N	\N	\N	0	boxes	paid	2026-12-26 18:22:31.229775+00	51	["box",1,["value","changes","rings"]]	{"rings": 0, "value": 1, "changes": 1}
\\x626f7865732f706c61696e	\N	4	1	\N	\N	\N	\N	0	boxes	plain	2026-12-26 18:22:31.062402+00	91	["box",1,["value","changes","rings"]]	{"rings": 0, "value": {"paid": false, "cents": 1250, "lines": ["a", "b"], "customer": "Zoë"}, "changes": 1}
\\x7061796f7574732f737475636b	\N	16	6	\N	1798309354466	\\x81a8776f726b666c6f7782a26174cf000001a2b3971be2a5747269657302	\N	0	payouts	stuck	2026-12-26 18:22:32.467064+00	434	["payout",1,{}]	{"workflow": {"step": "pay", "error": {"code": "error", "message": "...t/verdict/tests/integration/format2/behaviors/payout.lua:7: the bank is down"}, "status": "waiting", "failures": 2, "dozor_history": {"key": "8a65a260103a52801604def700625d5c", "input": {}, "steps": [{"kind": "step", "name": "pay", "error": {"code": "error", "message": "...t/verdict/tests/integration/format2/behaviors/payout.lua:7: the bank is down"}, "status": "waiting", "wake_at": 1798309354466, "attempts": 2, "began_at": 1798309351431}], "signals": {}, "version": 1}}}
\\x626f7865732f64616d61676564	\N	9	1	\N	\N	\N	\N	0	boxes	damaged	2026-12-26 18:22:31.201599+00	51	\N	"damaged"
\\x626f7865732f647565	\N	18	1	\N	1798309353546	\\x81a364756581a26174cf000001a2b397184a	\N	0	boxes	due	2026-12-26 18:22:32.547246+00	44	["box",1,["value","changes","rings"]]	{"rings": 0, "changes": 1}
\\x626f7865732f6661696c696e67	\N	17	4	\N	4398046511104	\\x84a5747769636582a26174cf0000040000000000a5747269657302a5747269657382a26174cf0000040000000000a57472696573cd012ca46f6e636582a26174cf0000040000000000a5747269657301aa227472696573223a39ff82a26174cf0000040000000000a5747269657301	\N	0	boxes	failing	2026-12-26 18:22:32.511796+00	44	["box",1,["value","changes","rings"]]	{"rings": 0, "changes": 4}
\\x626f7865732f6b657973	\N	1	1	\N	\N	\N	\N	0	boxes	keys	2026-12-26 18:22:30.970239+00	82	["box",1,["value","changes","rings"]]	{"rings": 0, "value": {"1": 3, "$pairs": [[true, 2], [3, "c"], ["$bytes", "00"], [1, "a"], [1.5, 1]]}, "changes": 1}
\.
COPY public.dozor_request (key, id, expires_at, reply) FROM stdin;
\\x626f7865732f70616964	\\x7061796d656e7400ff	1798395751230	\\x93c301cf001a1c5a42a0b6a9
\\x626f7865732f6f6e6c795f72656164	\\x72656164	1798395751250	\\x93c382a76368616e67657300a572696e677300cf0000afe444b6a3e0
\\x006d61696c626f7865732f61	\\x6d61696c	1798395752521	\\x666161613931666462316366652d393332643938343533303437612d31
\.
COPY public.dozor_store (format, id) FROM stdin;
2	ae01a4af-6c30-4080-a9cc-cf2b0b466960
\.
SELECT pg_catalog.setval('public.dozor_message_seq_seq', 1, true);
SELECT pg_catalog.setval('public.dozor_token', 18, true);
ALTER TABLE ONLY public.dozor_lease
    ADD CONSTRAINT dozor_lease_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.dozor_message
    ADD CONSTRAINT dozor_message_pkey PRIMARY KEY (is_parked, receiver, seq);
ALTER TABLE ONLY public.dozor_record
    ADD CONSTRAINT dozor_record_pkey PRIMARY KEY (key);
ALTER TABLE ONLY public.dozor_request
    ADD CONSTRAINT dozor_request_pkey PRIMARY KEY (key, id);
CREATE INDEX dozor_message_head ON public.dozor_message USING btree (receiver, retry_at) WHERE (retry_at IS NOT NULL);
CREATE INDEX dozor_message_lane ON public.dozor_message USING btree (receiver, sender, seq) WHERE (attempts IS NOT NULL);
CREATE INDEX dozor_message_retry ON public.dozor_message USING btree (retry_at, receiver) WHERE (is_parked AND (retry_at IS NOT NULL));
CREATE INDEX dozor_record_always ON public.dozor_record USING btree (always_on_lease, key) WHERE (always_on_lease IS NOT NULL);
CREATE INDEX dozor_record_blank ON public.dozor_record USING btree (purge_at) WHERE is_blank;
CREATE INDEX dozor_record_name ON public.dozor_record USING btree (supervisor, id) WHERE (NOT is_blank);
CREATE INDEX dozor_record_wake ON public.dozor_record USING btree (alarm_at, key) WHERE ((alarm_at IS NOT NULL) AND (mark IS NULL));
CREATE INDEX dozor_request_expiry ON public.dozor_request USING btree (expires_at);
