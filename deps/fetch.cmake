# dz_fetch(VARIABLE OPTION COMMAND...) runs one of this folder's scripts, and sets the variable to the folder that it prints.
# The scripts cache their results. OPTION is the setting that replaces the download with a local source.
function(dz_fetch variable option)
  execute_process(COMMAND ${ARGN} OUTPUT_VARIABLE folder OUTPUT_STRIP_TRAILING_WHITESPACE RESULT_VARIABLE status)
  if(NOT status EQUAL 0)
    message(FATAL_ERROR "A library could not be fetched or built; the reason is above. -D${option}=DIR selects a local "
      "copy of its source: see \"Building without apt\" in docs/start/installing.md.")
  endif()
  set(${variable} ${folder} PARENT_SCOPE)
endfunction()
