// export: writes one snapshot of a range as JSON Lines or CSV.
#include <fmt/format.h>

#include "base/text_input.h"
#include "base/timestamp.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/hints.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/text.h"
#include "cmd/kvctl/transfer/output_file.h"
#include "cmd/kvctl/transfer/record_writer.h"
#include "cmd/kvctl/transfer/snapshot_scan.h"
#include "cmd/kvctl/transfer/transfer_support.h"

namespace flotilla::kvctl {
namespace {

struct ExportFlags {
  std::string file = "-";
  std::string format;
  std::string prefix;
  std::string from;
  std::string to;
};

// The server's maximum. Each page of a hash keyspace visits all slots, so large pages are faster.
constexpr std::uint32_t kExportPageRows = 10'000;

StatusOr<FileFormat> ExportFormat(const ExportFlags& flags) {
  if (const auto format = ChooseFormat(flags.format, flags.file)) return *format;
  for (const char* const extension : {".xlsx", ".xls", ".ods", ".tsv", ".gz", ".zst", ".zip"}) {
    if (!ToLowerAscii(flags.file).ends_with(extension)) continue;
    return Error(
        Reason::kBadRequest,
        fmt::format("cannot write a {} file: name it .csv or .jsonl, or pass --format", extension));
  }
  return FileFormat::kJsonLines;
}

StatusOr<client::ScanOptions> ExportRange(const Session& session, const ExportFlags& flags) {
  if (!flags.prefix.empty() && !(flags.from + flags.to).empty()) {
    return Error(Reason::kBadRequest, "give either --prefix or a range (--from, --to), not both");
  }
  client::ScanOptions range{.page_size = kExportPageRows};
  ASSIGN_OR_RETURN(range.prefix, session.Argument(flags.prefix));
  ASSIGN_OR_RETURN(range.start, session.Argument(flags.from));
  ASSIGN_OR_RETURN(range.end, session.Argument(flags.to));
  return range;
}

// One run of the command.
class Exporter {
 public:
  Exporter(Session& session, const ExportFlags& flags) : session_(session), flags_(flags) {}

  void Run() {
    const Status status = Export();
    if (status.ok()) {
      Report();
    } else if (output_failed_) {
      session_.Fail(kFailed, MessageOf(status), Consequence());
    } else if (ReasonOf(status) == Reason::kTimestampTooOld) {
      session_.Fail(
          Annotate(status, fmt::format("the snapshot of {} is no longer available", Time())),
          fmt::format("{}; export a later snapshot, after `kvctl keyspace alter --retention` if "
                      "the export takes longer than the retention",
                      Consequence()));
    } else {
      const std::string hint = HintFor(status);
      session_.Fail(status, rows_ == 0 ? hint : Consequence() + (hint.empty() ? "" : "; ") + hint);
    }
  }

 private:
  Status Export() {
    if (flags_.file.empty()) {
      return Error(Reason::kBadRequest, "FILE is empty: omit it to write to standard output");
    }
    ASSIGN_OR_RETURN(const FileFormat format, ExportFormat(flags_));
    ASSIGN_OR_RETURN(client::ScanOptions range, ExportRange(session_, flags_));
    ASSIGN_OR_RETURN(auto* const client, session_.Client());
    timestamp_ = Timestamp(session_.flags.at);
    if (session_.ReadOptions().consistency == client::ReadConsistency::kEventual) {
      range.read = session_.ReadOptions();
      session_.Warn(
          "this export is no snapshot: it may lack recent writes, and parts of transactions");
    } else if (session_.flags.at == 0) {
      ASSIGN_OR_RETURN(timestamp_, FetchClusterTimestamp(session_));
    }
    RETURN_IF_ERROR(NoteOutput(output_.Open(flags_.file)));
    RecordWriter writer(format, session_.flags.hex);
    SnapshotScan scan(*client, range, timestamp_);
    RETURN_IF_ERROR(Copy(scan, writer));
    if (writer.long_cells() > 0) {
      session_.Warn(
          fmt::format("cells with more than 32,767 characters: {}; Excel cuts them off if it saves "
                      "this file",
                      writer.long_cells()));
    }
    return absl::OkStatus();
  }

