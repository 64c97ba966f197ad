%% bench.erl - the Erlang twins of tests/bench/programs/*.lua: the same work, one measure a run.
%% erl -noshell -pa DIR -run bench main call-integer SCALE   prints one line for each figure: "RESULT name value".
-module(bench).
-behaviour(gen_server).
-export([main/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
-export([ring_node/1, start_child/0, repeat/2, result/2, timed/1, now_s/0, status_kb/1]).

-define(RESTARTS_EACH, 50).

main([Id, Scale0]) ->
    Scale = list_to_float(Scale0),
    run(Id, fun(N) -> max(1, round(N * Scale)) end),
    halt(0).

result(Name, Value) -> io:format("RESULT ~s ~w~n", [Name, Value * 1.0]).

now_s() -> erlang:monotonic_time(nanosecond) / 1.0e9.

timed(Fun) ->
    T0 = now_s(),
    Fun(),
    now_s() - T0.

%% Unlike a list comprehension, this leaves no list for the garbage collector to copy.
repeat(0, _Fun) -> ok;
repeat(N, Fun) ->
    Fun(),
    repeat(N - 1, Fun).

status_kb(Field) ->
    {ok, Bin} = file:read_file("/proc/self/status"),
    [_, Rest] = binary:split(Bin, list_to_binary(Field ++ ":")),
    [Line | _] = binary:split(Rest, <<"\n">>),
    [Num | _] = string:lexemes(binary_to_list(Line), " \t"),
    list_to_integer(Num).

%% --- the server used everywhere ---

init(count) -> {ok, 0};
init(inbox) ->
    process_flag(message_queue_data, off_heap), % the usual advice for a mailbox that grows long
    {ok, 0};
init({hibernate, State}) -> {ok, State, hibernate};
init(child) ->
    case whereis(watcher) of
        undefined -> ok;
        Watcher -> Watcher ! {started, self()}
    end,
    {ok, 0};
init(echo) -> {ok, echo};
init({forward, Next}) -> {ok, {forward, Next}};
init(State) -> {ok, State}.

handle_call(get, _From, State) -> {reply, State, State};
handle_call(Msg, _From, State) -> {reply, Msg, State}.

handle_cast(_, State) when is_integer(State) -> {noreply, State + 1};
handle_cast({next, Pid}, _State) -> {noreply, {forward, Pid}};
handle_cast({hop, 0, Main}, State) ->
    Main ! done,
    {noreply, State};
handle_cast({hop, N, Main}, {forward, Next} = State) ->
    gen_server:cast(Next, {hop, N - 1, Main}),
    {noreply, State}.

handle_info(_, State) -> {noreply, State}.
terminate(_, _) -> ok.

start(Arg) ->
    {ok, Pid} = gen_server:start(?MODULE, Arg, []),
    Pid.

calls(_Pid, _Msg, 0) -> ok;
calls(Pid, Msg, N) ->
    _ = gen_server:call(Pid, Msg),
    calls(Pid, Msg, N - 1).

casts(_Pid, 0) -> ok;
casts(Pid, N) ->
    gen_server:cast(Pid, one),
    casts(Pid, N - 1).

%% --- measures ---

run("actors-" ++ Name, S) -> bench_actors:run(Name, S);
run("broadcast-" ++ Name, S) -> bench_broadcast:run(Name, S);
run("program-calls", S) -> bench_port:run(S);
run("call-integer", S) ->
    N = S(1000000),
    Pid = start(echo),
    calls(Pid, 1, N div 10),
    result("calls_per_s", N / timed(fun() -> calls(Pid, 1, N) end));
run("call-map", S) ->
    N = S(400000),
    Pid = start(echo),
    Msg = #{id => 1, name => <<"worker">>, kind => <<"job">>, priority => 5, retries => 0, delay => 1.5,
            owner => <<"alice">>, done => false, total => 100, list => lists:seq(1, 10)},
    calls(Pid, Msg, N div 10),
    result("calls_per_s", N / timed(fun() -> calls(Pid, Msg, N) end));
run("call-threads", S) ->
    %% Left alone, the VM would keep both processes on one scheduler, as in call-integer. An undocumented option binds them.
    N = S(100000),
    Server = bound(1, echo),
    Main = self(),
    spawn_opt(fun() ->
        calls(Server, 1, N div 10),
        T = timed(fun() -> calls(Server, 1, N) end),
        Main ! {took, T}
    end, [{scheduler, min(2, erlang:system_info(schedulers_online))}]),
    receive {took, T} -> result("calls_per_s", N / T) end;
run("cast-single", S) ->
    N = S(2000000),
    Pid = start(inbox),
    T = timed(fun() ->
        casts(Pid, N),
        N = gen_server:call(Pid, get, infinity)
    end),
    result("casts_per_s", N / T);
run("cast-fan-in", S) ->
    N = S(125000),
    Pid = start(inbox),
    Main = self(),
    Base = status_kb("VmHWM"),
    T = timed(fun() ->
        %% Erlang orders only the signals of one sender, so each sender waits for its own casts.
        [spawn(fun() -> casts(Pid, N), gen_server:call(Pid, get, infinity), Main ! sent end) || _ <- lists:seq(1, 16)],
        [receive sent -> ok end || _ <- lists:seq(1, 16)],
        Total = 16 * N,
        Total = gen_server:call(Pid, get, infinity)
    end),
    result("casts_per_s", 16 * N / T),
    result("peak_mib", (status_kb("VmHWM") - Base) / 1024);
run("process-ring", S) ->
    Hops = S(1000000),
    [First | Rest] = [spawn(?MODULE, ring_node, [self()]) || _ <- lists:seq(1, 1000)],
    link_ring(First, [First | Rest]),
    T = timed(fun() -> First ! {hop, Hops}, receive done -> ok end end),
    result("plain_hops_per_s", Hops / T),
    Pids = [PF | PR] = [start(idle) || _ <- lists:seq(1, 1000)],
    lists:foreach(fun({A, B}) -> gen_server:cast(A, {next, B}) end, lists:zip(Pids, PR ++ [PF])),
    T2 = timed(fun() -> gen_server:cast(PF, {hop, Hops, self()}), receive done -> ok end end),
    result("behavior_hops_per_s", Hops / T2);
run("process-start", S) ->
    N = S(100000),
    result("starts_per_s", N / timed(fun() -> repeat(N, fun() -> start(count) end) end)),
    result("cycles_per_s", N / timed(fun() -> repeat(N, fun() -> gen_server:stop(start(count)) end) end));
run("process-memory", S) ->
    N = S(100000),
    result("hibernated_bytes", bytes_each(N, fun() -> start({hibernate, #{n => erlang:unique_integer()}}) end)),
    result("bytes_per_process", bytes_each(N, fun() -> start(#{n => erlang:unique_integer()}) end));
run("restart-rate", S) ->
    Samples = restarts(S(50000)),
    result("restarts_per_s", length(Samples) / lists:sum(Samples));
run("restart-latency", S) ->
    Sorted = lists:sort(restarts(S(10000))),
    result("p50_us", lists:nth(ceil(length(Sorted) / 2), Sorted) * 1.0e6),
    result("p99_us", lists:nth(ceil(length(Sorted) * 0.99), Sorted) * 1.0e6);
run("supervisor-children", S) ->
    Sup = start_supervisor(simple_one_for_one),
    Start = fun() -> {ok, Pid} = supervisor:start_child(Sup, []), put(last, Pid) end,
    result("start_ms", 1000 * timed(fun() -> repeat(S(100000), Start) end)),
    register(watcher, self()),
    result("restart_us", lists:nth(11, lists:sort(kill_each(get(last), 21))) * 1.0e6),
    result("stop_ms", 1000 * timed(fun() -> gen_server:stop(Sup) end));
run("durable-" ++ _ = Id, S) -> bench_durable:run(Id, S);
run("remote-" ++ _ = Id, S) -> bench_dist:run(Id, S);
run(Id, S) when Id =:= "node-kill"; Id =:= "node-mass-restart" -> bench_dist:run(Id, S);
run("node-start", _S) ->
    start_supervisor(one_for_one),
    result("rss_mib", status_kb("VmRSS") / 1024);
run("process-cores", S) ->
    N = S(30000000),
    Main = self(),
    Work = fun() -> spin(N, 0), Main ! done end,
    T1 = timed(fun() -> spawn(Work), receive done -> ok end, spawn(Work), receive done -> ok end end),
    T2 = timed(fun() -> spawn(Work), spawn(Work), receive done -> ok end, receive done -> ok end end),
    result("speedup", T1 / T2).

bytes_each(N, Start) ->
    erlang:garbage_collect(),
    Base = status_kb("VmRSS"),
    repeat(N, Start),
    (status_kb("VmRSS") - Base) * 1024 / N.

spin(0, A) -> A;
spin(N, A) -> spin(N - 1, (A * 31 + N) rem 1000003).

bound(Scheduler, Arg) ->
    Main = self(),
    proc_lib:spawn_opt(fun() ->
        Main ! {bound, self()},
        {ok, State} = init(Arg),
        gen_server:enter_loop(?MODULE, [], State)
    end, [{scheduler, Scheduler}]),
    receive {bound, Pid} -> Pid end.

ring_node(Main) ->
    receive
        {next, Next} -> ring_loop(Next, Main)
    end.

ring_loop(Next, Main) ->
    receive
        {hop, 0} -> Main ! done, ring_loop(Next, Main);
        {hop, N} -> Next ! {hop, N - 1}, ring_loop(Next, Main)
    end.

link_ring(First, [Last]) -> Last ! {next, First};
link_ring(First, [A, B | Rest]) -> A ! {next, B}, link_ring(First, [B | Rest]).

%% --- supervision ---

start_child() -> gen_server:start_link(?MODULE, child, []).

start_supervisor(Strategy) ->
    Flags = #{strategy => Strategy, intensity => ?RESTARTS_EACH, period => 1},
    {ok, Sup} = supervisor:start_link(bench_sup, {Flags, [#{id => w, start => {?MODULE, start_child, []}}]}),
    Sup.

%% The seconds that each of about N restarts took. A supervisor scans its list of recent restarts at each one, so it is
%% replaced before that list grows long.
restarts(N) ->
    register(watcher, self()),
    lists:append([begin
        Sup = start_supervisor(one_for_one),
        Samples = receive {started, Pid} -> kill_each(Pid, ?RESTARTS_EACH) end,
        gen_server:stop(Sup),
        Samples
    end || _ <- lists:seq(1, ceil(N / ?RESTARTS_EACH))]).

kill_each(_Pid, 0) -> [];
kill_each(Pid, N) ->
    T0 = now_s(),
    exit(Pid, kill),
    receive {started, New} -> Took = now_s() - T0, [Took | kill_each(New, N - 1)] end.
