#pragma once

#include <napi.h>

namespace dstack {

// nvmlFigures({libraryPath}): Promise<{gpus, ccReady?, ccEnabled?}>
// Only a child process calls it (src/attester/gpu/nvml-figures.ts), so src/native/binding.ts does not list it.
Napi::Value NvmlFigures(const Napi::CallbackInfo& info);

}  // namespace dstack
