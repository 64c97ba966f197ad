# The programs that run during the build.
add_executable(embed embed.c)
target_link_libraries(embed PRIVATE lua)

# The libraries and the program depend on this check, so a LuaJIT that breaks an assumption fails every build. In a cross
# build, CMAKE_CROSSCOMPILING_EMULATOR runs the tool, as it runs `embed`.
add_executable(assumptions assumptions.c)
target_link_libraries(assumptions PRIVATE dz_vm)
add_custom_command(OUTPUT assumptions.checked
  COMMAND assumptions < ${CMAKE_CURRENT_SOURCE_DIR}/assumptions.lua
  COMMAND ${CMAKE_COMMAND} -E touch assumptions.checked
  DEPENDS assumptions assumptions.lua
  COMMENT "Checking dozor's assumptions about LuaJIT" VERBATIM)
add_custom_target(luajit_checked DEPENDS assumptions.checked)
