// watch: prints the changes of keys as they are committed.
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "base/timestamp.h"
#include "client/watch.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/option_values.h"
#include "cmd/kvctl/cli/stop_on_interrupt.h"
#include "cmd/kvctl/output/json.h"

namespace flotilla::kvctl {
namespace {

struct WatchFlags {
  std::optional<std::string> key;
  std::string prefix;
  std::string start;
  std::string end;
  std::optional<std::uint64_t> from;
  bool previous = false;
  bool snapshot = false;
  bool per_shard = false;
  bool checkpoints = false;
  std::uint64_t count = 0;
};

StatusOr<client::WatchOptions> WatchOptionsOf(const Session& session, const WatchFlags& flags) {
  if (flags.key.has_value() + !flags.prefix.empty() + !(flags.start + flags.end).empty() > 1) {
    return Error(Reason::kBadRequest,
                 "give only one of KEY, --prefix, or a range (--start, --end)");
  }
  if (flags.key && flags.key->empty()) {
    return Error(Reason::kBadRequest, "KEY is empty: omit it to watch the whole keyspace");
  }
  if (session.flags.at != 0) {
    return Error(Reason::kBadRequest, "--at does not apply to a watch: use --from TIMESTAMP");
  }
  // The API reads 0 as "now", which would silently skip the history that was asked for.
  if (flags.from && *flags.from == 0) {
    return Error(Reason::kBadRequest,
                 "--from 0 is not a timestamp: use --snapshot to begin with the existing keys");
  }
  client::WatchOptions options{.after = Timestamp(flags.from.value_or(0)),
                               .previous_values = flags.previous,
                               .snapshot = flags.snapshot,
                               .per_shard = flags.per_shard,
                               .checkpoints = true};
  ASSIGN_OR_RETURN(options.key, session.Argument(flags.key.value_or("")));
  ASSIGN_OR_RETURN(options.prefix, session.Argument(flags.prefix));
  ASSIGN_OR_RETURN(options.start, session.Argument(flags.start));
  ASSIGN_OR_RETURN(options.end, session.Argument(flags.end));
  return options;
}

// Prints one line for each event. A stream has no last row, so its table has fixed columns.
class WatchPrinter {
 public:
  WatchPrinter(Session& session, const WatchFlags& flags)
      : session_(session), flags_(flags), format_(session.FormatFor(true)) {
    if (format_ != Format::kTable) return;
    PrintCells("TIMESTAMP", "EVENT", "KEY", "VALUE", "PREVIOUS", "PART");
  }

  void PrintEvent(const client::WatchBatch& batch, const client::WatchEvent& event) {
    using Kind = client::WatchEvent::Kind;
    const std::string_view kind = batch.snapshot                 ? "snapshot"
                                  : event.kind == Kind::kPut     ? "put"
                                  : event.kind == Kind::kDeleted ? "deleted"
                                                                 : "expired";
    if (format_ != Format::kJson) {
      PrintCells(std::to_string(event.timestamp.value()), kind, session_.Show(event.key),
                 session_.Show(event.value), session_.Show(event.previous_value.value_or("")),
                 std::to_string(batch.part));
      return;
    }
    JsonObject json = Head(kind, event.timestamp, batch);
    json.Bytes("key", event.key);
    if (event.kind == Kind::kPut) json.Bytes("value", event.value);
    if (event.expires_at) {
      json.Number64("expires_at_ms", static_cast<std::uint64_t>(event.expires_at->count()));
    }
    if (event.previous_value) {
      json.Bytes("previous_value", *event.previous_value)
          .Number64("previous_version", event.previous_version.value());
    }
    session_.PrintLine(json.str());
  }

  void PrintCheckpoint(const client::WatchBatch& batch) {
    if (format_ == Format::kJson) {
      session_.PrintLine(Head("checkpoint", batch.checkpoint, batch).str());
    } else {
      PrintCells(std::to_string(batch.checkpoint.value()), "checkpoint", "", "", "",
                 std::to_string(batch.part));
    }
  }

