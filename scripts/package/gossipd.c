// bin/gossipd of the self-contained builds. It finds the installation, and runs the launcher script
// (docker/image/gossipd.sh) with the bundled BusyBox.
//
// A script cannot do this, because its interpreter needs an absolute path: /bin/sh does not exist in
// a scratch image, and the path of BusyBox depends on where the archive was unpacked.
//
// layout.ts defines DEFAULT_HOME and SYSTEM_LOADER, and links this program statically.
#define _GNU_SOURCE
#include <err.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/xattr.h>
#include <unistd.h>

static char *join(const char *directory, const char *name) {
  char *path;
  if (asprintf(&path, "%s/%s", directory, name) < 0) err(126, NULL);
  return path;
}

// The default applies if this file was copied, or if bin is a link to another directory.
static const char *find_home(const char *command) {
  char *self = realpath(command, NULL);
  char *home = self ? realpath(join(dirname(self), "../lib/gossipd"), NULL) : NULL;
  return home && access(join(home, "gossipd.sh"), F_OK) == 0 ? home : DEFAULT_HOME;
}

int main(int argc, char **argv) {
  // Unlike argv[0], this is a path even if the command was found on the PATH. It does not need /proc.
  char *command = (char *)getauxval(AT_EXECFN);
  const char *home = find_home(command);
  // Capabilities from setcap apply only if the kernel executes Node.js itself, instead of a loader.
  int has_capabilities = getxattr(join(home, "node"), "security.capability", NULL, 0) > 0;
  char *loader = has_capabilities ? "" : SYSTEM_LOADER;

  char *prefix[] = {join(home, "lib/busybox"), "sh", join(home, "gossipd.sh"), command, loader};
  char **args = calloc(1, sizeof prefix + (argc + 1) * sizeof *args);
  if (!args) err(126, NULL);
  memcpy(mempcpy(args, prefix, sizeof prefix), argv + 1, argc * sizeof *args);
  execv(args[0], args);
  err(127, "bin/gossipd needs lib/gossipd from the same archive: cannot run %s", args[0]);
}
