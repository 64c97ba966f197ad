-- tally: counts casts; a call returns the count.
return require("bench").counter
