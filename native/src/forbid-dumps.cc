// Keeps the memory of this process out of core files and away from other processes: core(5), prctl(2).
#include "operations.h"

#include <sys/prctl.h>
#include <sys/resource.h>

#include <cerrno>

#include "failure.h"

namespace dstack {

Napi::Value ForbidDumps(const Napi::CallbackInfo& info) {
  const Napi::Env env = info.Env();
  // Lowers the hard limit too, so that every child inherits it.
  const rlimit none{0, 0};
  if (setrlimit(RLIMIT_CORE, &none) != 0) return Throw(env, FromErrno("limit core files", errno));
  // A core_pattern that starts a program is given the core whatever the limit says. This also keeps out ptrace(2) and
  // /proc/<pid>/mem, for all but root.
  if (prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) != 0) return Throw(env, FromErrno("forbid dumps", errno));
  return env.Undefined();
}

}  // namespace dstack
