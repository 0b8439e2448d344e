// Examines a descriptor that the service manager passed to this process: sd_listen_fds(3), unix(7).
#include "operations.h"

#include <sys/socket.h>
#include <sys/un.h>

#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <cstring>

#include "arguments.h"
#include "failure.h"

namespace dstack {

namespace {

constexpr char kInheritedSocket[] = "inherited socket";

// 0, or the errno with which the option cannot be read or differs.
int Require(int fd, int option, int expected) {
  int value = 0;
  socklen_t size = sizeof value;
  if (getsockopt(fd, SOL_SOCKET, option, &value, &size) != 0) return errno;
  return value == expected ? 0 : EPROTOTYPE;
}

}  // namespace

Napi::Value InheritedListener(const Napi::CallbackInfo& info) {
  const Napi::Env env = info.Env();
  Arguments arguments(info);
  const int fd = static_cast<int>(arguments.Integer("fd", 0, INT32_MAX));
  if (arguments.failed()) return Napi::Value();
  int error = Require(fd, SO_DOMAIN, AF_UNIX);
  if (error == 0) error = Require(fd, SO_TYPE, SOCK_STREAM);
  if (error == 0) error = Require(fd, SO_ACCEPTCONN, 1);
  if (error != 0) return Throw(env, FromErrno(kInheritedSocket, error));
  // One byte more than the kernel writes, which need not end a path with zero.
  struct {
    sockaddr_un name;
    char end;
  } address{};
  socklen_t size = sizeof address.name;
  if (getsockname(fd, reinterpret_cast<sockaddr*>(&address.name), &size) != 0) {
    return Throw(env, FromErrno(kInheritedSocket, errno));
  }
  Napi::Object result = Napi::Object::New(env);
  // Empty for an abstract address, which begins with zero.
  result.Set("path", Napi::String::New(env, address.name.sun_path));
  return result;
}

}  // namespace dstack
