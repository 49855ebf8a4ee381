// import: writes the rows of a JSON or CSV file to a keyspace, or copies an etcd.
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <functional>
#include <vector>

#include "base/timestamp.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/hints.h"
#include "cmd/kvctl/cli/write_guards.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/text.h"
#include "cmd/kvctl/transfer/batch_loader.h"
#include "cmd/kvctl/transfer/etcd_import.h"
#include "cmd/kvctl/transfer/record_reader.h"
#include "cmd/kvctl/transfer/transfer_support.h"

namespace flotilla::kvctl {
namespace {

struct ImportFlags {
  std::string file = "-";
  std::string format;
  std::string encoding;
  std::string ttl_unit;
  bool header = true;
  bool dry_run = false;
  client::WriteOptions write;
  EtcdImportFlags etcd;
};

constexpr std::size_t kImportMistakesMax = 10;

constexpr char kImportFields[] =
    "Fields of a JSON object, or columns of a CSV file:\n"
    "  key, value                The key and the value, as text.\n"
    "  key_base64, value_base64  The same for binary data, instead of `key` or `value`.\n"
    "  expires_at                Optional: when the key expires, such as 2026-01-31T12:00:00Z.\n"
    "  ttl                       Optional: how long the key lives after the import, such as 30s.\n"
    "\n"
    "JSON is one object per line, an array of objects, or the output of `etcdctl get -w json`. "
    "CSV cells may be separated by commas, semicolons, tabs or `|`. Title lines above the header "
    "and blank lines are skipped. The file may be UTF-8 or UTF-16, with any line endings.";

// One run of the command.
class Importer {
 public:
  Importer(Session& session, const ImportFlags& flags)
      : session_(session),
        flags_(flags),
        name_(flags.file == "-" ? "standard input" : Escape(flags.file)),
        now_(MillisecondsOf(RealClock().WallNow())) {}
  ~Importer() {
    if (descriptor_ >= 0) close(descriptor_);
  }
  Importer(const Importer&) = delete;
  Importer& operator=(const Importer&) = delete;

  void Run() {
    Status status = Open();
    if (status.ok()) status = Import();
    if (!status.ok()) mistakes_.push_back(std::move(status));
    mistakes_.empty() ? Report() : ReportMistakes();
  }

 private:
  enum class Pass : std::uint8_t { kCheck, kLoad };

  Status Open() {
    const bool standard_input = flags_.file == "-";
    if (flags_.file.empty() ||
        (standard_input && (session_.in_shell || isatty(STDIN_FILENO) == 1))) {
      return Error(Reason::kBadRequest, "no input: name a file, or pipe one into `kvctl import`");
    }
    if (!flags_.header && ChooseFormat(flags_.format, flags_.file) == FileFormat::kJsonLines) {
      return Error(Reason::kBadRequest, "--no-header applies only to CSV");
    }
    if (session_.flags.keyspace_given && session_.flags.keyspace.empty()) {
      session_.Warn(
          "--keyspace is empty, so this acts on the keyspace \"default\"; is a shell variable not "
          "set?");
    }
    descriptor_ = standard_input ? fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0)
                                 : open(flags_.file.c_str(), O_RDONLY | O_CLOEXEC);
    struct stat file = {};
    if (descriptor_ < 0 || fstat(descriptor_, &file) != 0) return ReadError();
    if (S_ISREG(file.st_mode)) {
      start_ = lseek(descriptor_, 0, SEEK_CUR);
      size_ = file.st_size - start_;
    }
    return absl::OkStatus();
  }

  Status ReadError() const {
    return Error(Reason::kBadRequest,
                 fmt::format("cannot read {}: {}", name_, std::strerror(errno)));
  }

