%% server.erl - the same servers in Erlang, a process for each connection: -run server main lines|http
-module(server).
-export([main/1]).

main([Kind]) ->
    Options = case Kind of
        "lines" -> [{packet, line}, {buffer, 65536}];
        "http" -> [{packet, http_bin}]
    end,
    {ok, Listener} = gen_tcp:listen(0, [binary, {active, false}, {ip, {127, 0, 0, 1}}, {backlog, 4096}, {nodelay, true} | Options]),
    {ok, Port} = inet:port(Listener),
    io:format("PORT ~b~n", [Port]),
    accept(Listener, list_to_atom(Kind)).

accept(Listener, Kind) ->
    {ok, Socket} = gen_tcp:accept(Listener),
    Pid = spawn(fun() -> receive go -> ok end, serve(Kind, Socket, 0.0) end),
    ok = gen_tcp:controlling_process(Socket, Pid),
    Pid ! go,
    accept(Listener, Kind).

serve(lines, Socket, Sum) ->
    inet:setopts(Socket, [{active, 100}]),
    lines(Socket, Sum, []);
serve(http, Socket, _) ->
    http(Socket, <<>>).

%% Replies are collected until the mailbox is empty, and then sent in one write, as server.js does.
lines(Socket, Sum, Replies) ->
    Timeout = case Replies of [] -> infinity; _ -> 0 end,
    receive
        {tcp, _, Line} ->
            {Message, _} = value(Line),
            #{<<"kwh">> := Kwh, <<"seq">> := Seq} = Message,
            lines(Socket, Sum + Kwh, [Replies, <<"{\"ok\":true,\"seq\":">>, integer_to_binary(Seq), <<"}\n">>]);
        {tcp_passive, _} ->
            inet:setopts(Socket, [{active, 100}]),
            lines(Socket, Sum, Replies);
        {tcp_closed, _} -> ok
    after Timeout ->
        gen_tcp:send(Socket, Replies),
        lines(Socket, Sum, [])
    end.

http(Socket, Path) ->
    case gen_tcp:recv(Socket, 0) of
        {ok, {http_request, _, {abs_path, Target}, _}} -> http(Socket, Target);
        {ok, http_eoh} ->
            #{path := Name, query := Query} = uri_string:parse(Path),
            [{<<"unit">>, Unit}] = uri_string:dissect_query(Query),
            Body = [<<"{\"path\":\"">>, Name, <<"\",\"unit\":\"">>, Unit, <<"\"}">>],
            gen_tcp:send(Socket, [<<"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: ">>,
                integer_to_binary(iolist_size(Body)), <<"\r\n\r\n">>, Body]),
            http(Socket, <<>>);
        {ok, _} -> http(Socket, Path);
        {error, _} -> ok
    end.

%% Parses only as much JSON as the requests contain: OTP has a parser only since release 27.
value(<<${, Rest/binary>>) -> members(Rest, #{});
value(<<$", Rest/binary>>) ->
    [Text, Behind] = binary:split(Rest, <<$">>),
    {Text, Behind};
value(Rest) -> number(Rest, 0, false).

members(<<$", Rest/binary>>, Map) ->
    [Key, <<$:, Behind/binary>>] = binary:split(Rest, <<$">>),
    case value(Behind) of
        {Value, <<$,, More/binary>>} -> members(More, Map#{Key => Value});
        {Value, <<$}, More/binary>>} -> {Map#{Key => Value}, More}
    end.

number(<<C, Rest/binary>>, N, false) when C >= $0, C =< $9 -> number(Rest, N * 10 + C - $0, false);
number(<<$., Rest/binary>>, N, false) -> number(Rest, N, 0.1);
number(<<C, Rest/binary>>, N, Scale) when C >= $0, C =< $9 -> number(Rest, N + (C - $0) * Scale, Scale / 10);
number(Rest, N, _) -> {N, Rest}.
