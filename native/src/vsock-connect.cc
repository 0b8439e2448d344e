// Connects to a vsock address. The connection is handed over as a unix socket, since Node supports no vsock: vsock(7),
// unix(7).
#include "operations.h"

#include <memory>
#include <utility>

#include "addon-data.h"
#include "arguments.h"
#include "device-worker.h"
#include "vsock-socket.h"

namespace dstack {

namespace {

Napi::Value ToDescriptor(Napi::Env env, UniqueFd& end) {
  const Napi::Value fd = Napi::Number::New(env, end.get());
  if (!fd.IsEmpty()) end.Release();
  return fd;
}

}  // namespace

Napi::Value VsockConnect(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const uint32_t cid = arguments.Integer("cid", 0, UINT32_MAX);
  const uint32_t port = arguments.Integer("port", 1, UINT32_MAX);
  const Deadline deadline(arguments.Milliseconds("deadlineMs"));
  if (arguments.failed()) return Napi::Value();
  std::shared_ptr<BridgeLoop> bridges;
  if (auto failure = BridgesOf(info.Env(), &bridges)) return Throw(info.Env(), *failure);
  const auto run = [bridges, cid, port, deadline](UniqueFd& end) -> std::optional<Failure> {
    UniqueFd connected;
    if (auto failure = ConnectVsock(VsockAddress{cid, port}, deadline, &connected)) return failure;
    return bridges->Bridge(std::move(connected), &end);
  };
  return DeviceWorker<UniqueFd>::Start(info.Env(), "dstack.vsockConnect", run, ToDescriptor);
}

}  // namespace dstack
