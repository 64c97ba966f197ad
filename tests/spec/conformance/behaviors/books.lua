--- books.lua - a spec with an entity.

return { children = { { id = "main", behavior = "ledger" } } }
