--- manual.lua - writes the manual page dozor.1 from the program's own help.
--- Usage: dozor run packaging/manual.lua PROGRAM VERSION [EMULATOR]; a cross build needs the emulator.

local program, version, emulator = ...

local function output(arguments)
  local pipe = assert(io.popen(("%s '%s' %s"):format(emulator or "", program, arguments)))
  local text = pipe:read "*a"
  pipe:close()
  return text
end

--- Text as roff takes it: no line is a request.
local function plain(text)
  return (text:gsub("\\", "\\e"):gsub("%-", "\\-"):gsub("\n([.'])", "\n\\&%1"):gsub("^([.'])", "\\&%1"))
end

local function write(format, ...)
  io.write(format:format(...), "\n")
end

--- Converts a command's help. A line that is indented by two spaces is an option, a subcommand or an example.
--- Its description follows after two or more spaces, and on the lines that are indented further.
local function write_command(name, summary)
  local usage, text = output(name .. " --help"):match "^usage: ([^\n]*)\n\n(.*)$"
  write(".SS %s%s\n.B %s", name, summary:match " %(experimental%)$" or "", plain(usage))
  local is_in_paragraph = false
  for line in text:gsub("\n   +", "  "):gmatch "(.-)\n" do
    local term, meaning = line:match "^  (.-)  +(.*)"
    local is_prose = line:find "^%S" ~= nil
    if is_prose then
      write("%s%s", is_in_paragraph and "" or ".PP\n", plain(line))
    elseif term then
      if term ~= "--help" then write(".TP\n.B %s\n%s", plain(term), plain(meaning:gsub("  +", " "))) end
    elseif line ~= "" then
      write(".IP\n.EX\n%s\n.EE", plain(line:sub(3)))
    end
    is_in_paragraph = is_prose
  end
end

write([[.TH DOZOR 1 "" "dozor %s" "User Commands"
.ad l
.SH NAME
dozor \- supervised Lua processes, on one machine or across a cluster
.SH SYNOPSIS
.B dozor
.I COMMAND
[OPTION...] [ARGUMENT...]
.SH DESCRIPTION
Runs behaviours written in Lua as supervised processes. Those that crash are started again by the strategy of their
supervisor; those of a node that is lost run again on the others.
.SH COMMANDS]], version)
local known = { help = true } -- it has no help of its own
for name, summary in output "--help":gmatch "\n  dozor (%l[%l-]*)([^\n]*)" do
  if not known[name] then write_command(name, summary) end
  known[name] = true
end
write [[.SH FILES
.TP
.I /etc/dozor/NAME/main.lua
What the service
.B dozor@NAME
runs by default.
.TP
.I /etc/dozor/NAME/options
Sets the options of its
.B dozor run
as variables, one to a line, such as DOZOR_WORKERS=2.
With the lines
.B DOZOR_COMMAND=up \-\-node a
and
.BR DOZOR_FILE=cluster.lua ,
the service runs the node a of that config instead.
.SH EXAMPLE
.EX
dozor new shop && cd shop && dozor test && dozor up cluster.lua
.EE
.SH SEE ALSO
.BR systemctl (1),
.BR luajit (1)]]
