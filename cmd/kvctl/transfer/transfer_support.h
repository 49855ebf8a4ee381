// What `export` and `import` both need from the session: the cluster's time, and progress.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/clock.h"
#include "cmd/kvctl/cli/interrupt.h"
#include "cmd/kvctl/cli/session.h"

namespace flotilla::kvctl {

StatusOr<Timestamp> FetchClusterTimestamp(Session& session);

// Returns "1 row" or "2 rows".
std::string CountOfRows(std::uint64_t count);

// Shows a progress line on a terminal, and turns Ctrl-C into an error so that the command can clean
// up. At most one may exist at a time, on the main thread.
class TransferProgress {
 public:
  explicit TransferProgress(Session& session);
  ~TransferProgress() { Clear(); }
  TransferProgress(const TransferProgress&) = delete;
  TransferProgress& operator=(const TransferProgress&) = delete;

  // Whether it is time to call Show() again.
  bool Due() const { return clock_.Now() >= due_; }
  void Show(std::string_view text);
  // Removes the progress line, before a message is printed.
  void Clear();
  // Returns CANCELLED if the user has interrupted the command.
  Status CheckInterrupt();

 private:
  Session& session_;
  RealClock clock_;
  Interrupt interrupt_{Interrupt::BlockedCalls::kFail};
  MonoTime due_;
  bool shown_ = false;
};

}  // namespace flotilla::kvctl