 private:
  JsonObject Head(std::string_view kind, Timestamp timestamp,
                  const client::WatchBatch& batch) const {
    JsonObject json;
    json.Text("kind", kind).Number64("timestamp", timestamp.value());
    if (flags_.per_shard) json.Number("part", static_cast<double>(batch.part));
    return json;
  }

  void PrintCells(std::string_view timestamp, std::string_view kind, std::string_view key,
                  std::string_view value, std::string_view previous, std::string_view part) {
    std::string line;
    const auto add = [&](std::string_view cell, std::size_t width) {
      line += cell;
      if (format_ == Format::kPlain) {
        line += '\t';
      } else {
        line.append(width - std::min(width, cell.size()) + 2, ' ');
      }
    };
    add(timestamp, 18);
    add(kind, 10);
    add(key, 24);
    add(value, 16);
    if (flags_.previous) add(previous, 16);
    if (flags_.per_shard) add(part, 4);
    line.resize(format_ == Format::kPlain ? line.size() - 1 : line.find_last_not_of(' ') + 1);
    session_.PrintLine(line);
  }

  Session& session_;
  const WatchFlags& flags_;
  const Format format_;
};

// Prints the batch, or its events up to --count, and subtracts them from `left`. A transaction is
// never cut.
void PrintWatchBatch(WatchPrinter& printer, const client::WatchBatch& batch, bool checkpoints,
                     std::uint64_t& left) {
  Timestamp previous;
  for (const client::WatchEvent& event : batch.events) {
    if (left == 0 && (batch.snapshot || event.timestamp != previous)) return;
    printer.PrintEvent(batch, event);
    previous = event.timestamp;
    if (left > 0) --left;
  }
  if (checkpoints && (!batch.snapshot || batch.snapshot_complete)) printer.PrintCheckpoint(batch);
}

// Warns once each time a part falls behind the newest one. `lagging` has the parts that have.
void WarnOfLaggingParts(Session& session, const std::vector<client::WatchPart>& parts,
                        std::set<std::size_t>& lagging) {
  constexpr std::uint64_t kLagMsMax = 5000;
  const Timestamp newest =
      std::ranges::max_element(parts, {}, &client::WatchPart::checkpoint)->checkpoint;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    if (MillisecondsOf(newest) - MillisecondsOf(parts[i].checkpoint) <= kLagMsMax) {
      lagging.erase(i);
    } else if (!parts[i].snapshot_from && lagging.insert(i).second) {
      session.Warn(fmt::format(
          "part {} is more than 5 s behind the others; if it does not catch up, see `kvctl status`",
          i));
    }
  }
}

std::string ResumeAdvice(const std::vector<client::WatchPart>& parts, bool snapshot) {
  if (std::ranges::any_of(parts, [](const auto& part) { return part.snapshot_from.has_value(); })) {
    return "the snapshot is incomplete: run the command again";
  }
  const Timestamp oldest =
      std::ranges::min_element(parts, {}, &client::WatchPart::checkpoint)->checkpoint;
  return fmt::format("resume with --from {}{}{}", oldest.value(),
                     snapshot ? " and without --snapshot" : "",
                     parts.size() > 1 ? ", which may repeat events of some shards" : "");
}

Status WatchKeys(Session& session, const WatchFlags& flags) {
  ASSIGN_OR_RETURN(client::WatchOptions options, WatchOptionsOf(session, flags));
  ASSIGN_OR_RETURN(const client::ClientOptions client, session.ClientOptions());
  StopOnInterrupt stop;
  options.stop = stop.token();
  options.on_interruption = [&session](const Status& cause) {
    session.Warn(fmt::format("{}; resuming the watch", MessageOf(cause)));
  };
  const auto opened = client::Watch::Open(client, std::move(options));
  if (!opened.ok()) return stop.Interrupted() ? absl::OkStatus() : opened.status();
  client::Watch& watch = **opened;
  session.Detail(fmt::format("watching after {}", watch.position().front().checkpoint.value()));

  WatchPrinter printer(session, flags);
  std::set<std::size_t> lagging;
  std::uint64_t checked_second = 0;
  // Session::Finish() reports output that could not be written.
  for (std::uint64_t left = flags.count == 0 ? UINT64_MAX : flags.count;
       session.Flush() && left > 0;) {
    const StatusOr<client::WatchBatch> batch = watch.Next();
    if (!batch.ok()) {
      if (!stop.Interrupted()) return batch.status();
      session.Note("stopped; " + ResumeAdvice(watch.position(), flags.snapshot));
      break;
    }
    PrintWatchBatch(printer, *batch, flags.checkpoints, left);
    if (const std::uint64_t second = MillisecondsOf(batch->checkpoint) / 1000;
        second > checked_second) {
      checked_second = second;
      WarnOfLaggingParts(session, watch.position(), lagging);
    }
  }
  return absl::OkStatus();
}

}  // namespace

