#pragma once

#include <napi.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <utility>
#include <vector>

#include "failure.h"

namespace dstack {

using Bytes = std::vector<uint8_t>;

// One operation on a thread of the libuv pool; JavaScript gets a promise.
template <typename Output>
class DeviceWorker final : public Napi::AsyncWorker {
 public:
  // Off the main thread: does the work; nullopt is success. It captures plain copies of its arguments, and must not
  // touch JavaScript.
  using Run = std::function<std::optional<Failure>(Output&)>;
  // On the main thread, after success: the value the promise resolves to; empty when the environment cannot make it.
  using Result = std::function<Napi::Value(Napi::Env, Output&)>;

  // Queues the operation. The worker deletes itself and its output after it has settled the promise.
  static Napi::Promise Start(Napi::Env env, const char* name, Run run, Result result) {
    auto* const worker = new DeviceWorker(env, name, std::move(run), std::move(result));
    const Napi::Promise promise = worker->deferred_.Promise();
    worker->Queue();
    return promise;
  }

 private:
  DeviceWorker(Napi::Env env, const char* name, Run run, Result result)
      : Napi::AsyncWorker(env, name), run_(std::move(run)), result_(std::move(result)), deferred_(env) {}

  void Execute() override {
    failure_ = run_(output_);
    if (failure_) SetError(failure_->message);
  }

  // An environment that is shutting down cannot create values. Nothing waits for the promise then.
  void OnOK() override {
    const Napi::Value result = result_(Env(), output_);
    if (!result.IsEmpty()) deferred_.Resolve(result);
  }

  void OnError(const Napi::Error& error) override {
    // The base class makes its own errors only if Execute() called SetError, which always comes with failure_.
    const Napi::Value reason = failure_ ? ToError(Env(), *failure_).Value() : error.Value();
    if (!reason.IsEmpty()) deferred_.Reject(reason);
  }

  const Run run_;
  const Result result_;
  Napi::Promise::Deferred deferred_;
  Output output_{};
  std::optional<Failure> failure_;
};

// The result of an operation without output.
inline Napi::Value ToNull(Napi::Env env, std::nullptr_t) { return env.Null(); }

// A new Uint8Array with its own copy of `bytes`; empty when the environment cannot make it.
inline Napi::Value ToUint8Array(Napi::Env env, const Bytes& bytes) {
  Napi::Uint8Array array = Napi::Uint8Array::New(env, bytes.size());
  if (array.IsEmpty()) return Napi::Value();
  std::copy(bytes.begin(), bytes.end(), array.Data());
  return array;
}

}  // namespace dstack
