--- supervisors.lua - the specs that both the script and the config start.
local function of(name, behavior) return { name = name, child_template = { behavior = behavior } } end

local shared = { of("values", "item"), of("accounts", "account"), of("jobs", "job") }

-- The old program lacks this supervisor, so the messages for it stay pending.
if os.getenv "PHASE" == "check" then table.insert(shared, of("savings", "account")) end

return { shared = shared, tree = { name = "tree", children = { { id = "total", behavior = "total" } } } }
