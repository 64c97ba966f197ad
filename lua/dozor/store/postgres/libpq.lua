--- libpq.lua - the FFI binding of PostgreSQL's client library, version 14 or later. The library is loaded on
--- first use, so that the program itself is not linked with it.

local ffi = require "ffi"

ffi.cdef [[
typedef struct pg_conn PGconn;
typedef struct pg_result PGresult;
PGconn *PQconnectdbParams(const char *const *, const char *const *, int);
void PQconninfoFree(void *);
void PQfinish(PGconn *);
int PQstatus(const PGconn *);
char *PQerrorMessage(const PGconn *);
int PQbackendPID(PGconn *);
typedef void (*PQnoticeReceiver)(void *, const PGresult *);
PQnoticeReceiver PQsetNoticeReceiver(PGconn *, PQnoticeReceiver, void *);
char *PQresultErrorMessage(const PGresult *);
int PQsendPrepare(PGconn *, const char *, const char *, int, const unsigned *);
int PQsendQueryPrepared(PGconn *, const char *, int, const char *const *, const int *, const int *, int);
int PQsendQueryParams(PGconn *, const char *, int, const unsigned *, const char *const *, const int *,
  const int *, int);
int PQenterPipelineMode(PGconn *);
int PQexitPipelineMode(PGconn *);
int PQsendDescribePrepared(PGconn *, const char *);
int PQnparams(const PGresult *);
unsigned PQparamtype(const PGresult *, int);
int PQpipelineSync(PGconn *);
PGresult *PQgetResult(PGconn *);
int PQresultStatus(const PGresult *);
char *PQresultErrorField(const PGresult *, int);
int PQntuples(const PGresult *);
int PQnfields(const PGresult *);
char *PQfname(const PGresult *, int);
unsigned PQftable(const PGresult *, int);
unsigned PQftype(const PGresult *, int);
char *PQgetvalue(const PGresult *, int, int);
int PQgetlength(const PGresult *, int, int);
int PQgetisnull(const PGresult *, int, int);
void PQclear(PGresult *);
char *PQcmdStatus(PGresult *);
char *PQcmdTuples(PGresult *);
typedef struct { char *keyword, *envvar, *compiled, *val, *label, *dispchar; int dispsize; } PQconninfoOption;
PQconninfoOption *PQconninfo(PGconn *);
PQconninfoOption *PQconninfoParse(const char *, char **);
char *PQhost(const PGconn *);
char *PQport(const PGconn *);
PGconn *PQconnectStartParams(const char *const *, const char *const *, int);
int PQconnectPoll(PGconn *);
int PQsocket(const PGconn *);
int PQsetnonblocking(PGconn *, int);
int PQtransactionStatus(const PGconn *);
int PQsendQuery(PGconn *, const char *);
int PQsetSingleRowMode(PGconn *);
int PQflush(PGconn *);
int PQconsumeInput(PGconn *);
int PQisBusy(PGconn *);
void *dozor_dlopen(const char *, int) __asm__("dlopen");
]]

local M = {
  CONNECTION_OK = 0,
  -- results of PQresultStatus
  COMMAND_OK = 1,
  TUPLES_OK = 2,
  PIPELINE_SYNC = 10,
  PIPELINE_ABORTED = 11,
  -- field codes for PQresultErrorField
  DIAG_SQLSTATE = ("C"):byte(),
  DIAG_MESSAGE_PRIMARY = ("M"):byte(),
  DIAG_SOURCE_FUNCTION = ("R"):byte(),
}

local RTLD_LAZY = 1

local INVALID_URL = "is not valid and is not shown because it may contain a password. "
  .. "Percent-encode any %, @, / or space in the user name and password, "
  .. "or move the password to PGPASSWORD or ~/.pgpass. Also check that an @ precedes the host, "
  .. "that each port is a number, and the names of the URL's query parameters"

local library

--- Returns the library, and loads it on the first call.
---@return ffi.namespace*? lib
---@return string? failure
function M.load()
  if library then return library end

  local found, loaded = pcall(ffi.load, "libpq.so.5")
  if not found then return nil, "PostgreSQL's client library is missing (Debian: libpq5): " .. loaded end

  -- Take a second reference that is never released, because libpq has data in threads that outlive this Lua
  -- state.
  ffi.C.dozor_dlopen("libpq.so.5", RTLD_LAZY)
  library = loaded
  return library
end

--- A C array of the strings, with NULL at its end. The caller keeps `list` alive while the array is used.
---@param list string[]
---@return ffi.cdata*
function M.strings(list)
  local array = ffi.new("const char *[?]", #list + 1)
  for i, text in ipairs(list) do
    array[i - 1] = text
  end
  return array
end

--- Converts an array of PQconninfoOption to a table of the options that are set, and frees the array.
---@return table<string, string>
function M.take_settings(options)
  local settings, i = {}, 0
  while options ~= nil and options[i].keyword ~= nil do
    if options[i].val ~= nil then settings[ffi.string(options[i].keyword)] = ffi.string(options[i].val) end
    i = i + 1
  end

  library.PQconninfoFree(options)
  return settings
end

--- Returns the servers that the settings list, as tables of `host`, `hostaddr` and `port`.
---@param settings table<string, string>
---@return table<string, string>[]
function M.servers(settings)
  local lists, count = {}, 0
  for _, name in ipairs { "host", "hostaddr", "port" } do
    if settings[name] then
      lists[name] = {}
      for item in (settings[name] .. ","):gmatch "([^,]*)," do
        table.insert(lists[name], item)
      end
      count = math.max(count, #lists[name])
    end
  end

  local servers = {}
  for i = 1, count do
    servers[i] = {}
    for name, list in pairs(lists) do
      servers[i][name] = list[i] or name == "port" and list[1] or "" -- one port may stand for all hosts
    end
  end
  return servers
end

--- Parses a URL or a keyword/value string. Call `load` first. Also refuses a URL in which libpq would take a
--- part of the password for the host, the port or the database, and later quote it in an error. That happens
--- if the password has an @ or a /, or if the @ is missing.
---@param url string
---@return table<string, string>? settings
---@return string? problem the end of a sentence about the URL
function M.parse(url)
  local options = library.PQconninfoParse(url, nil)
  local settings = options ~= nil and M.take_settings(options)

  local before_query = url:match "^%a+://([^?]*)" or ""
  local has_numeric_ports = settings and not (settings.port or ""):find "[^%d%s,]"
  if settings and has_numeric_ports and not before_query:find "[@/].*@" then return settings end
  return nil, INVALID_URL
end

return M
