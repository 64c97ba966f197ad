--- commands.lua - the commands that ask a running node: their words, options and help, and the file of this
--- folder that implements each. Both the client (main.lua) and the node (serve.lua) read it.

---@class dozor.operate.Option
---@field [1] string as it is typed
---@field [2] string help
---@field value? string what its value is called in the help; nil: it takes none
---@field name? string how the node knows it, where that is not what is typed

---@class dozor.operate.Command
---@field name string
---@field usage string
---@field summary string one line, for the list of all commands
---@field help string
---@field options dozor.operate.Option[]
---@field least? integer how many other words it needs (0),
---@field most? integer and how many it takes (0)
---@field missing? string said when there are too few
---@field acts? boolean it changes something, or goes on: it may take its time
---@field steps? boolean it tells its steps as text, of which serve.lua makes the answer to --json
---@field prepare? fun(words: string[], options: table) adds what only the program that is typed knows
---@field file string which answers, in the node

local JSON = { "--json", "answer in JSON" }
local NODE = { "--node", "about this node only; `a` means a@HOST:PORT, too", value = "NODE" }
local ANY_NODE = { "--node", "any node of the cluster that is meant", value = "NODE" }
local FOLLOW = { "-f", "follow: print new ones as they come", name = "follow" }
local FRESH = { "--fresh", "without its saved state; a copy of that is kept" }
local SINCE = { "--since", "from so long ago (90s, 15m, 2h, 1d) or HH:MM on", value = "TIME" }
local BY = { "--by", "mailbox (default), cpu, handled, memory or restarts", value = "KEY" }

local WHOM = "whom? supervisor/child, a name or a process id"

--- The folder of a backup as the asker sees it: a service has a /tmp of its own, which ends with it.
local function add_folder(words, options)
  local folder = words[1] == "backup" and words[2] and require("luv").fs_stat(words[2]:match "^.*/" or ".")
  options.folder = folder and ("%d:%d"):format(folder.dev, folder.ino) or nil
end

