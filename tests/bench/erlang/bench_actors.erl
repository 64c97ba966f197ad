%% bench_actors.erl - the twins of tests/bench/programs/actors-*.lua, as plain processes without gen_server.
-module(bench_actors).
-export([run/2]).
-import(bench, [result/2, timed/1, now_s/0]).

-define(MEMBERS, 120).
-define(CREATURES, 100).
-define(SEATS, 20).
-define(PARTS, 100).
-define(COMPUTATIONS, 4).

run("create", S) ->
    process_flag(message_queue_data, off_heap), % otherwise each garbage collection copies the waiting replies
    N = S(300000),
    Sum = N * (N + 1),
    result("processes_per_s", N / timed(fun() -> create(self(), N), Sum = sum(N) end));
run("fib", S) ->
    {N, Value} = fib_with_leaves(S(121393), 2, 1, 1),
    result("processes_per_s", (2 * Value - 1) / timed(fun() -> spawn_fib(N), Value = sum(1) end));
run("skynet", S) ->
    Leaves = round(math:pow(10, floor(math:log10(S(1000000))))),
    Sum = Leaves * (Leaves - 1) div 2,
    result("processes_per_s", (10 * Leaves - 1) / 9 / timed(fun() -> spawn_branch(0, Leaves), Sum = sum(1) end));
run("ping-pong", S) ->
    N = S(2000000),
    Sum = N * (N + 1) div 2,
    Ponger = spawn(fun ponger/0),
    result("round_trips_per_s", N / timed(fun() -> Sum = pinger(Ponger, N, 0) end));
run("big", S) ->
    {Main, Pings} = {self(), S(20000)},
    Pongs = ?MEMBERS * Pings,
    result("round_trips_per_s", Pongs / timed(fun() ->
        Members = [spawn_link(fun() -> member(Main, Id, Pings) end) || Id <- lists:seq(1, ?MEMBERS)],
        [Pid ! {start, list_to_tuple(Members)} || Pid <- Members],
        Pongs = sum(?MEMBERS)
    end));
run("chameneos", S) ->
    {Main, Meetings} = {self(), S(500000)},
    Mall = spawn(fun() -> mall(Meetings) end),
    Total = 2 * Meetings,
    result("meetings_per_s", Meetings / timed(fun() ->
        [spawn(fun() -> creature(Main, Mall, I rem 3, 0) end) || I <- lists:seq(1, ?CREATURES)],
        Total = sum(?CREATURES)
    end));
run("philosophers", S) ->
    {Main, Meals} = {self(), S(30000)},
    Arbiter = spawn_link(fun() -> arbiter(erlang:make_tuple(?SEATS, free), 0) end),
    Seconds = timed(fun() ->
        [spawn(fun() -> philosopher(Arbiter, Seat, Meals), Main ! 1 end) || Seat <- lists:seq(1, ?SEATS)],
        sum(?SEATS)
    end),
    Arbiter ! {meals, Main},
    Total = ?SEATS * Meals,
    Total = sum(1),
    result("meals_per_s", Total / Seconds);
run("trapezoid", S) ->
    {Main, Steps, Width} = {self(), S(200000), 4 / ?PARTS},
    result("trapezoids_per_s", ?PARTS * Steps / timed(fun() ->
        [spawn(fun() -> Main ! integrate(1 + I * Width, Width, Steps) end) || I <- lists:seq(0, ?PARTS - 1)],
        true = abs(sum(?PARTS) - 0.271080752) < 1.0e-6
    end));
run("compute", S) -> run("latency", S); % OTP needs no special place for a computation
run("latency", S) ->
    {Main, Seconds} = {self(), S(5000) / 1000},
    Ponger = spawn(fun ponger/0),
    Began = now_s(),
    [spawn_link(fun() -> compute_until(now_s() + Seconds, 1), Main ! computed end) || _ <- lists:seq(1, ?COMPUTATIONS)],
    Delays = lists:sort(probe(Ponger, Began, Began + Seconds)),
    [receive computed -> ok end || _ <- lists:seq(1, ?COMPUTATIONS)],
    result("p50_ms", lists:nth(ceil(length(Delays) / 2), Delays) * 1000),
    result("worst_ms", lists:last(Delays) * 1000).

%% Adds up the next N messages.
sum(N) -> sum(N, 0).

sum(0, Sum) -> Sum;
sum(N, Sum) -> receive Value -> sum(N - 1, Sum + Value) end.

%% --- short-lived processes ---

create(_Main, 0) -> ok;
create(Main, N) ->
    spawn(fun() -> receive Value -> Main ! 2 * Value end end) ! N,
    create(Main, N - 1).

fib_with_leaves(Leaves, N, _Before, Value) when Value >= Leaves -> {N, Value};
fib_with_leaves(Leaves, N, Before, Value) -> fib_with_leaves(Leaves, N + 1, Value, Before + Value).

spawn_fib(N) ->
    Parent = self(),
    spawn(fun() -> Parent ! fib(N) end).

