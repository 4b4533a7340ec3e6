// The archive's libraries come from Debian, and look for their files at Debian's paths. The programs load this library,
// which points them to the bundle and to this system's certificate authorities. The user's own variables take priority.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char* const kAuthorityFiles[] = {
    "/etc/ssl/certs/ca-certificates.crt",                 // Debian, Ubuntu, Alpine, Arch
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  // Fedora, RHEL, Amazon Linux
    "/etc/ssl/ca-bundle.pem",                             // SUSE
    "/etc/ssl/cert.pem",
};

static void set_default(const char* name, const char* value) { setenv(name, value, false); }

static void find_authorities() {
  for (size_t i = 0; i < sizeof kAuthorityFiles / sizeof *kAuthorityFiles; ++i) {
    if (access(kAuthorityFiles[i], R_OK) != 0) continue;
    set_default("SSL_CERT_FILE", kAuthorityFiles[i]);
    set_default("AWS_CA_BUNDLE", kAuthorityFiles[i]);  // libcurl ignores OpenSSL's variable
    return;
  }
}

static void find_converters() {
  Dl_info library;
  if (dladdr(kAuthorityFiles, &library) == 0) return;
  const int folder_bytes = (int)(strrchr(library.dli_fname, '/') - library.dli_fname);
  char path[PATH_MAX];
  snprintf(path, sizeof path, "%.*s/gconv", folder_bytes, library.dli_fname);
  set_default("GCONV_PATH", path);
}

[[gnu::constructor]] static void set_defaults() {
  find_authorities();
  find_converters();
  // The system's file is for another release of OpenSSL, and may name providers and algorithms that this one lacks.
  set_default("OPENSSL_CONF", "/dev/null");
}
