// lost-writes list|show|replay|discard: what asynchronous leaders had answered for and their
// successors never had.
#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <map>

#include "base/timestamp.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/lost_keys.h"
#include "cmd/kvctl/cluster/names.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

using ClusterStub = v1::Cluster::Stub;

struct LostFlags {
  std::string name;
  std::uint64_t limit = 1'000;
  bool if_absent = false;
  bool overwrite = false;
  bool dry_run = false;
  bool yes = false;
};

std::string TimeOrDash(std::uint64_t timestamp) {
  return timestamp == 0 ? "-" : UtcTime(MillisecondsOf(Timestamp(timestamp)));
}

StatusOr<v1::ListLostWritesResponse> FetchAll(Session& session) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  ASSIGN_OR_RETURN(v1::ListLostWritesResponse all,
                   admin->Cluster(&ClusterStub::ListLostWrites, {}));
  for (const std::uint64_t node : all.silent_node_ids()) {
    session.Warn(fmt::format("n{} is unreachable and may have more lost writes", node));
  }
  return all;
}

StatusOr<v1::LostWrites> Find(Session& session, const std::string& name) {
  ASSIGN_OR_RETURN(const v1::ListLostWritesResponse all, FetchAll(session));
  for (const v1::LostWrites& one : all.found()) {
    if (one.name() == name) return one;
  }
  return Error(Reason::kBadRequest, fmt::format("no reachable node has a set of lost writes named "
                                                "{}: `kvctl lost-writes list` shows the names",
                                                name));
}

// `take` returns false to end it.
Status Read(Session& session, const v1::LostWrites& of,
            const std::function<bool(const v1::LostWrite&)>& take) {
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::ReadLostWritesRequest request;
  request.set_name(of.name());
  request.set_node_id(of.node_id());
  do {
    ASSIGN_OR_RETURN(const v1::ReadLostWritesResponse page,
                     admin->Cluster(&ClusterStub::ReadLostWrites, request));
    for (const v1::LostWrite& write : page.writes()) {
      if (!take(write)) return absl::OkStatus();
    }
    request.set_page_token(page.next_page_token());
  } while (!request.page_token().empty());
  return absl::OkStatus();
}

Status List(Session& session) {
  ASSIGN_OR_RETURN(const v1::ListLostWritesResponse all, FetchAll(session));
  const Format format = session.FormatFor(true);
  JsonArray json;
  Table table({"name", "node", ">group", ">writes", ">size", "from", "to"});
  for (const v1::LostWrites& one : all.found()) {
    const std::string writes = one.damaged() ? "damaged" : fmt::format("{}", one.writes());
    json.Add(JsonObject()
                 .Text("name", one.name())
                 .Number64("node_id", one.node_id())
                 .Number64("group_id", one.group_id())
                 .Number64("writes", one.writes())
                 .Number64("bytes", one.bytes())
                 .Number64("oldest", one.oldest())
                 .Number64("newest", one.newest())
                 .Bool("damaged", one.damaged())
                 .str());
    if (format == Format::kPlain) {
      session.PrintLine(fmt::format("{}\tn{}\t{}\t{}\t{}\t{}", one.name(), one.node_id(),
                                    one.group_id(), writes, TimeOrDash(one.oldest()),
                                    TimeOrDash(one.newest())));
    }
    table.Add({one.name(), fmt::format("n{}", one.node_id()), fmt::format("{}", one.group_id()),
               writes, HumanBytes(one.bytes()), TimeOrDash(one.oldest()),
               TimeOrDash(one.newest())});
  }
  if (format == Format::kJson) session.PrintLine(JsonObject().Raw("lost", json.str()).str());
  if (format == Format::kTable) session.Print(table.Render(session.Color()));
  return absl::OkStatus();
}

std::string KindOf(const v1::LostWrite& write) {
  return Lower(v1::LostWriteKind_Name(write.kind()), "LOST_WRITE_KIND_");
}

