// LeaseRegistrations: registers spans with leases, and lets later puts share each registration for
// a while. node/lease/README.md has the protocol.
//
// On the strand of its scope.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/task.h"
#include "shard/local/local_client.h"
#include "shard/txn/one_shot_runner.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {

class LeaseRegistrations {
 public:
  // The pointers outlive its tasks. Its checks run in `scope`.
  LeaseRegistrations(const LocalClient* client, Transactions* transactions, TaskScope* scope);

  // A recent timestamp after `refused` at which the lease was live and had the span. Zero if the
  // lease has ended, as ConfirmLeasesEnded() means it.
  Task<StatusOr<Timestamp>> Get(LeaseId lease, LeaseSpan span, Timestamp refused,
                                MonoTime deadline);

 private:
  // One check of a span is in flight at a time.
  struct Entry {
    // The result of the last check.
    StatusOr<Timestamp> result = Timestamp();
    // The result of the last one without an error, and when that began.
    Timestamp known;
    MonoTime known_since;
    std::uint64_t checks_begun = 0;
    std::uint64_t checks_ended = 0;
    std::vector<Completion<bool>> waiters;
  };

  Task<> Refresh(LeaseId lease, std::string row, std::shared_ptr<Entry> entry);
  // If the row probably exists, a read will do.
  Task<StatusOr<Timestamp>> Check(LeaseId lease, std::string row, bool probably_exists,
                                  MonoTime deadline);
  // These two return zero if the lease has no state row. Read() also does if `row` is absent.
  Task<StatusOr<Timestamp>> Read(kv::KeyspaceId leases, LeaseId lease, std::string row,
                                 MonoTime deadline) const;
  Task<StatusOr<Timestamp>> Register(kv::KeyspaceId leases, LeaseId lease, std::string row,
                                     MonoTime deadline) const;

  const LocalClient* const client_;
  TaskScope* const scope_;
  const OneShotRunner::World one_shots_;
  // By the key of the span's row.
  std::map<std::string, std::shared_ptr<Entry>> entries_;
};

}  // namespace flotilla
