// A TDX quote through configfs-tsm: notes/attestation.md section 1.1; Linux
// Documentation/ABI/testing/configfs-tsm-report.
#include "operations.h"

#include <cerrno>
#include <optional>
#include <string>

#include "arguments.h"
#include "deadline.h"
#include "device-answer.h"
#include "device-worker.h"
#include "exclusive-lock.h"
#include "interrupt-at.h"
#include "unique-fd.h"

namespace dstack {

namespace {

constexpr size_t kReportData = 64;
// A quote is longer than its fixed parts and shorter than the buffer, so a full buffer means truncation.
constexpr size_t kQuoteLonger = 1020;
constexpr size_t kQuoteShorter = 128 * 1024 + 1;  // Linux 7.0 has a buffer of 128 KiB
constexpr int kTries = 3;
// The driver answers EBUSY at once for as long as the host works on an earlier quote, so asking often is cheap.
constexpr int kBusyTries = 30;
constexpr char kProvider[] = "tdx_guest";

struct TsmQuoteRequest {
  std::string entry_path;
  Bytes report_data;
  uint32_t busy_wait_ms;
  uint32_t poll_interval_ms;
  uint32_t generation_wait_ms;
  Deadline deadline;

  std::optional<Failure> Run(Bytes& quote) const;

 private:
  std::string Attribute(const char* name) const { return entry_path + "/" + name; }
  std::optional<Failure> ReadAttribute(const char* name, std::string* text) const;
  std::optional<Failure> CheckProvider() const;
  std::optional<Failure> Generation(int64_t* value) const;
  std::optional<Failure> WriteReportData() const;
  std::optional<Failure> AwaitGeneration(int64_t before, int64_t* after) const;
  std::optional<Failure> ReadQuote(Bytes& quote) const;
  Failure Overtaken() const;
};

std::optional<Failure> TsmQuoteRequest::Run(Bytes& quote) const {
  if (deadline.Passed()) return TimedOut("quote from " + entry_path);
  const InterruptAt interruption(deadline);
  if (auto failure = CheckProvider()) return failure;
  // Held until the end: all processes that make quotes on this system exclude each other by this lock.
  const UniqueFd lock = UniqueFd::Open(Attribute("inblob"), O_WRONLY);
  if (!lock.valid()) return FromErrno("open " + Attribute("inblob"), errno);
  if (auto failure = LockExclusive(lock.get(), Attribute("inblob"), deadline, poll_interval_ms)) {
    return failure;
  }
  int64_t before = 0;
  int64_t written = 0;
  int64_t read = 0;
  if (auto failure = Generation(&before)) return failure;
  if (auto failure = WriteReportData()) return failure;
  if (auto failure = AwaitGeneration(before, &written)) return failure;
  if (auto failure = ReadQuote(quote)) return failure;
  if (auto failure = Generation(&read)) return failure;
  if (read != written) return Overtaken();
  if (quote.size() <= kQuoteLonger || quote.size() >= kQuoteShorter) {
    return Failure{FailureCode::kFailed, 0,
                   "read " + Attribute("outblob") + ": " + std::to_string(quote.size()) + " bytes are not a quote"};
  }
  return std::nullopt;
}

Failure TsmQuoteRequest::Overtaken() const {
  return Failure{FailureCode::kBusy, 0, Attribute("generation") + ": another writer used the entry at the same time"};
}

std::optional<Failure> TsmQuoteRequest::ReadAttribute(const char* name, std::string* text) const {
  const std::string path = Attribute(name);
  const UniqueFd fd = UniqueFd::Open(path, O_RDONLY);
  if (!fd.valid()) return FromErrno("open " + path, errno);
  char buffer[64];
  ssize_t length = -1;
  do {
    length = read(fd.get(), buffer, sizeof buffer);
  } while (length < 0 && errno == EINTR && !deadline.Passed());
  if (length < 0) return FromErrnoOrDeadline("read " + path, errno, deadline);
  *text = Trimmed({buffer, static_cast<size_t>(length)});
  return std::nullopt;
}

std::optional<Failure> TsmQuoteRequest::CheckProvider() const {
  std::string provider;
  if (auto failure = ReadAttribute("provider", &provider)) return failure;
  if (provider.rfind(kProvider, 0) == 0) return std::nullopt;
  return Failure{FailureCode::kFailed, 0, Attribute("provider") + ": not a " + std::string(kProvider) + " entry"};
}

std::optional<Failure> TsmQuoteRequest::Generation(int64_t* value) const {
  std::string text;
  if (auto failure = ReadAttribute("generation", &text)) return failure;
  const std::optional<int64_t> number = DecimalNumber(text);
  if (!number) return Failure{FailureCode::kFailed, 0, Attribute("generation") + ": not a decimal number"};
  *value = *number;
  return std::nullopt;
}

// configfs commits a binary attribute when the descriptor that wrote it is closed, so this is a second descriptor
// beside the locked one, and closing it is part of the write.
std::optional<Failure> TsmQuoteRequest::WriteReportData() const {
  const std::string what = "write " + Attribute("inblob");
  for (int tries = 1;; tries++) {
    UniqueFd fd = UniqueFd::Open(Attribute("inblob"), O_WRONLY);
    int error_number = 0;
    if (!fd.valid()) {
      error_number = errno;
    } else {
      const ssize_t length = write(fd.get(), report_data.data(), kReportData);
      if (length < 0) error_number = errno;
      const int close_error = fd.Close();
      if (length >= 0 && length != static_cast<ssize_t>(kReportData)) {
        return Failure{FailureCode::kFailed, 0, what + ": " + std::to_string(length) + " of 64 bytes were taken"};
      }
      if (error_number == 0 && close_error != EINTR) error_number = close_error;
    }
    if (error_number == 0) return std::nullopt;
    if (error_number != EBUSY || tries == kBusyTries) return FromErrnoOrDeadline(what, error_number, deadline);
    if (!deadline.Sleep(busy_wait_ms)) return TimedOut(what);
  }
}

std::optional<Failure> TsmQuoteRequest::AwaitGeneration(int64_t before, int64_t* after) const {
  const Deadline patience(generation_wait_ms);
  for (;;) {
    if (auto failure = Generation(after)) return failure;
    if (*after != before) break;
    if (patience.Passed() || !deadline.Sleep(poll_interval_ms)) {
      return TimedOut("wait for " + Attribute("generation"));
    }
  }
  // In unsigned arithmetic, where the step after the largest number is defined.
  if (static_cast<uint64_t>(*after) != static_cast<uint64_t>(before) + 1) return Overtaken();
  return std::nullopt;
}

std::optional<Failure> TsmQuoteRequest::ReadQuote(Bytes& quote) const {
  const std::string what = "read " + Attribute("outblob");
  for (int busy = 0, interrupted = 0;;) {
    const UniqueFd fd = UniqueFd::Open(Attribute("outblob"), O_RDONLY);
    if (!fd.valid()) return FromErrno(what, errno);
    quote.assign(kQuoteShorter, 0);
    const ssize_t length = read(fd.get(), quote.data(), quote.size());
    const int error_number = errno;
    if (length > 0) {
      quote.resize(static_cast<size_t>(length));
      return std::nullopt;
    }
    // Linux reports an error of the host as an empty quote, or in later versions as EIO. The next request may succeed.
    if (length == 0) return Failure{FailureCode::kBusy, EIO, "the host's quote generation service failed: empty quote"};
    if (error_number == EIO) return Failure{FailureCode::kBusy, EIO, "the host's quote generation service failed: EIO"};
    const bool again = error_number == EBUSY
                           ? ++busy < kBusyTries
                           : (error_number == EINTR || error_number == ETIMEDOUT) && ++interrupted < kTries;
    if (!again) return FromErrnoOrDeadline(what, error_number, deadline);
    if (!deadline.Sleep(busy_wait_ms)) return TimedOut(what);
  }
}

}  // namespace

Napi::Value TsmQuote(const Napi::CallbackInfo& info) {
  Arguments arguments(info);
  // Members of a braced list are read in order, so the first wrong one is the one named.
  TsmQuoteRequest request{arguments.Path("entryPath"),          arguments.Bytes("reportData", kReportData, kReportData),
                          arguments.Milliseconds("busyWaitMs"), arguments.Milliseconds("pollIntervalMs"),
                          arguments.Milliseconds("generationWaitMs"), Deadline(arguments.Milliseconds("deadlineMs"))};
  if (arguments.failed()) return Napi::Value();
  const auto run = [request](Bytes& quote) { return request.Run(quote); };
  return DeviceWorker<Bytes>::Start(info.Env(), "dstack.tsmQuote", run, ToUint8Array);
}

}  // namespace dstack