// The value; of the deletion of a range, its end.
std::string Shown(const Session& session, const v1::LostWrite& write) {
  return session.Show(write.kind() == v1::LOST_WRITE_KIND_PUT ? write.value() : write.end());
}

std::string NoteOf(const v1::LostWrite& write) {
  if (write.transaction_id() != 0) return fmt::format("transaction {}", write.transaction_id());
  return write.conditional() ? "if its condition held" : "";
}

std::string ToJson(const v1::LostWrite& write) {
  JsonObject json;
  json.Number64("version", write.timestamp())
      .Text("time", TimeOrDash(write.timestamp()))
      .Text("keyspace", write.keyspace())
      .Text("kind", KindOf(write))
      .Bytes("key", write.key());
  if (write.kind() == v1::LOST_WRITE_KIND_PUT) json.Bytes("value", write.value());
  if (write.kind() == v1::LOST_WRITE_KIND_DELETE_RANGE) json.Bytes("end", write.end());
  return json.Bool("conditional", write.conditional())
      .Number64("transaction_id", write.transaction_id())
      .str();
}

Status Show(Session& session, const LostFlags& flags) {
  ASSIGN_OR_RETURN(const v1::LostWrites of, Find(session, flags.name));
  const Format format = session.FormatFor(true);
  JsonArray json;
  Table table({"time", "keyspace", "operation", "key", "value", "note"});
  std::uint64_t shown = 0;
  RETURN_IF_ERROR(Read(session, of, [&](const v1::LostWrite& write) {
    if (shown == flags.limit) return false;
    ++shown;
    const std::string keyspace = write.keyspace().empty() ? "(dropped)" : write.keyspace();
    if (format == Format::kJson) {
      json.Add(ToJson(write));
    } else if (format == Format::kPlain) {
      session.PrintLine(fmt::format("{}\t{}\t{}\t{}\t{}\t{}", write.timestamp(), keyspace,
                                    KindOf(write), session.Show(write.key()), Shown(session, write),
                                    NoteOf(write)));
    } else {
      table.Add({TimeOrDash(write.timestamp()), keyspace, KindOf(write), session.Show(write.key()),
                 Shown(session, write), NoteOf(write)});
    }
    return true;
  }));
  if (format == Format::kJson) session.PrintLine(JsonObject().Raw("writes", json.str()).str());
  if (format == Format::kTable) session.Print(table.Render(session.Color()));
  if (shown < of.writes()) {
    session.Note(fmt::format("{} more writes are not shown: raise --limit to see them",
                             of.writes() - shown));
  }
  return absl::OkStatus();
}

// Writes keys again, each in its keyspace.
class Replaying {
 public:
  Replaying(Session* session, ReplayMode mode, Timestamp oldest, bool dry_run)
      : session_(session), mode_(mode), oldest_(oldest), dry_run_(dry_run) {}

  // Of the cluster's clock.
  Status Begin() {
    ASSIGN_OR_RETURN(auto* const admin, session_->Admin());
    ASSIGN_OR_RETURN(const v1::GetTimestampResponse now,
                     admin->Directory(&v1::Directory::Stub::GetTimestamp, {}));
    now_ms_ = MillisecondsOf(Timestamp(now.timestamp()));
    return absl::OkStatus();
  }