void AddWatchCommand(CLI::App& app, Session& session) {
  auto flags = std::make_shared<WatchFlags>();
  CLI::App* const command = AddCommand(
      app, "watch",
      "Print the changes of a key, a prefix, a range or a keyspace as they are committed.\n\n"
      "Events are ordered by timestamp, and the watch continues at another endpoint when a node "
      "fails. Ctrl-C ends it and prints how to resume. Plain output has one line for each event: "
      "its timestamp, its kind (put, deleted, expired, snapshot or checkpoint), the key and the "
      "value, followed by the previous value and the part if they were asked for. JSON output has "
      "one object per line, and tells an empty value from none.",
      {{"Print the first change after a timestamp.",
        "since=$(kvctl timestamp)\nkvctl put config/color blue\n"
        "kvctl watch --prefix config/ --from $since --count 1"},
       {"Print a key's value, or wait until it has one.",
        "kvctl watch config/color --snapshot --count 1 -o json"}});
  AddOptionalText(*command, "KEY", flags->key,
                  "The key to watch. Without a key, prefix or range, all keys are watched.");
  AddOption(*command, "--prefix PREFIX", flags->prefix,
            "Watch the keys that start with this prefix.");
  AddOption(*command, "--start KEY", flags->start,
            "Start of the range, inclusive. The default is the first key.");
  AddOption(*command, "--end KEY", flags->end,
            "End of the range, exclusive. By default the range has no end.");
  command
      ->add_option_function<std::string>(
          "--from", [flags](const std::string& text) { flags->from = std::stoull(text); },
          "Print the changes after this time or cluster timestamp. The default is now.")
      ->option_text("TIMESTAMP")
      ->transform(TimestampValue);
  command->add_flag("--previous", flags->previous, "Also print the value that the key had before.");
  command->add_flag("--snapshot", flags->snapshot,
                    "Begin with the keys that exist at the start of the watch.");
  command->add_flag("--per-shard", flags->per_shard,
                    "Order events only within each shard, and also print the number of that part.");
  command->add_flag("--checkpoints", flags->checkpoints,
                    "Also print the timestamps up to which all events have been printed.");
  AddOption(*command, "--count N", flags->count,
            "Stop after this many events and the rest of their transaction; 0 means no limit.")
      ->default_str("0");
  command->callback([flags, &session] {
    const Status status = WatchKeys(session, *flags);
    if (ReasonOf(status) == Reason::kTimestampTooOld) {
      session.Fail(status,
                   "start again with --snapshot and without --from; `kvctl keyspace alter "
                   "--retention` keeps changes longer");
    } else if (!status.ok()) {
      session.Fail(status);
    }
  });
}

}  // namespace flotilla::kvctl
