# The programs that run during the build.
add_executable(dz_embed embed.c)
target_link_libraries(dz_embed PRIVATE dz_lua)

# The libraries and the program depend on this check, so a LuaJIT that breaks an assumption fails every build. In a cross
# build, CMAKE_CROSSCOMPILING_EMULATOR runs the tool, as it runs `dz_embed`.
add_executable(dz_assumptions assumptions.c)
target_link_libraries(dz_assumptions PRIVATE dz_vm)
add_custom_command(OUTPUT assumptions.checked
  COMMAND dz_assumptions < ${CMAKE_CURRENT_SOURCE_DIR}/assumptions.lua
  COMMAND ${CMAKE_COMMAND} -E touch assumptions.checked
  DEPENDS dz_assumptions assumptions.lua
  COMMENT "Checking dozor's assumptions about LuaJIT" VERBATIM)
add_custom_target(dz_luajit_checked DEPENDS assumptions.checked)