  Status Write(const std::string& keyspace, const std::string& key, const LostValue& lost) {
    const bool expired = lost.expires_at_ms != 0 && lost.expires_at_ms <= now_ms_;
    if (!lost.certain || expired) {
      ++(expired ? expired_ : uncertain_);
      return absl::OkStatus();
    }
    ASSIGN_OR_RETURN(const NewestVersion newest, Look(keyspace, key));
    const bool gone_already = !lost.value && !newest.exists;
    if (gone_already || !MayReplay(mode_, newest, oldest_)) {
      ++(gone_already ? written_ : changed_);
      return absl::OkStatus();
    }
    if (dry_run_) {
      ++written_;
      return absl::OkStatus();
    }
    client::WriteOptions options;
    if (lost.expires_at_ms != 0) {
      options.ttl = std::chrono::milliseconds(lost.expires_at_ms - now_ms_);
    }
    session_->flags.keyspace = keyspace;
    ASSIGN_OR_RETURN(client::Client* const client, session_->Client());
    Status done;
    if (mode_ != ReplayMode::kOverwrite) {
      const auto as_seen = newest.exists ? client::Condition::VersionIs(newest.timestamp)
                                         : client::Condition::Absent();
      done = client->CompareAndSet(key, as_seen, lost.value, options).status();
    } else if (lost.value) {
      done = client->Put(key, *lost.value, options).status();
    } else {
      done = client->Delete(key, options).status();
    }
    const bool somebody_was_quicker = ReasonOf(done) == Reason::kConditionFailed;
    if (!somebody_was_quicker) RETURN_IF_ERROR(done);
    ++(somebody_was_quicker ? changed_ : written_);
    return absl::OkStatus();
  }

  void Tell(const LostKeys& lost) const {
    const std::size_t left = uncertain_ + lost.dropped() + lost.range_deletions();
    std::string text = fmt::format("{}{} keys written", dry_run_ ? "would be: " : "", written_);
    const bool for_people = session_->ForPeople();
    if (for_people && dry_run_) text = fmt::format("dry run: {} keys would be written", written_);
    if (changed_ > 0) {
      text +=
          fmt::format(", {} {}", changed_,
                      for_people ? "skipped to keep their current value" : "left as they are now");
    }
    if (expired_ > 0) text += fmt::format(", {} expired", expired_);
    if (left > 0) {
      text += fmt::format(", {} {}", left, for_people ? "need manual review" : "for you to judge");
    }
    Report(*session_,
           JsonObject()
               .Bool("dry_run", dry_run_)
               .Number64("written", written_)
               .Number64("changed_since", changed_)
               .Number64("expired", expired_)
               .Number64("conditional", uncertain_)
               .Number64("range_deletions", lost.range_deletions())
               .Number64("dropped_keyspace", lost.dropped()),
           text);
  }

 private:
  StatusOr<NewestVersion> Look(const std::string& keyspace, const std::string& key) {
    ASSIGN_OR_RETURN(auto* const admin, session_->Admin());
    v1::HistoryRequest request;
    request.mutable_header()->set_keyspace(keyspace);
    request.set_key(key);
    request.set_limit(1);
    ASSIGN_OR_RETURN(const v1::HistoryResponse page, admin->History(request));
    if (page.versions().empty()) return NewestVersion();
    return NewestVersion{.timestamp = Timestamp(page.versions(0).timestamp()),
                         .exists = page.versions(0).kind() == v1::VERSION_KIND_PUT &&
                                   !page.versions(0).has_superseded_by()};
  }

  Session* const session_;
  const ReplayMode mode_;
  const Timestamp oldest_;
  const bool dry_run_;
  std::uint64_t now_ms_ = 0;
  std::uint64_t written_ = 0;
  std::uint64_t changed_ = 0;
  std::uint64_t expired_ = 0;
  std::uint64_t uncertain_ = 0;
};

Status Replay(Session& session, const LostFlags& flags) {
  ASSIGN_OR_RETURN(const v1::LostWrites of, Find(session, flags.name));
  LostKeys lost;
  RETURN_IF_ERROR(Read(session, of, [&](const v1::LostWrite& write) {
    lost.Add(write);
    return true;
  }));
  const ReplayMode mode = flags.if_absent   ? ReplayMode::kIfAbsent
                          : flags.overwrite ? ReplayMode::kOverwrite
                                            : ReplayMode::kUnchanged;
  const std::string keyspace = session.flags.keyspace;
  Replaying replaying(&session, mode, Timestamp(of.oldest()), flags.dry_run);
  Status status = replaying.Begin();
  std::size_t done = 0;
  for (const auto& [where, value] : lost.keys()) {
    if (!status.ok()) break;
    if (!keyspace.empty() && where.first != keyspace) continue;
    status = replaying.Write(where.first, where.second, value);
    if (++done % 1'000 == 0) {
      session.Progress(fmt::format("replayed {} of {} keys", done, lost.keys().size()));
    }
  }
  session.Progress("");
  session.flags.keyspace = keyspace;
  // What was written stays so, and is told.
  replaying.Tell(lost);
  if (status.ok() && !flags.dry_run) {
    session.Note(fmt::format(
        "the lost writes are still saved; `kvctl lost-writes discard {} --yes` deletes them",
        flags.name));
  }
  return status;
}

