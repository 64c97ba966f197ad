--- supervisor_lists.lua - checks that each field of a spec, built-in selector and field of `stats` appears
--- wherever it has to be repeated: `dozor run tests/lint/supervisor_lists.lua SOURCE_DIR`.

local root = ...
assert(root, "usage: dozor run tests/lint/supervisor_lists.lua SOURCE_DIR")

local SPEC = "core/supervisor/machine/spec.c"
local PLAN = "core/supervisor/machine/plan.c"
local PLAN_TEST = "tests/unit/supervisor/machine/test_plan.c"
local TYPES = "lua/dozor/_meta/types.lua"

local problems = {}

--- Returns the words that `pattern` captures in a file, from `heading` to the end of that definition.
local function words(path, heading, pattern)
  local file = assert(io.open(root .. "/" .. path))
  local text = file:read "*a"
  file:close()

  local from = assert(text:find(heading, 1, true), ("%s no longer has %s"):format(path, heading))
  local block = path == TYPES and text:match(".-\n\n", from) or text:match("%b{}", from)
  local set = {}
  for word in block:gmatch(pattern) do
    set[word] = true
  end
  assert(next(set), ("%s: found nothing in %s"):format(path, heading))
  return set
end

local function expect(names, path, heading, pattern)
  local found = words(path, heading, pattern)
  for name in pairs(names) do
    if not found[name] then table.insert(problems, ("%s: %s lacks %s"):format(path, heading, name)) end
  end
end

local ENTRY, STRING, FIELD = '{"([%w_]+)"', '"([%w_]+)"', "@field ([%w_]+)"

-- A reload ignores a field that plan.c does not list. Its test says whether a change restarts the child.
local child = words(SPEC, "child_fields[]", ENTRY)
expect(child, TYPES, "@class dozor.ChildSpec", FIELD)
child.id = nil -- another id is another child
expect(child, PLAN, "child_fields[]", STRING)
child.start = nil -- the helper of that test takes no functions
expect(child, PLAN_TEST, "each_field_either_restarts_the_child_or_applies", " ([%w_]+) =")

local supervisor = words(SPEC, "supervisor_fields[]", ENTRY)
expect(supervisor, TYPES, "@class dozor.SupervisorSpec", FIELD)
supervisor.name = nil -- a reload refuses to change it
supervisor.children, supervisor.child_template = nil, nil -- compared child by child
expect(supervisor, PLAN, "supervisor_fields[]", STRING)

local selectors = words("core/supervisor/machine/selector.c", "const selector_builtins[", STRING)
expect(selectors, TYPES, "@alias dozor.Selector", "| " .. STRING)

local stats = words("core/supervisor/info.c", "void put_stats(", "build_k%l+%(b, " .. STRING)
stats.is_local_supervisor = nil -- it is internal
expect(stats, TYPES, "@class dozor.SupervisorStats", FIELD)

table.sort(problems)
assert(#problems == 0, table.concat(problems, "\n"))
