// A TPM's device file, held open across commands, because closing it unloads the objects they loaded. Linux
// drivers/char/tpm/tpm-dev-common.c and tpmrm-dev.c; notes/attestation.md section 1.7.
#include "tpm-device.h"

#include <cerrno>
#include <string>
#include <utility>

#include "addon-data.h"
#include "arguments.h"
#include "device-worker.h"

namespace dstack {

namespace {

constexpr size_t kMinCommand = 10;
constexpr size_t kMaxCommand = 4096;

Napi::Value ToTpmDevice(Napi::Env env, std::shared_ptr<TpmSession>& session) {
  Napi::Object device = env.GetInstanceData<AddonData>()->tpm_device.New({});
  // Either step fails in an environment that is shutting down; the file is then closed with the worker.
  TpmDevice* const holder = device.IsEmpty() ? nullptr : TpmDevice::Unwrap(device);
  if (holder == nullptr) return Napi::Value();
  holder->Hold(std::move(session));
  return device;
}

Napi::Value NotOpen(Napi::Env env) {
  Napi::TypeError::New(env, "A TPM device is made by `openTpm`.").ThrowAsJavaScriptException();
  return Napi::Value();
}

}  // namespace

Napi::Function TpmDevice::Define(Napi::Env env) {
  return DefineClass(env, "TpmDevice",
                     {InstanceMethod<&TpmDevice::Transceive>("transceive"), InstanceMethod<&TpmDevice::Close>("close")});
}

Napi::Value TpmDevice::Transceive(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const Bytes command = arguments.Bytes("command", kMinCommand, kMaxCommand);
  const Deadline deadline(arguments.Milliseconds("deadlineMs"));
  if (arguments.failed()) return Napi::Value();
  if (session_ == nullptr) return NotOpen(info.Env());
  const auto run = [session = session_, command, deadline](Bytes& response) -> std::optional<Failure> {
    return session->Transceive(command, deadline, &response);
  };
  return DeviceWorker<Bytes>::Start(info.Env(), "dstack.tpmTransceive", run, ToUint8Array);
}

Napi::Value TpmDevice::Close(const Napi::CallbackInfo& info) {
  if (session_ == nullptr) return NotOpen(info.Env());
  const auto run = [session = session_](std::nullptr_t) -> std::optional<Failure> {
    session->Close();
    return std::nullopt;
  };
  return DeviceWorker<std::nullptr_t>::Start(info.Env(), "dstack.tpmClose", run, ToNull);
}

Napi::Value OpenTpm(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const std::string path = arguments.Path("devicePath");
  const Deadline deadline(arguments.Milliseconds("deadlineMs"));
  if (arguments.failed()) return Napi::Value();
  const auto run = [path, deadline](std::shared_ptr<TpmSession>& session) -> std::optional<Failure> {
    if (deadline.Passed()) return TimedOut("open " + path);
    for (;;) {
      // Non-blocking, so that a command can be abandoned: write(2) then returns before the TPM has answered.
      UniqueFd fd = UniqueFd::Open(path, O_RDWR | O_NONBLOCK);
      if (fd.valid()) {
        session = std::make_shared<TpmSession>(path, std::move(fd));
        return std::nullopt;
      }
      // Without a resource manager, only one process at a time can open the file.
      const int error_number = errno;
      if (error_number != EBUSY || !deadline.Sleep(kBusyWaitMs)) return FromErrno("open " + path, error_number);
    }
  };
  return DeviceWorker<std::shared_ptr<TpmSession>>::Start(info.Env(), "dstack.openTpm", run, ToTpmDevice);
}

}  // namespace dstack