Status Discard(Session& session, const LostFlags& flags) {
  ASSIGN_OR_RETURN(const v1::LostWrites of, Find(session, flags.name));
  if (!flags.yes) {
    return Error(
        Reason::kBadRequest,
        fmt::format("this permanently deletes {} lost writes: add --yes to confirm", of.writes()));
  }
  ASSIGN_OR_RETURN(auto* const admin, session.Admin());
  v1::DiscardLostWritesRequest request;
  request.set_name(of.name());
  request.set_node_id(of.node_id());
  RETURN_IF_ERROR(admin->Cluster(&ClusterStub::DiscardLostWrites, request).status());
  Report(session, JsonObject().Text("name", of.name()), fmt::format("discarded {}", of.name()));
  return absl::OkStatus();
}

}  // namespace

void AddLostWritesCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  auto flags = std::make_shared<LostFlags>();
  CLI::App* lost = AddCommand(
      app, "lost-writes",
      "Recover writes that asynchronous replication lost in a failover.\n\nAn asynchronous leader "
      "acknowledges writes before its followers have them, so a new leader may lack some. When the "
      "old leader returns, it saves those writes as a named set, which stays until you discard it.",
      {{"", "kvctl lost-writes list"}});
  lost->require_subcommand(1);
  CLI::App* command = AddCommand(*lost, "list", "List the saved sets of lost writes on all nodes.",
                                 {{"", "kvctl lost-writes list -o table"}});
  command->callback([=, &session] { run(List(session)); });
  const auto add = [&](const char* name, const char* help, std::vector<HelpExample> examples) {
    CLI::App* one = AddCommand(*lost, name, help, std::move(examples));
    one->add_option("NAME", flags->name, "The set's name, from `kvctl lost-writes list`.")
        ->required();
    return one;
  };
  command = add("show", "Show the writes in a set.", {{"", "kvctl lost-writes show 5-1-1042"}});
  AddOption(*command, "--limit N", flags->limit, "Maximum number of writes to show.")
      ->default_str(std::to_string(flags->limit));
  command->callback([=, &session] { run(Show(session, *flags)); });
  command =
      add("replay",
          "Apply the lost writes again.\n\nBy default, restores the last lost value of each key "
          "that has not been written since. Conditional writes and range deletions are counted but "
          "not replayed: review them with `kvctl lost-writes show`. The set is kept.",
          {{"Check first, then replay.",
            "kvctl lost-writes replay 5-1-1042 --dry-run\nkvctl lost-writes replay 5-1-1042"}});
  CLI::Option* absent = command->add_flag("--if-absent", flags->if_absent,
                                          "Restore only keys that do not exist now.");
  command
      ->add_flag("--overwrite", flags->overwrite,
                 "Restore every key, even if it has been written since.")
      ->excludes(absent);
  command->add_flag("--dry-run", flags->dry_run,
                    "Count what would be restored, and change nothing.");
  command->callback([=, &session] { run(Replay(session, *flags)); });
  command = add("discard", "Delete a set of lost writes permanently.",
                {{"", "kvctl lost-writes discard 5-1-1042 --yes"}});
  command->add_flag("--yes", flags->yes, "Confirm the deletion. Nothing is deleted without this.");
  command->callback([=, &session] { run(Discard(session, *flags)); });
}

}  // namespace flotilla::kvctl
