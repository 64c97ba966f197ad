# Writes OUTPUT, the definition of cli_version. Every build runs this script, which touches the file only if the commit has changed.
set(commit "$Format:%h$") # `git archive` replaces this
if(EXISTS ${ROOT}/.git)
  execute_process(COMMAND git -C ${ROOT} describe --always --dirty --abbrev=12 --exclude=*
    OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
endif()
if(NOT commit MATCHES "^[0-9a-f]+")
  set(commit unknown)
endif()
file(CONFIGURE OUTPUT ${OUTPUT} @ONLY CONTENT [[
#include <luajit.h>

#include "cli/cli.h"
#include "dozor.h"

const char cli_version[] = "dozor " DZ_VERSION " (commit @commit@, " LUAJIT_VERSION ")";
]])
