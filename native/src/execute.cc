// Replaces this process by another program, with the same id, environment and standard streams: execve(2).
#include "operations.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <cstdlib>
#include <string>
#include <vector>

#include "arguments.h"
#include "failure.h"

namespace dstack {

namespace {

constexpr size_t kMaxArgv = 128 * 1024;

// Node marks every descriptor it was started with to be closed by execve(2). Clears the mark for the standard streams,
// and for the sockets that a service manager passes from descriptor 3 on (sd_listen_fds(3)).
void KeepInherited() {
  const char* listening = std::getenv("LISTEN_FDS");
  const int end = 3 + (listening == nullptr ? 0 : std::atoi(listening));
  for (int fd = 0; fd < end && fcntl(fd, F_SETFD, 0) == 0; fd++) {
  }
}

}  // namespace

Napi::Value Execute(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const std::string path = arguments.Path("path");
  // Each argument ends with NUL, as in /proc/<pid>/cmdline.
  std::vector<uint8_t> text = arguments.Bytes("argv", 1, kMaxArgv);
  if (arguments.failed()) return Napi::Value();
  text.push_back(0);
  std::vector<char*> argv;
  bool begins = true;
  for (size_t i = 0; i + 1 < text.size(); i++) {
    if (begins) argv.push_back(reinterpret_cast<char*>(&text[i]));
    begins = text[i] == 0;
  }
  argv.push_back(nullptr);
  KeepInherited();
  execve(path.c_str(), argv.data(), environ);
  return Throw(info.Env(), FromErrno("execute", errno));
}

}  // namespace dstack