  Status Copy(SnapshotScan& scan, RecordWriter& writer) {
    TransferProgress progress(session_);
    const bool terminal = output_.IsTerminal();
    // The header waits for the first page, so that an early error comes before any output.
    std::string text = writer.Header(/*byte_order_mark=*/!terminal);
    while (!scan.done()) {
      ASSIGN_OR_RETURN(std::vector<client::Row> rows, scan.NextPage());
      for (client::Row& row : rows) {
        writer.Append({std::move(row.key), std::move(row.value), row.expires_at}, text);
      }
      const Status written = output_.Write(text);
      rows_ += rows.size();
      bytes_ += text.size();
      text.clear();
      RETURN_IF_ERROR(progress.CheckInterrupt());
      RETURN_IF_ERROR(NoteOutput(written));
      if (!terminal && progress.Due()) {
        progress.Show(fmt::format("exporting: {}, {}", CountOfRows(rows_), HumanBytes(bytes_)));
      }
    }
    return NoteOutput(output_.Commit());
  }

  Status NoteOutput(Status status) {
    output_failed_ = !status.ok();
    return status;
  }

  std::string Time() const { return UtcTime(MillisecondsOf(timestamp_)); }

  std::string Consequence() const {
    if (output_.atomic()) return Escape(flags_.file) + " was not created or changed";
    return bytes_ == 0 ? "nothing was exported" : "the output is incomplete";
  }

  void Report() {
    if (session_.FormatFor(false) != Format::kJson) {
      session_.Note("an export leaves out leases, versions, revisions and history");
    }
    const std::string summary =
        session_.FormatFor(false) == Format::kJson
            ? JsonObject()
                  .Number64("rows", rows_)
                  .Number64("bytes", bytes_)
                  .Number64("timestamp", timestamp_.value())
                  .Raw("omitted", R"(["leases","versions","revisions","history"])")
                  .str()
            : fmt::format("exported {}{}", CountOfRows(rows_),
                          timestamp_ ? fmt::format(" at timestamp {}", timestamp_.value()) : "");
    if (flags_.file == "-" || flags_.file == "/dev/stdout") {
      session_.Note(summary);
    } else {
      session_.PrintLine(summary);
    }
  }

  Session& session_;
  const ExportFlags& flags_;
  OutputFile output_;
  bool output_failed_ = false;
  Timestamp timestamp_;
  std::uint64_t rows_ = 0;
  std::uint64_t bytes_ = 0;
};

}  // namespace

void AddExportCommand(CLI::App& app, Session& session) {
  auto flags = std::make_shared<ExportFlags>();
  CLI::App* const command = AddCommand(
      app, "export",
      "Write keys, values and expiry times to a JSON Lines or CSV file.\n\nAll rows come from one "
      "snapshot: the current one, or that of --at. With `--consistency eventual` they are what any "
      "replica holds, which needs no quorum. The file appears only when it is complete, and "
      "replaces any file of that name. Binary data is written as base64. In CSV, a cell that a "
      "spreadsheet would run or rewrite gets a leading apostrophe, which `kvctl import` removes.",
      {{"Export the whole keyspace.", "kvctl export all.jsonl"},
       {"Export some keys for a spreadsheet.", "kvctl export users.csv --prefix user/"},
       {"Compress an export.", "kvctl export | gzip > all.jsonl.gz"}});
  command->add_option("FILE", flags->file,
                      "The file to write. The default, `-`, is standard output.");
  AddOption(*command, "--format FORMAT", flags->format,
            "File format: jsonl or csv. The default is csv for a .csv file, and jsonl otherwise.")
      ->check(CLI::IsMember({"jsonl", "csv"}));
  AddOption(*command, "--prefix PREFIX", flags->prefix,
            "Export only keys that start with this prefix.");
  AddOption(*command, "--from KEY", flags->from,
            "Start of the range, inclusive. The default is the first key.");
  AddOption(*command, "--to KEY", flags->to,
            "End of the range, exclusive. By default the range has no end.");
  command->callback([flags, &session] { Exporter(session, *flags).Run(); });
}

}  // namespace flotilla::kvctl
