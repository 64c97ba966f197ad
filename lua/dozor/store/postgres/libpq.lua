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
unsigned PQftype(const PGresult *, int);
char *PQgetvalue(const PGresult *, int, int);
int PQgetlength(const PGresult *, int, int);
int PQgetisnull(const PGresult *, int, int);
void PQclear(PGresult *);
char *PQcmdStatus(PGresult *);
char *PQcmdTuples(PGresult *);
void PQfreemem(void *);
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

return M
