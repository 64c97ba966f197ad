# What a system gets besides the program: manual page, completion, service; and the package, by `cpack -G DEB`.
# What `sudo cmake --install` left in the build is root's: a user can remove it, but not write it.
install(CODE "execute_process(COMMAND find \"${CMAKE_CURRENT_BINARY_DIR}/dozor.1\" \"${PROJECT_BINARY_DIR}/install_manifest.txt\"
    ! -writable -delete ERROR_QUIET)")
# The manual page says what the program says of itself, and is written when it is installed.
install(CODE "execute_process(COMMAND \"$<TARGET_FILE:dozor-bin>\" run --log-level off \"${CMAKE_CURRENT_SOURCE_DIR}/manual.lua\"
    \"$<TARGET_FILE:dozor-bin>\" ${PROJECT_VERSION} OUTPUT_FILE \"${CMAKE_CURRENT_BINARY_DIR}/dozor.1\" COMMAND_ERROR_IS_FATAL ANY)")
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/dozor.1 DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
install(FILES completion.bash DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions RENAME dozor)
install(FILES dozor@.service DESTINATION lib/systemd/system)
install(FILES ${PROJECT_SOURCE_DIR}/LICENSE DESTINATION ${CMAKE_INSTALL_DOCDIR} RENAME copyright)

set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_CONTACT "the dozor authors <dozor@localhost>")
set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION interpreters)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
# Loaded only where state is saved.
set(CPACK_DEBIAN_PACKAGE_DEPENDS libsqlite3-0)
set(CPACK_DEBIAN_PACKAGE_SUGGESTS libpq5)
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS libpq5)
include(CPack)
