%% bench_durable.erl - durable-latency and durable-throughput: servers that write each change in a Mnesia transaction (disc_copies).
%% When mnesia:transaction returns, the commit is still in a buffer of the VM, and kill -9 loses it. So the server
%% syncs the log before it replies.
-module(bench_durable).
-behaviour(gen_server).
-export([run/2, init/1, handle_call/3, handle_cast/2]).

init(Id) -> {ok, {Id, 0}}.

handle_call(0, _From, {_, Kwh} = State) -> {reply, Kwh, State};
handle_call(More, _From, State) ->
    {_, Kwh} = Changed = change(More, State),
    {reply, Kwh, Changed}.

handle_cast(More, State) -> {noreply, change(More, State)}.

change(More, {Id, Kwh}) ->
    save(Id, Kwh + More),
    {Id, Kwh + More}.

run(Id, S) ->
    {ok, [[Beams]]} = init:get_argument(bench_dir),
    Dir = filename:join(Beams, "erlang-" ++ os:getpid()),
    ok = file:make_dir(Dir),
    ok = application:set_env(mnesia, dir, Dir),
    ok = mnesia:create_schema([node()]),
    ok = mnesia:start(),
    {atomic, ok} = mnesia:create_table(meter, [{disc_copies, [node()]}]),
    measure(Id, S),
    stopped = mnesia:stop(),
    ok = file:del_dir_r(Dir).

%% mnesia:sync_log/0 would do one fsync for each caller. Called directly, disk_log shares one among all that wait.
save(Key, Kwh) ->
    {atomic, ok} = mnesia:sync_transaction(fun() -> mnesia:write({meter, Key, Kwh}) end),
    ok = disk_log:sync(latest_log).

measure("durable-latency", S) ->
    [Meter] = meters(1),
    N = S(2000),
    [gen_server:call(Meter, 1) || _ <- lists:seq(1, N)],
    Took = lists:sort([call(Meter) || _ <- lists:seq(1, N)]),
    result("p50_us", lists:nth(max(1, N div 2), Took)),
    result("p99_us", lists:nth(max(1, N * 99 div 100), Took));
measure("durable-throughput", S) ->
    Meters = meters(1000),
    Each = S(30),
    change_all(Meters, 1),
    {Took, ok} = timer:tc(fun() -> change_all(Meters, Each) end),
    result("changes_per_s", 1000 * Each * 1.0e6 / Took).

meters(Count) ->
    [begin {ok, Pid} = gen_server:start(?MODULE, Id, []), Pid end || Id <- lists:seq(1, Count)].

call(Meter) ->
    T0 = erlang:monotonic_time(nanosecond),
    _ = gen_server:call(Meter, 1),
    (erlang:monotonic_time(nanosecond) - T0) / 1000.

change_all(Meters, Times) ->
    [gen_server:cast(Meter, 1) || _ <- lists:seq(1, Times), Meter <- Meters],
    [gen_server:call(Meter, 0, infinity) || Meter <- Meters],
    ok.

result(Name, Value) -> io:format("RESULT ~s ~w~n", [Name, Value * 1.0]).
