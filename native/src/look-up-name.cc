// getaddrinfo(3) on a thread of its own. libuv runs only two lookups at a time and cannot cancel one, so two names
// without an answer would hold up every other name, and the end of the process too.
#include "operations.h"

#include <netdb.h>
#include <sys/socket.h>

#include <cerrno>
#include <memory>
#include <string>
#include <utility>

#include "arguments.h"
#include "detached-thread.h"
#include "failure.h"
#include "unique-fd.h"

namespace dstack {

namespace {

constexpr size_t kMaxNameBytes = 255;

struct Lookup {
  std::string name;
  UniqueFd reply;
};

// The codes that Node's own lookup gives, except that it reports ENODATA as ENOTFOUND.
const char* LookupCode(int status) {
  switch (status) {
    case EAI_NONAME:
      return "ENOTFOUND";
    case EAI_NODATA:
      return "ENODATA";
    case EAI_AGAIN:
      return "EAI_AGAIN";
    case EAI_SYSTEM:
      return "EAI_SYSTEM";
    default:
      return "EAI_FAIL";
  }
}

std::string LookupReply(const std::string& name) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_ADDRCONFIG;
  addrinfo* found = nullptr;
  const int status = getaddrinfo(name.c_str(), nullptr, &hints, &found);
  if (status != 0) return std::string(LookupCode(status)) + "\n";
  std::string reply = "OK";
  for (const addrinfo* one = found; one != nullptr; one = one->ai_next) {
    char address[NI_MAXHOST];
    if (getnameinfo(one->ai_addr, one->ai_addrlen, address, sizeof address, nullptr, 0, NI_NUMERICHOST) != 0) continue;
    reply.append(" ").append(address);
  }
  freeaddrinfo(found);
  return reply + "\n";
}

// Touches no JavaScript, so it may outlive the environment that started it.
void* RunLookup(void* started) {
  const std::unique_ptr<Lookup> lookup(static_cast<Lookup*>(started));
  const std::string reply = LookupReply(lookup->name);
  // The socket blocks and this thread takes no signals, so all is sent unless the reader has gone.
  send(lookup->reply.get(), reply.data(), reply.size(), MSG_NOSIGNAL);
  return nullptr;
}

}  // namespace

Napi::Value LookUpName(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const std::vector<uint8_t> name = arguments.Bytes("name", 1, kMaxNameBytes);
  if (arguments.failed()) return Napi::Value();
  int ends[2];
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
    return Throw(info.Env(), FromErrno("socket pair", errno));
  UniqueFd reader(ends[0]);
  auto* const lookup = new Lookup{std::string(name.begin(), name.end()), UniqueFd(ends[1])};
  if (const int error_number = StartDetachedThread(RunLookup, lookup); error_number != 0) {
    delete lookup;
    return Throw(info.Env(), FromErrno("thread", error_number));
  }

  const Napi::Value fd = Napi::Number::New(info.Env(), reader.get());
  if (!fd.IsEmpty()) reader.Release();
  return fd;
}

}  // namespace dstack
