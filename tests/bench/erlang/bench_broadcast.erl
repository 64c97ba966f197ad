%% bench_broadcast.erl - the twin of tests/bench/programs/broadcasts.lua, with pg and gen_server members.
-module(bench_broadcast).
-behaviour(gen_server).
-export([run/2, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(BURST, 20).
-define(WORDS,
    "the of and to in is that for it with as was on be at by this have from or one had not but what all were when "
    "we there can your which their said will each about how out them then she many some these would other into more "
    "time people water number could first message morning between question important").

run("small-1k", S) -> measure(100, 1000, S(2000000));
run("small-10k", S) -> measure(100, 10000, S(2000000));
run("large-1k", S) -> measure(60000, 1000, S(400000));
run("large-10k", S) -> measure(60000, 10000, S(400000)).

measure(Bytes, Members, Deliveries) ->
    process_flag(message_queue_data, off_heap), % the members' reports arrive all at once
    {ok, _} = pg:start_link(),
    Main = self(),
    bench:repeat(Members, fun() -> {ok, _} = gen_server:start(?MODULE, {Main, Bytes}, []) end),

    Bursts = ceil(Deliveries / Members / ?BURST),
    Text = prose(Bytes + Bursts * ?BURST),
    BaseKb = bench:status_kb("VmRSS"),
    {BaseMs, _} = statistics(runtime),
    %% Each message is a new binary, as it is a new string in Lua.
    Send = fun(Offset) -> send_all(pg:get_members(room), binary:copy(binary:part(Text, Offset, Bytes))) end,
    lists:foreach(fun(Burst) ->
        lists:foreach(Send, lists:seq(Burst * ?BURST, (Burst + 1) * ?BURST - 1)),
        bench:repeat(Members, fun() -> receive done -> ok end end)
    end, lists:seq(0, Bursts - 1)),

    {CpuMs, _} = statistics(runtime),
    bench:result("cpu_us", (CpuMs - BaseMs) * 1000 / (Bursts * ?BURST * Members)),
    bench:result("peak_mib", (bench:status_kb("VmHWM") - BaseKb) / 1024).

%% At least Bytes of English words, in the same pseudo-random order as in Lua.
prose(Bytes) -> prose(Bytes, list_to_tuple(string:lexemes(<<?WORDS>>, " ")), 1, <<>>).

prose(Bytes, _Words, _Seed, Text) when byte_size(Text) >= Bytes -> Text;
prose(Bytes, Words, Seed, Text) ->
    Next = Seed * 16807 rem 2147483647,
    Word = element(Next rem tuple_size(Words) + 1, Words),
    prose(Bytes, Words, Next, <<Text/binary, Word/binary, " ">>).

send_all([], _Text) -> ok;
send_all([Pid | Rest], Text) ->
    Pid ! Text,
    send_all(Rest, Text).

init({Sender, Bytes}) ->
    ok = pg:join(room, self()),
    {ok, {Sender, Bytes, 0}}.

handle_info(Text, {Sender, Bytes, Count}) when byte_size(Text) =:= Bytes ->
    (Count + 1) rem ?BURST =:= 0 andalso (Sender ! done),
    {noreply, {Sender, Bytes, Count + 1}}.

handle_call(_, _From, State) -> {reply, ok, State}.
handle_cast(_, State) -> {noreply, State}.
