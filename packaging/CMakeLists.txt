# What a system gets besides the program: manual page, completion, service, alert rules; and the package, by `cpack -G DEB`.
# What `sudo cmake --install` left in the build is root's: a user can remove it, but not write it.
install(CODE "execute_process(COMMAND find \"${CMAKE_CURRENT_BINARY_DIR}/dozor.1.gz\" \"${PROJECT_BINARY_DIR}/install_manifest.txt\"
    ! -writable -delete ERROR_QUIET)")
# The manual page is generated from the program's own help when it is installed.
install(CODE "execute_process(COMMAND ${CMAKE_CROSSCOMPILING_EMULATOR} \"$<TARGET_FILE:dozor-bin>\" run --log-level off
    \"${CMAKE_CURRENT_SOURCE_DIR}/manual.lua\" \"$<TARGET_FILE:dozor-bin>\" ${DOZOR_VERSION} ${CMAKE_CROSSCOMPILING_EMULATOR}
    COMMAND gzip -9n OUTPUT_FILE \"${CMAKE_CURRENT_BINARY_DIR}/dozor.1.gz\" COMMAND_ERROR_IS_FATAL ANY)")
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/dozor.1.gz DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
install(FILES completion.bash DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions RENAME dozor)
install(FILES dozor@.service DESTINATION lib/systemd/system)
install(FILES dozor-alerts.yml DESTINATION ${CMAKE_INSTALL_DATADIR}/dozor)
install(FILES ${PROJECT_SOURCE_DIR}/docs/look-up/runbooks.md DESTINATION ${CMAKE_INSTALL_DOCDIR})

# The file `copyright`: dozor's licence, then those of the libraries that are linked into it.
find_file(LUV_LICENSE lua-luv-dev/copyright PATHS /usr/share/doc NO_DEFAULT_PATH)
file(READ ${PROJECT_SOURCE_DIR}/LICENSE copyright)
foreach(entry LuaJIT:LUAJIT_LICENSE luv:LUV_LICENSE lua-cjson:CJSON_LICENSE llhttp:LLHTTP_LICENSE yyjson:YYJSON_LICENSE)
  string(REPLACE ":" ";" entry ${entry})
  list(POP_FRONT entry library variable)
  if(EXISTS "${${variable}}")
    file(READ ${${variable}} text)
    string(APPEND copyright "\n\n===== dozor contains ${library}, under these terms: =====\n\n${text}")
  else()
    message(WARNING "The licence of ${library} was not found and will not be installed: give -D${variable}=FILE")
  endif()
endforeach()
file(CONFIGURE OUTPUT copyright CONTENT "@copyright@" @ONLY)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/copyright DESTINATION ${CMAKE_INSTALL_DOCDIR})

set(DOZOR_MAINTAINER "The dozor authors <dozor@packages.invalid>" CACHE STRING "The Debian package's maintainer, as NAME <ADDRESS>")
string(REPLACE "-" "~" CPACK_PACKAGE_VERSION ${DOZOR_VERSION}) # dpkg sorts 1.0.0~rc.1 before 1.0.0
string(TIMESTAMP date "%a, %d %b %Y %H:%M:%S +0000" UTC)
configure_file(changelog.in changelog @ONLY)
execute_process(COMMAND gzip -9nf ${CMAKE_CURRENT_BINARY_DIR}/changelog COMMAND_ERROR_IS_FATAL ANY)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/changelog.gz ${PROJECT_SOURCE_DIR}/CHANGELOG.md DESTINATION ${CMAKE_INSTALL_DOCDIR})

set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_CONTACT ${DOZOR_MAINTAINER})
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "Lua-scriptable supervision host")
set(CPACK_DEBIAN_PACKAGE_DESCRIPTION "dozor runs many small Lua processes under supervisors that follow the rules of
Erlang/OTP. A process that crashes is restarted, and the processes of a lost
machine are restarted on the others.

This package contains the program, a systemd service and the C library.")
set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION interpreters)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_GENERATE_SHLIBS ON)
set(CPACK_DEBIAN_PACKAGE_GENERATE_SHLIBS_POLICY ">=")
# The copy has the mode 644 that Debian requires. CPack's STRICT_PERMISSION would make this file executable.
configure_file(triggers triggers COPYONLY NO_SOURCE_PERMISSIONS)
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA ${CMAKE_CURRENT_BINARY_DIR}/triggers)
# These are loaded on first use, so shlibdeps does not see them. Debian 13 renamed libcurl4.
# It also moved zones such as US/Eastern, which saved alarms may name, to tzdata-legacy. Debian 12 has no such package, so the
# alternative holds there, until an upgrade of the system installs it.
set(CPACK_DEBIAN_PACKAGE_DEPENDS
  "libsqlite3-0 (>= 3.35), libcurl4t64 | libcurl4 (>= 7.88), ca-certificates, tzdata, tzdata-legacy | base-files (<< 13)")
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS "libpq5, lua-socket, lua-sec")
include(CPack)
