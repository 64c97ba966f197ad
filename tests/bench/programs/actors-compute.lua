-- actors-compute: the latency of a call beside four computations of 5 s in dozor.compute.
require("neighbours").measure("compute", tonumber((...)) or 1)
