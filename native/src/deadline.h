#pragma once

#include <chrono>
#include <cstdint>

namespace dstack {

// Pause before another try while a device is busy.
constexpr uint32_t kBusyWaitMs = 10;

// The moment an operation gives up, counted from the call in JavaScript, so that time spent waiting for a
// thread of the pool counts too. Monotonic.
class Deadline {
 public:
  explicit Deadline(uint32_t milliseconds);

  bool Passed() const;

  // Remaining time in whole milliseconds, rounded up; 0 once passed. For poll(2).
  int RemainingMs() const;

  // Sleeps `milliseconds`, or up to the deadline when that is earlier; false once the deadline has passed.
  bool Sleep(uint32_t milliseconds) const;

 private:
  std::chrono::steady_clock::time_point end_;
};

}  // namespace dstack