  Status Import() {
    if (flags_.dry_run) {
      RETURN_IF_ERROR(CheckKeyspace());
      return Check();
    }
    if (start_ >= 0) {
      RETURN_IF_ERROR(Check());
      if (!mistakes_.empty()) return absl::OkStatus();
      if (lseek(descriptor_, start_, SEEK_SET) < 0) return ReadError();
    }
    return Load();
  }

  // A file can be checked without a cluster, so only a missing keyspace is a mistake.
  Status CheckKeyspace() {
    ASSIGN_OR_RETURN(auto* const admin, session_.Admin());
    v1::ListKeyspacesRequest request;
    request.set_name(session_.flags.keyspace.empty() ? "default" : session_.flags.keyspace);
    const Status read = admin->Directory(&v1::Directory::Stub::ListKeyspaces, request).status();
    if (ReasonOf(read) == Reason::kKeyspaceNotFound) {
      mistakes_.push_back(read);
    } else if (!read.ok()) {
      session_.Warn(fmt::format("the keyspace was not checked: {}", MessageOf(read)));
    }
    return absl::OkStatus();
  }

  Status Check() {
    return ForEachRecord(Pass::kCheck, [this](Record record) {
      ++(record.expires_at && *record.expires_at <= now_ ? counts_.expired : counts_.written);
      return absl::OkStatus();
    });
  }

  Status Load() {
    ASSIGN_OR_RETURN(auto* const client, session_.Client());
    ASSIGN_OR_RETURN(const Timestamp now, FetchClusterTimestamp(session_));
    BatchLoader loader(*client, std::chrono::milliseconds(MillisecondsOf(now)), flags_.write);
    std::uint64_t last_line = 0;
    Status read = ForEachRecord(Pass::kLoad, [&](Record record) {
      last_line = record.line;
      return loader.Add(std::move(record));
    });
    // The rows before a mistake are written too, so the result does not depend on the batch size.
    const Status written = loader.Flush();
    counts_ = loader.counts();
    if (counts_.written > 0) {
      consequence_ = fmt::format("{} {} written", CountOfRows(counts_.written),
                                 counts_.written == 1 ? "was" : "were");
    }
    if (written.ok()) {
      if (counts_.written > 0) consequence_ += fmt::format(", up to the row at line {}", last_line);
      return read;
    }
    if (InfoOf(ReasonOf(written)).exit_code == kUnknown) {
      consequence_ = fmt::format("{} before line {}, and the batch that starts there may have been",
                                 consequence_, loader.failed_line());
    }
    if (counts_.written > 0) consequence_ += "; it is safe to import the same rows again";
    return Annotate(written, fmt::format("writing from {}:{}", name_, loader.failed_line()));
  }

  // Makes one pass over the input. Only the first pass prints warnings. A check adds bad rows to
  // `mistakes_` and goes on.
  Status ForEachRecord(Pass pass, const std::function<Status(Record)>& take) {
    TransferProgress progress(session_);
    RecordReaderOptions options{.format = ChooseFormat(flags_.format, flags_.file),
                                .header = flags_.header,
                                .hex = session_.flags.hex,
                                .now = now_,
                                .ttl_unit = flags_.ttl_unit};
    if (std::exchange(first_pass_, false)) {
      options.warn = [&](std::string_view text) {
        progress.Clear();
        session_.Warn(text);
      };
    }
    TextSource source(descriptor_, name_, flags_.encoding == "windows-1252");
    ASSIGN_OR_RETURN(const std::unique_ptr<RecordReader> reader,
                     RecordReader::Open(source, options));
    for (std::uint64_t rows = 1;; ++rows) {
      StatusOr<std::optional<Record>> next = reader->Next();
      if (!next.ok()) {
        const bool room = mistakes_.size() + 1 < kImportMistakesMax;
        if (pass != Pass::kCheck || !reader->can_continue() || !room) return next.status();
        mistakes_.push_back(next.status());
        continue;
      }
      std::optional<Record>& record = *next;
      if (!record) return progress.CheckInterrupt();
      RETURN_IF_ERROR(take(*std::move(record)));
      if (!progress.Due()) continue;
      RETURN_IF_ERROR(progress.CheckInterrupt());
      const std::string total =
          size_ > 0 ? " of " + HumanBytes(static_cast<std::uint64_t>(size_)) : "";
      progress.Show(fmt::format("{}: {}, {}{}", pass == Pass::kCheck ? "checking" : "importing",
                                CountOfRows(rows), HumanBytes(source.bytes_read()), total));
    }
  }

