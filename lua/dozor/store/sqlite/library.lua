--- library.lua - the FFI binding of SQLite. The library is loaded on first use, so that the program itself is
--- not linked with it.

local core = require "dozor.core"
local ffi = require "ffi"

local DECLARATIONS = [[
const char *sqlite3_compileoption_get(int);
int sqlite3_config(int, ...);
int sqlite3_open_v2(const char *, sqlite3 **, int, const char *);
int sqlite3_close_v2(sqlite3 *);
int sqlite3_exec(sqlite3 *, const char *, void *, void *, char **);
int sqlite3_busy_timeout(sqlite3 *, int);
int sqlite3_get_autocommit(sqlite3 *);
int sqlite3_prepare_v2(sqlite3 *, const char *, int, sqlite3_stmt **, const char **);
int sqlite3_finalize(sqlite3_stmt *);
int sqlite3_stmt_status(sqlite3_stmt *, int, int);
int sqlite3_column_count(sqlite3_stmt *);
const char *sqlite3_column_name(sqlite3_stmt *, int);
const char *sqlite3_errmsg(sqlite3 *);
int sqlite3_system_errno(sqlite3 *);
const char *strerror(int);
]]

local FILE = "libsqlite3.so.0"
local CONFIG_SINGLETHREAD, CONFIG_MEMSTATUS = 1, 9
local OLDEST_VERSION = 3035000 -- the first one that has RETURNING

local M = {}

--- The functions that run a prepared statement of SQLite; see core/vm/lib/statement.c. `code` is SQLite's
--- result code.
---@class dozor.store.StatementRunner
---@field change fun(statement: any, ...): (code: integer, changed: integer)
---@field change_value fun(statement: any, value: string|false|nil, ...): (code: integer, changed: integer)
---@field rows fun(statement: any, names: string[], ...): (code: integer, rows: table[])
---@field next_row fun(statement: any, names: string[], ...): (code: integer, row: table?)
---@field finish fun(statement: any)

local is_only_user = false

--- Declares that no other thread or code of this OS process uses SQLite. SQLite can then allocate memory
--- without taking a lock or updating its memory statistics. Call this function before `load`. Never call it
--- in a dozor host, because users' code in the host may have loaded SQLite too.
function M.set_only_user() is_only_user = true end

local function fail(message) error({ message = message, fatal = true }, 0) end

--- Returns the functions that the declarations list. They are declared under private names, because a store
--- in memory shares its Lua state with the user's code, which may have its own declarations.
local function declare(library, declarations)
  local functions = { library = library } -- the reference keeps the library loaded
  for result, name, parameters in declarations:gmatch "%f[%w]([^;(]*[ *])([%w_]+)(%b());" do
    parameters = parameters:gsub("sqlite3%S*", "void")
    ffi.cdef(('%s dozor_%s%s __asm__("%s");'):format(result, name, parameters, name))
    functions[name] = library["dozor_" .. name]
  end
  return functions
end

--- The version, the processor and the options can each change how a number in JSON is rounded. The compiler
--- is left out, or every rebuild of a distribution's package would count as a different library.
local function name_build(functions, version)
  local hash = 0
  for i = 0, math.huge do
    local option = functions.sqlite3_compileoption_get(i)
    if option == nil then break end

    for char in ffi.string(option):gsub("^COMPILER=.*", ""):gmatch "." do
      hash = (hash * 31 + char:byte()) % 2 ^ 32
    end
  end
  return ("%d_%s_%08x"):format(version, ffi.arch, hash)
end

--- Loads the library. Raises { message =, fatal = true } if it is missing or too old.
---@return table functions SQLite's functions by their C names; `runner` has those of core/vm/lib/statement.c
---@return string build letters, digits and "_"; libraries with the same name read saved state identically
function M.load()
  local found, library = pcall(ffi.load, FILE)
  if not found then fail(("cannot load the SQLite library (Debian: libsqlite3-0): %s"):format(library)) end

  -- An old library may lack some of the other functions, so its version is checked first.
  local version = declare(library, "int sqlite3_libversion_number(void);").sqlite3_libversion_number()
  if version < OLDEST_VERSION then
    local text = "the SQLite library has version 3.%d.%d, but dozor needs 3.35 or later; "
      .. "upgrade it, or use dozor's release archive"
    fail(text:format(math.floor(version / 1000) % 1000, version % 1000))
  end

  local functions = declare(library, DECLARATIONS)
  functions.runner = core.sqlite_statements(FILE)

  if is_only_user then
    functions.sqlite3_config(CONFIG_SINGLETHREAD)
    functions.sqlite3_config(CONFIG_MEMSTATUS, ffi.cast("int", 0))
  end
  return functions, name_build(functions, version)
end

return M
