--- Version 1 of ../../workflows.lua, for `dozor sim --upgrade`, which makes this folder the working directory.
package.path = "../../?.lua;" .. package.path
assert(loadfile "../../workflows.lua")(1)