  // The first mistake decides the exit code and the hint.
  void ReportMistakes() {
    std::string hint = consequence_;
    if (mistakes_.size() == kImportMistakesMax) {
      hint += fmt::format("; the check stopped after {} mistakes", kImportMistakesMax);
    }
    if (const std::string more = HintFor(mistakes_.front()); !more.empty()) hint += "; " + more;
    for (const Status& mistake : mistakes_) {
      session_.Fail(mistake, &mistake == &mistakes_.back() ? hint : "");
    }
    session_.exit_code = InfoOf(ReasonOf(mistakes_.front())).exit_code;
  }

  void Report() {
    if (counts_.written + counts_.expired == 0) session_.Warn(name_ + " has no rows");
    if (session_.FormatFor(false) == Format::kJson) {
      session_.PrintLine(JsonObject()
                             .Number64("rows", counts_.written)
                             .Number64("expired", counts_.expired)
                             .Bool("dry_run", flags_.dry_run)
                             .str());
      return;
    }
    const std::string expired =
        counts_.expired == 0 ? "" : fmt::format(", skipping {} expired", counts_.expired);
    session_.PrintLine(fmt::format("{} {}{}", flags_.dry_run ? "would import" : "imported",
                                   CountOfRows(counts_.written), expired));
  }

  Session& session_;
  const ImportFlags& flags_;
  const std::string name_;
  const std::chrono::milliseconds now_;  // By the local clock: a check needs no cluster.
  int descriptor_ = -1;
  off_t start_ = -1;  // Where a regular file starts; negative for input that can be read only once.
  off_t size_ = 0;
  bool first_pass_ = true;
  LoadCounts counts_;
  std::vector<Status> mistakes_;
  std::string consequence_ = "nothing was written";  // For the hint of an error.
};

void AddEtcdImportOptions(CLI::App& command, EtcdImportFlags& flags) {
  CLI::Option* const from =
      AddOptionalText(command, "--from-etcd", flags.endpoints,
                      "Copy the etcd at these endpoints, which may start with http:// or https://.")
          ->option_text("HOST:PORT,...");
  CLI::Option* const snapshot =
      AddOptionalText(
          command, "--from-etcd-snapshot", flags.snapshot,
          "Copy this file of `etcdctl snapshot save`, from etcd 3.4 to 3.6 or Flotilla.")
          ->option_text("PATH")
          ->excludes(from);
  command
      .add_flag("--skip-hash-check", flags.skip_hash_check,
                "Do not check the snapshot's SHA-256. The file member/snap/db of etcd has none.")
      ->needs(snapshot);
  for (const char* const name :
       {"FILE", "--format", "--encoding", "--no-header", "--ttl-unit", "--fence"}) {
    from->excludes(command.get_option(name));
    snapshot->excludes(command.get_option(name));
  }
  command
      .add_flag("--follow", flags.follow,
                "After the copy, apply etcd's changes until Ctrl-C or SIGTERM. Then catch up, "
                "verify and exit.")
      ->needs(from)
      ->excludes(command.get_option("--dry-run"));
  command.add_flag("--replace", flags.replace,
                   "Accept a keyspace that has keys, and delete those that etcd does not have.");
  command
      .add_flag("--users", flags.users,
                "Copy the snapshot's users and roles that the cluster lacks, and no keys.")
      ->needs(snapshot)
      ->excludes(command.get_option("--replace"));
  const auto add = [&](const char* usage, std::string& value, const char* description) {
    // An unset shell variable must not silently turn TLS off.
    return AddOption(command, usage, value, description)
        ->check([](const std::string& given) { return given.empty() ? "the value is empty" : ""; })
        ->needs(from);
  };
  add("--etcd-cacert PATH", flags.tls.ca,
      "Use TLS with etcd, and trust the authorities in this file instead of the system's.");
  CLI::Option* const cert = add("--etcd-cert PATH", flags.tls.cert, "Client certificate for etcd.");
  cert->needs(add("--etcd-key PATH", flags.tls.key, "The key of that certificate.")->needs(cert));
  CLI::Option* const user = add("--etcd-user NAME", flags.user, "Log in to etcd as this user.");
  add("--etcd-password-file PATH", flags.password_file,
      "Read that user's password from this file, not from KVCTL_ETCD_PASSWORD or a prompt.")
      ->needs(user);
}

}  // namespace

