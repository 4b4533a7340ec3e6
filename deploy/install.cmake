# The rules of `cmake --install`, and the Debian package that CPack makes from them. archive/build.sh makes the
# tar archive from that package.
include(GNUInstallDirs)
set(CMAKE_INSTALL_DEFAULT_COMPONENT_NAME programs)
# Installed as a file, the server is not stripped. Its crash report needs the symbol table.
install(PROGRAMS $<TARGET_FILE:capstan-server-bin> TYPE BIN)
install(TARGETS capstan-admin capstan-inspect bench-main)
install(FILES ${standard_library} DESTINATION lib/capstan)
install(FILES README.md CHANGELOG.md SECURITY.md LICENSE TYPE DOC)
install(DIRECTORY docs conf TYPE DOC)
# The manual links to these files.
foreach(file deploy/prometheus/alerts.yml lmdb-store/FORMAT.md server/http/openapi.yaml)
  cmake_path(GET file PARENT_PATH folder)
  install(FILES ${file} DESTINATION ${CMAKE_INSTALL_DOCDIR}/${folder})
endforeach()
foreach(program capstan-server capstan-admin capstan-inspect capstan-bench)
  install(FILES deploy/completion/capstan.bash DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions
      RENAME ${program})
endforeach()
install(DIRECTORY deploy/grafana deploy/prometheus DESTINATION ${CMAKE_INSTALL_DATADIR}/capstan)
configure_file(deploy/man/install_pages.cmake.in install_pages.cmake @ONLY)
install(SCRIPT ${CMAKE_BINARY_DIR}/install_pages.cmake)

# These files assume the package's paths and user, so only the package has them.
set(debian ${CMAKE_CURRENT_LIST_DIR}/debian)
set(package_only COMPONENT service EXCLUDE_FROM_ALL)
install(FILES ${debian}/capstan.service ${debian}/capstan-archive.service ${debian}/capstan-backup.service
    ${debian}/capstan-backup.timer ${debian}/capstan-standby.service DESTINATION lib/systemd/system ${package_only})
install(FILES ${debian}/capstan-admin.default DESTINATION /etc/default RENAME capstan-admin
    PERMISSIONS OWNER_READ OWNER_WRITE ${package_only})
install(FILES ${debian}/capstan.conf DESTINATION /etc/capstan ${package_only})
install(FILES ${debian}/logrotate DESTINATION /etc/logrotate.d RENAME capstan ${package_only})
install(FILES ${debian}/needrestart.conf DESTINATION /etc/needrestart/conf.d RENAME capstan.conf ${package_only})
install(FILES ${debian}/lintian-overrides DESTINATION share/lintian/overrides RENAME capstan ${package_only})

# Debian's policy requires a maintainer with an address, a copyright file and a compressed changelog. The project has no
# mail address, so the default is in a reserved domain.
set(CPACK_PACKAGE_CONTACT "Capstan project" CACHE STRING "the Maintainer field of the Debian package: Name <address>")
set(CPACK_DEBIAN_PACKAGE_MAINTAINER "${CPACK_PACKAGE_CONTACT}")
if(NOT CPACK_PACKAGE_CONTACT MATCHES "@")
  string(APPEND CPACK_DEBIAN_PACKAGE_MAINTAINER " <capstan@example.org>")
endif()
file(READ LICENSE licence)
string(TIMESTAMP package_date "%a, %d %b %Y %H:%M:%S +0000" UTC)
configure_file(${debian}/copyright.in debian/copyright @ONLY)
configure_file(${debian}/changelog.in debian/changelog @ONLY)
install(CODE "execute_process(COMMAND gzip -9nkf [[${CMAKE_BINARY_DIR}/debian/changelog]] COMMAND_ERROR_IS_FATAL ANY)"
    ${package_only})
install(FILES ${CMAKE_BINARY_DIR}/debian/copyright ${CMAKE_BINARY_DIR}/debian/changelog.gz TYPE DOC ${package_only})

set(CPACK_GENERATOR DEB)
set(CPACK_DEB_COMPONENT_INSTALL ON)
set(CPACK_COMPONENTS_ALL programs service)
set(CPACK_COMPONENTS_GROUPING ALL_COMPONENTS_IN_ONE)
set(CPACK_STRIP_FILES ON)
set(CPACK_INSTALL_DEFAULT_DIRECTORY_PERMISSIONS OWNER_READ OWNER_WRITE OWNER_EXECUTE GROUP_READ GROUP_EXECUTE WORLD_READ
    WORLD_EXECUTE)
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "distributed key-value server that speaks the Redis protocol")
set(CPACK_PACKAGE_DESCRIPTION "Each command chooses strong, eventual or local consistency.")
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION database)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_DEPENDS passwd)
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS "ca-certificates, logrotate, redis-tools")
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA ${debian}/conffiles ${debian}/postinst ${debian}/prerm ${debian}/postrm)
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
include(CPack)
