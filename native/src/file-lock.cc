// flock(2) on a file of its own, held across asynchronous steps: notes/attestation.md section 1.5.
#include "file-lock.h"

#include <cerrno>
#include <string>
#include <utility>

#include "addon-data.h"
#include "arguments.h"
#include "device-worker.h"
#include "exclusive-lock.h"

namespace dstack {

namespace {

Napi::Value ToFileLock(Napi::Env env, UniqueFd& fd) {
  Napi::Object lock = env.GetInstanceData<AddonData>()->file_lock.New({});
  // Either step fails in an environment that is shutting down; the lock is then released with the worker.
  FileLock* const holder = lock.IsEmpty() ? nullptr : FileLock::Unwrap(lock);
  if (holder == nullptr) return Napi::Value();
  holder->Hold(std::move(fd));
  return lock;
}

}  // namespace

Napi::Function FileLock::Define(Napi::Env env) {
  return DefineClass(env, "FileLock", {InstanceMethod<&FileLock::Release>("release")});
}

void FileLock::Release(const Napi::CallbackInfo&) { fd_.Close(); }

Napi::Value LockFile(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  const std::string path = arguments.Path("path");
  const uint32_t poll_interval_ms = arguments.Milliseconds("pollIntervalMs");
  const Deadline deadline(arguments.Milliseconds("deadlineMs"));
  if (arguments.failed()) return Napi::Value();
  const auto run = [path, poll_interval_ms, deadline](UniqueFd& fd) -> std::optional<Failure> {
    fd = UniqueFd::Open(path, O_RDWR | O_CREAT, 0600);
    if (!fd.valid()) return FromErrno("open " + path, errno);
    return LockExclusive(fd.get(), path, deadline, poll_interval_ms);
  };
  return DeviceWorker<UniqueFd>::Start(info.Env(), "dstack.lockFile", run, ToFileLock);
}

}  // namespace dstack