fib(N) when N =< 2 -> 1;
fib(N) ->
    spawn_fib(N - 1),
    spawn_fib(N - 2),
    sum(2).

spawn_branch(First, Leaves) ->
    Parent = self(),
    spawn(fun() -> Parent ! branch(First, Leaves) end).

branch(First, 1) -> First;
branch(First, Leaves) ->
    Each = Leaves div 10,
    [spawn_branch(First + I * Each, Each) || I <- lists:seq(0, 9)],
    sum(10).

%% --- ping-pong ---

pinger(_Ponger, 0, Sum) -> Sum;
pinger(Ponger, N, Sum) ->
    Ponger ! {ping, self(), N},
    receive {pong, Value} -> pinger(Ponger, N - 1, Sum + Value) end.

ponger() ->
    receive {ping, From, N} -> From ! {pong, N} end,
    ponger().

%% --- big ---

member(Main, Id, Pings) ->
    receive {start, Members} -> ping_others(Id, Members, Id, Pings) end,
    Main ! Pings,
    answer_until_pong(Id). % the others may still be pinging

ping_others(_Id, _Members, _Seed, 0) -> ok;
ping_others(Id, Members, Seed0, Left) ->
    Seed = Seed0 * 16807 rem 2147483647,
    Awaited = Seed rem ?MEMBERS + 1,
    element(Awaited, Members) ! {ping, self()},
    Awaited = answer_until_pong(Id),
    ping_others(Id, Members, Seed, Left - 1).

answer_until_pong(Id) ->
    receive
        {ping, From} -> From ! {pong, Id}, answer_until_pong(Id);
        {pong, Other} -> Other
    end.

%% --- chameneos ---

mall(0) ->
    receive {meet, From, _} -> From ! closed end,
    mall(0);
mall(Left) ->
    receive {meet, Waiting, _} -> receive Visit -> Waiting ! Visit end end,
    mall(Left - 1).

creature(Main, Mall, Colour, Meetings) ->
    Mall ! {meet, self(), Colour},
    receive
        {meet, Other, Theirs} ->
            New = complement(Colour, Theirs),
            Other ! {change, New},
            creature(Main, Mall, New, Meetings + 1);
        {change, New} -> creature(Main, Mall, New, Meetings + 1);
        closed -> Main ! Meetings
    end.

complement(A, A) -> A;
complement(A, B) -> 3 - A - B.

%% --- dining philosophers ---

arbiter(Users, Meals) ->
    receive
        {hungry, From, Seat} ->
            case users_of_forks(Seat, Users) of
                {free, free} -> From ! eat, arbiter(give_forks(Seat, Users, Seat), Meals);
                _ -> From ! denied, arbiter(Users, Meals)
            end;
        {done, Seat} ->
            {Seat, Seat} = users_of_forks(Seat, Users),
            arbiter(give_forks(Seat, Users, free), Meals + 1);
        {meals, From} -> From ! Meals
    end.

users_of_forks(Seat, Users) -> {element(Seat, Users), element(Seat rem ?SEATS + 1, Users)}.

give_forks(Seat, Users, User) -> setelement(Seat rem ?SEATS + 1, setelement(Seat, Users, User), User).

philosopher(_Arbiter, _Seat, 0) -> ok;
philosopher(Arbiter, Seat, Left) ->
    Arbiter ! {hungry, self(), Seat},
    receive
        eat -> Arbiter ! {done, Seat}, philosopher(Arbiter, Seat, Left - 1);
        denied -> philosopher(Arbiter, Seat, Left)
    end.

%% --- trapezoid ---

f(X) when is_float(X) -> math:sin(X * X * X - 1) / (X + 1) * math:sqrt(1 + math:exp(math:sqrt(2 * X))).

integrate(Left, Width, Steps) ->
    Step = Width / Steps,
    add_points(Left, Step, Steps - 1, (f(Left) + f(Left + Width)) / 2) * Step.

add_points(_Left, _Step, 0, Sum) -> Sum;
add_points(Left, Step, I, Sum) -> add_points(Left, Step, I - 1, Sum + f(Left + I * Step)).

%% --- latency beside long computations ---

compute_until(End, Value) ->
    case now_s() < End of
        true -> compute_until(End, mix(10000, Value));
        false -> Value
    end.

mix(0, Value) -> Value;
mix(I, Value) -> mix(I - 1, (Value * 31 + I) rem 1000003).

%% A call is due every 10 ms. Returns the seconds from the time at which each was due until its reply.
probe(_Ponger, Due, End) when Due >= End -> [];
probe(Ponger, Due, End) ->
    case now_s() < Due of
        true ->
            timer:sleep(max(1, ceil((Due - now_s()) * 1000))),
            probe(Ponger, Due, End);
        false ->
            1 = pinger(Ponger, 1, 0),
            Delay = now_s() - Due,
            [Delay | probe(Ponger, Due + 0.01, End)]
    end.
