-- actors-latency: the latency of a call beside four computations of 5 s in handlers.
require("neighbours").measure("inline", tonumber((...)) or 1)
