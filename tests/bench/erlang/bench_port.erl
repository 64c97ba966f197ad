%% bench_port.erl - the twin of tests/bench/programs/program-calls.lua. A gen_server owns a port, passes each call on at once, and
%% matches the answers by their ids. It needs the module json of OTP 27.
-module(bench_port).
-behaviour(gen_server).
-export([run/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).

run(S) ->
    N = S(96000),
    {ok, Worker} = gen_server:start_link(?MODULE, [], []),
    measure(Worker, 1, N / 10),
    bench:result(one_per_s, measure(Worker, 1, N)),
    bench:result(many_per_s, measure(Worker, 16, N)).

measure(Worker, Callers, Total) ->
    Each = ceil(Total / Callers),
    Main = self(),
    Callers * Each / bench:timed(fun() ->
        bench:repeat(Callers, fun() -> spawn_link(fun() -> calls(Worker, Each), Main ! done end) end),
        bench:repeat(Callers, fun() -> receive done -> ok end end)
    end).

calls(_Worker, 0) -> ok;
calls(Worker, I) ->
    Sum = I + 1,
    Sum = gen_server:call(Worker, {add, [I, 1]}),
    calls(Worker, I - 1).

init([]) ->
    {ok, [[Programs]]} = init:get_argument(bench_programs),
    Options = [{args, ["worker.py"]}, {cd, Programs}, {line, 65536}, binary],
    {ok, {open_port({spawn_executable, os:find_executable("python3")}, Options), 1, #{}}}.

handle_call({Method, Params}, From, {Port, Id, Open}) ->
    port_command(Port, [json:encode(#{jsonrpc => <<"2.0">>, id => Id, method => Method, params => Params}), $\n]),
    {noreply, {Port, Id + 1, Open#{Id => From}}}.

handle_cast(_, State) -> {noreply, State}.

handle_info({Port, {data, {eol, Line}}}, {Port, Next, Open}) ->
    #{<<"id">> := Id, <<"result">> := Result} = json:decode(Line),
    {From, Rest} = maps:take(Id, Open),
    gen_server:reply(From, Result),
    {noreply, {Port, Next, Rest}}.
