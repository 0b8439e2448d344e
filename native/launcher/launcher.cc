// `bin/<name>` of an installed folder: goes on as the Node that came with it, in `../lib/dstack`, with the program
// `dist/src/bin/<name>.js`. Works from any folder and through links, and needs no shell.
#include <cerrno>
#include <climits>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string>
#include <unistd.h>
#include <vector>

int main(int argc, char **argv) {
  char self[PATH_MAX];
  const ssize_t length = readlink("/proc/self/exe", self, sizeof self);
  if (length <= 0 || length == sizeof self) {
    std::fprintf(stderr, "cannot find the folder of this program: /proc/self/exe: %s\n", std::strerror(errno));
    return 127;
  }
  const std::string path(self, static_cast<size_t>(length));
  const size_t slash = path.rfind('/');
  const std::string home = path.substr(0, slash) + "/../lib/dstack";
  const std::string node = home + "/node";
  const std::string program = home + "/dist/src/bin" + path.substr(slash) + ".js";

  std::vector<const char *> arguments{argv[0]};
#ifdef SMALL_MEMORY_OPTIONS
  // For a program that handles little at a time, beside others that need the memory: a small nursery for new objects, and
  // one heap for the native code of all threads.
  for (const char *option : {SMALL_MEMORY_OPTIONS}) arguments.push_back(option);
  setenv("MALLOC_ARENA_MAX", "1", 0);
#endif
  arguments.push_back(program.c_str());
  for (int i = 1; i < argc; i++) arguments.push_back(argv[i]);
  arguments.push_back(nullptr);
  execv(node.c_str(), const_cast<char *const *>(arguments.data()));
  std::fprintf(stderr, "cannot start %s: %s\n", node.c_str(), std::strerror(errno));
  return 127;
}
