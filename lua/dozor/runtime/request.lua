--- request.lua - the numbers of core/proc/request.h: operations that core processes answer.

return require("dozor.core").request_codes()
