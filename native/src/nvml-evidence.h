#pragma once

#include <napi.h>

namespace dstack {

// nvmlEvidence({libraryPath, nonce, deadlineMs}): Promise<{architecture, report, certificates}[]>
Napi::Value NvmlEvidence(const Napi::CallbackInfo& info);

}  // namespace dstack
