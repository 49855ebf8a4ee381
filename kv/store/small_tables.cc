#include "kv/store/small_tables.h"

#include <algorithm>
#include <optional>
#include <tuple>
#include <utility>
#include <vector>

#include "kv/engine/family_options.h"
#include "kv/engine/file_ops.h"
#include "kv/engine/space.h"
#include "kv/engine/vacuum_plan.h"

namespace flotilla::kv {
namespace {

constexpr std::size_t kLastRunTablesMin = 3;
constexpr std::uint64_t kMergeSpareBytes = 1 << 20;

// Sizes are those before compression, so that a merged table is not merged again and again.
std::optional<VacuumSlice> FindSmallTables(std::vector<VersionTable> tables,
                                           std::uint64_t table_bytes, bool last) {
  std::ranges::sort(tables, {},
                    [](const VersionTable& one) { return std::tie(one.level, one.first); });
  VacuumSlice run;
  const auto suffices = [&] { return last && run.tables.size() >= kLastRunTablesMin; };
  for (const VersionTable& table : tables) {
    const bool small = table.level > 0 && !table.busy && table.stored_bytes() < table_bytes / 2;
    if (!small || table.level != run.output_level) {
      if (suffices()) return run;
      run = {};
    }
    if (!small) continue;
    run.output_level = table.level;
    run.tables.push_back(table.number);
    run.bytes += table.stored_bytes();
    if (run.bytes >= table_bytes * 7 / 8) return run;
  }
  return suffices() ? std::optional(run) : std::nullopt;
}

}  // namespace

Status MergeSmallTables(Engine& engine, const StoreOptions& options, bool last) {
  const Status merged = engine.WithPinnedDatabase([&](Database& database) -> Status {
    ASSIGN_OR_RETURN(VersionFiles files, database.Files());
    const auto run = FindSmallTables(std::move(files.tables), TableBytesMax(options), last);
    if (!run) return absl::OkStatus();
    RETURN_IF_ERROR(CheckRoom(engine.env(), engine.path(), run->bytes + kMergeSpareBytes));
    return database.Compact(*run, /*blobs=*/false);
  });
  return ReasonOf(merged) == Reason::kShardBusy ? Status() : merged;
}

}  // namespace flotilla::kv