---@type dozor.operate.Command[]
return {
  {
    name = "status",
    usage = "status [--json]",
    file = "status",
    options = { JSON, NODE },
    summary = "is it broken, since when, what is affected?",
    help = [[
Is it broken, since when, what is affected? The whole cluster, the worst first.
Exit code 0: fine, 1: degraded, 2: down, or no node answers, 3: misuse.]],
  },

  {
    name = "nodes",
    usage = "nodes [--json]",
    file = "members",
    options = { JSON, ANY_NODE },
    summary = "the nodes of the cluster",
    help = [[
Lists the nodes of the cluster, and those that were lost within a day. The status is up, draining, suspect
(its heartbeats are missing), silent (it did not answer this command in time), refused or down. The lease
is valid, lapsed (not renewed in time) or waiting; a node without durable or shared children needs none.]],
  },

  {
    name = "why",
    usage = "why CHILD",
    file = "why",
    options = { JSON, NODE },
    least = 1,
    most = 1,
    missing = "why " .. WHOM,
    summary = "why is a child down, or here?",
    help = "Why is a child down, or here? CHILD: supervisor/child, a name or a process id.",
  },

  {
    name = "ps",
    usage = "ps [COUNT]",
    file = "processes",
    options = { BY, JSON, NODE },
    most = 1,
    summary = "the processes with the most to do",
    help = "The COUNT (20) processes with the most messages waiting, or the most of what --by says.",
  },

  {
    name = "top",
    usage = "top [COUNT]",
    file = "processes",
    options = { BY, JSON, NODE },
    most = 1,
    acts = true,
    summary = "the same, once a second",
    help = [[
The processes with the most to do, once a second. By `cpu` and `handled` it shows what they do at present, by
`restarts` the last hour.]],
  },

  {
    name = "tree",
    usage = "tree [SUPERVISOR]",
    file = "tree",
    options = { JSON, NODE },
    most = 1,
    summary = "supervisors and their children",
    help = "Supervisors and their children, or those of one.",
  },

  {
    name = "logs",
    usage = "logs [-f] [TEXT]",
    file = "history",
    options = { FOLLOW, SINCE, JSON, NODE },
    most = 1,
    summary = "the last log lines",
    help = "The last log lines of all nodes, or those that hold TEXT. Of a child also its crashes.",
  },

  {
    name = "events",
    usage = "events [-f] [--since 1h]",
    file = "history",
    options = { FOLLOW, SINCE, JSON, NODE },
    summary = "what changed before it broke",
    help = "What changed before it broke: nodes, crashes, moves and what operators did, on one time line.",
  },

  {
    name = "restart",
    usage = "restart CHILD",
    file = "change",
    options = { FRESH, JSON, NODE },
    acts = true,
    steps = true,
    least = 1,
    most = 1,
    missing = "restart " .. WHOM,
    summary = "stop a child and start it again",
    help = [[
Stops a child and starts it again, where its selector says; of a supervisor without one above it all
children, one after the other, but those that were stopped by hand. Counts in no restart intensity.]],
  },

  {
    name = "stop",
    usage = "stop CHILD",
    file = "change",
    options = { JSON, NODE },
    acts = true,
    steps = true,
    least = 1,
    most = 1,
    missing = "stop " .. WHOM,
    summary = "stop a child; it stays stopped",
    help = [[
Stops a child, also one that waits for its restart. It stays stopped until `dozor start`, whatever happens
to its siblings. A child of a shared supervisor stays stopped when nodes restart, too.]],
  },

  {
    name = "start",
    usage = "start CHILD",
    file = "change",
    options = { JSON, NODE },
    acts = true,
    steps = true,
    least = 1,
    most = 1,
    missing = "start whom? supervisor/child",
    summary = "start what was stopped or has given up",
    help = "Starts a child that was stopped, or a supervisor that gave up or was stopped.",
  },

  {
    name = "kill",
    usage = "kill CHILD",
    file = "change",
    options = { JSON, NODE },
    acts = true,
    steps = true,
    least = 1,
    most = 1,
    missing = "kill " .. WHOM,
    summary = "end a process at once; its supervisor starts it again",
    help = "Ends a process at once: `terminate` does not run. "
      .. "A child starts again, which counts in no restart intensity.",
  },

  {
    name = "drain",
    usage = "drain NODE",
    file = "drain",
    options = { JSON, NODE },
    acts = true,
    steps = true,
    least = 1,
    most = 1,
    missing = "drain which node?",
    summary = "move everything off a node",
    help = [[
The node takes no new children from now on, and those that run there move to other nodes. Exit code 1:
something stays that is not pinned to the node.]],
  },

  {
    name = "undrain",
    usage = "undrain NODE",
    file = "drain",
    options = { JSON, NODE },
    acts = true,
    steps = true,
    least = 1,
    most = 1,
    missing = "undrain which node?",
    summary = "let a node take children again",
    help = "The node takes new children again. Those that left stay where they are.",
  },

  {
    name = "move",
    usage = "move CHILD NODE",
    file = "drain",
    options = { JSON, NODE },
    acts = true,
    steps = true,
    least = 2,
    most = 2,
    missing = "move whom, and where to?",
    summary = "start a child on another node",
    help = "Stops a child and starts it on the node, whatever its selector says.",
  },

  {
    name = "rebalance",
    usage = "rebalance [SUPERVISOR]",
    file = "drain",
    options = { { "--dry-run", "only show what would move" }, JSON, ANY_NODE },
    acts = true,
    steps = true,
    most = 1,
    summary = "give a new or returned node its share",
    help = [[
Asks the selector of each running child of a shared supervisor again, or of all such supervisors, and moves
the children for which it picks another node. Messages to their addresses wait meanwhile. Exit code 1: a
child did not start on its new node, or a node did not answer.]],
  },

  {
    name = "call",
    usage = "call CHILD MESSAGE",
    file = "call",
    options = { JSON, NODE },
    acts = true,
    least = 2,
    most = 2,
    missing = "call whom, and with which message?",
    summary = "send a message, print the answer",
    help = [[
Calls a process, and wakes a child that sleeps. MESSAGE is a Lua value: `read`, '{ op = "close", id = 7 }'.]],
  },

  {
    name = "reload",
    usage = "reload BEHAVIOR",
    file = "reload",
    options = { JSON, ANY_NODE },
    acts = true,
    steps = true,
    least = 1,
    most = 1,
    missing = "reload which behaviour?",
    summary = "new code for running children",
    help = [[
Reads a behaviour's changed file and checks it, on every node; then its children start again with it, one
after the other. Stops at the first one that crashes. Modules loaded with `require` are not loaded again;
those that have changed are named.]],
  },

  {
    name = "dump",
    usage = "dump [--node NODE]",
    file = "dump",
    options = { JSON, NODE },
    summary = "what every thread does at this moment",
    help = [[
What every thread does at this moment, with a traceback of each turn under way. A node of this machine that
does not answer is asked by signal (SIGQUIT) and writes it to its own standard error.]],
  },

  {
    name = "state",
    usage = "state ls|show|mv|forget|adopt|backup|restore",
    file = "state",
    options = { JSON, NODE, { "--store", "for restore: its directory or file", value = "WHERE" } },
    acts = true,
    prepare = add_folder,
    least = 1,
    most = 3,
    missing = "do what with it? state ls, show, mv, forget, adopt, backup or restore",
    summary = "what processes have saved",
    help = [[
What processes have saved: in the shared store, or else in the store of each node.
  state ls [PATH]        whose state there is, with its size, mark and next alarm
  state show CHILD       its live state, on whichever node; if it does not run, what it has saved
  state forget PATH      deletes that; a child that runs has to be stopped first
  state mv PATH PATH     the child of another path goes on from it; neither may run
  state adopt PATH BEHAVIOR
                         gives the saved state to a behaviour that was renamed
  state backup FILE      copies the whole store while it is in use (SQLite)
  state restore FILE     replaces the records of a stopped host with that copy; --store is dozor-state
                         by default]],
  },

  {
    name = "dashboard",
    usage = "dashboard [--port PORT]",
    file = "dashboard.command",
    acts = true,
    options = { { "--port", "of 127.0.0.1; a free one by default", value = "PORT" }, NODE },
    summary = "the cluster in a browser",
    help = [[
Prints an address at which a browser on this machine sees the whole cluster, until the command ends.
From elsewhere:
  ssh -L 8080:127.0.0.1:8080 MACHINE dozor dashboard --port 8080]],
  },

  {
    name = "shell",
    usage = "shell [--node NODE]",
    file = "shell",
    options = { NODE },
    acts = true,
    summary = "Lua inside a running node",
    help = [[
Lua inside a running node: an expression is printed, `dozor` is there. Ctrl-C gives up a line, Ctrl-D ends it.
Where lines come from a pipe or a file, the exit code is 1 when one of them has failed.]],
  },
}