void AddImportCommand(CLI::App& app, Session& session) {
  auto flags = std::make_shared<ImportFlags>();
  CLI::App* const command = AddCommand(
      app, "import",
      "Write the rows of a JSON or CSV file to a keyspace, or copy an etcd.\n\n"
      "A file is checked completely "
      "before anything is written. Input from a pipe is written as it is read, up to the first "
      "mistake. Rows replace existing keys, the last row of a key wins, and rows that have expired "
      "are skipped. An import is not atomic: after an error, kvctl says how many rows it wrote."
      "\n\n`kvctl import --from-etcd etcd1:2379 --follow` copies the keys and leases of a running "
      "etcd, which it never changes. `kvctl import --from-etcd-snapshot etcd.db` copies those of a "
      "snapshot, after checking all of it. They go to the keyspace `etcd` unless --keyspace is "
      "given. "
      "The keyspace is created if it is missing, and compacted at the end.",
      {{"Check a file, then import it.",
        "printf 'key,value\\nuser/1,Ada\\n' > users.csv\nkvctl import users.csv --dry-run\n"
        "kvctl import users.csv"},
       {"Import from a pipe.",
        "echo '{\"key\":\"session/7\",\"value\":\"ada\",\"ttl\":\"1h\"}' | kvctl import"}});
  command->add_option("FILE", flags->file,
                      "The file to read. The default, `-`, is standard input.");
  AddOption(*command, "--format FORMAT", flags->format,
            "File format: json, jsonl or csv. By default the extension or the content decides.")
      ->check(CLI::IsMember({"json", "jsonl", "csv"}));
  AddOption(*command, "--encoding NAME", flags->encoding,
            "Encoding of a file without a byte order mark: utf-8 or windows-1252.")
      ->default_str("utf-8")
      ->check(CLI::IsMember({"utf-8", "windows-1252"}));
  AddOption(*command, "--ttl-unit UNIT", flags->ttl_unit,
            "The unit of a `ttl` that is a bare number: ms, s, m, h or d.")
      ->check(CLI::IsMember({"ms", "s", "m", "h", "d"}));
  command->add_flag("!--no-header", flags->header,
                    "Read CSV that has no header: each row is a key and a value.");
  command->add_flag("--dry-run", flags->dry_run,
                    "Check the input and the keyspace, and count the rows. Write nothing.");
  AddFenceOption(*command, flags->write.fence);
  AddEtcdImportOptions(*command, flags->etcd);
  command->footer(kImportFields);
  command->callback([flags, &session] {
    if (flags->etcd.endpoints || flags->etcd.snapshot) {
      ImportFromEtcd(session, flags->etcd, flags->dry_run);
    } else if (flags->etcd.replace) {
      session.Fail(
          Error(Reason::kBadRequest, "--replace needs --from-etcd or --from-etcd-snapshot"), "");
    } else {
      Importer(session, *flags).Run();
    }
  });
}

}  // namespace flotilla::kvctl
