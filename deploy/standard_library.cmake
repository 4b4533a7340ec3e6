# Debian's libstdc++ is older than GCC 16's, and programs that were built with the newer one do not start with it. So
# they get a copy of the compiler's in lib/capstan, beside their own folder: in the build tree and in an installation.
if(CMAKE_CXX_COMPILER_ID STREQUAL Clang)
  # Clang would take the standard library of Debian's GCC.
  execute_process(COMMAND ${GXX} -print-libgcc-file-name OUTPUT_VARIABLE libgcc COMMAND_ERROR_IS_FATAL ANY)
  cmake_path(GET libgcc PARENT_PATH gcc_folder)
  add_compile_options($<$<COMPILE_LANGUAGE:CXX>:--gcc-install-dir=${gcc_folder}>)
  add_link_options($<$<LINK_LANGUAGE:CXX>:--gcc-install-dir=${gcc_folder}>)
endif()

execute_process(COMMAND ${GXX} -print-file-name=libstdc++.so
    OUTPUT_VARIABLE compilers_library OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
set(standard_library ${CMAKE_BINARY_DIR}/lib/capstan/libstdc++.so.6)
file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/lib/capstan)
# Running servers have mapped the old copy, so it must not be overwritten in place.
execute_process(COMMAND ${CMAKE_STRIP} -o ${standard_library}.new ${compilers_library} COMMAND_ERROR_IS_FATAL ANY)
file(RENAME ${standard_library}.new ${standard_library})

set(CMAKE_INSTALL_RPATH [[$ORIGIN/../lib/capstan]])
set(CMAKE_INSTALL_RPATH_USE_LINK_PATH ON)  # for libraries outside the system's folders
set(CMAKE_BUILD_WITH_INSTALL_RPATH ON)
