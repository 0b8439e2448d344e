#pragma once

#include <napi.h>

#include <memory>
#include <optional>

#include "bridge-loop.h"
#include "failure.h"

namespace dstack {

// State of this addon in one JavaScript environment (main thread or worker).
struct AddonData {
  Napi::FunctionReference file_lock;
  Napi::FunctionReference tpm_device;
  Napi::FunctionReference vsock_listener;
  // null until the first bridge is made.
  std::shared_ptr<BridgeLoop> bridges;
};

// Gets the bridges of this environment. The first call starts their thread.
std::optional<Failure> BridgesOf(Napi::Env env, std::shared_ptr<BridgeLoop>* bridges);

}  // namespace dstack
