// put, get, delete, cas.
#include <fmt/format.h>

#include <cctype>
#include <sstream>

#include "base/text_input.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cli/write_guards.h"
#include "cmd/kvctl/cluster/delete_all.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/rows.h"
#include "cmd/kvctl/output/table.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

// With --hex, digits: in lines as `kvctl get` and `xxd -p` write them.
StatusOr<std::string> ValueIn(const Session& session, const std::string& file) {
  ASSIGN_OR_RETURN(std::string content, Session::ReadFile(file));
  if (!session.flags.hex) return content;
  std::istringstream input(content);
  LineReader lines(input);
  std::string digits;
  while (const std::optional<std::string> line = lines.Next()) digits += *line;
  std::erase_if(digits, [](unsigned char c) { return std::isspace(c) != 0; });
  if (auto bytes = FromHex(digits); bytes && lines.error().empty()) return *std::move(bytes);
  return Error(Reason::kBadRequest,
               fmt::format("{} is not hexadecimal, which --hex requires: convert it with `xxd -p`",
                           file == "-" ? "standard input" : file));
}

// A value given as an argument, "-" for standard input, or a file.
struct ValueArgument {
  std::optional<std::string> text;
  std::string file;

  StatusOr<std::string> Read(const Session& session) const {
    if (!file.empty() && text) {
      return Error(Reason::kBadRequest, "give either VALUE or --file, not both");
    }
    if (!file.empty()) return ValueIn(session, file);
    if (!text)
      return Error(Reason::kBadRequest,
                   "no value given: pass VALUE, `-` for standard input, or --file");
    if (*text == "-") return ValueIn(session, "-");
    return session.Argument(*text);
  }
};

StatusOr<client::WriteOptions> WithTtl(client::WriteOptions options, const std::string& ttl) {
  if (ttl.empty()) return options;
  if (options.lease_id != 0) {
    return Error(Reason::kBadRequest, "give either --ttl or --lease, not both");
  }
  ASSIGN_OR_RETURN(const Duration duration, DurationOption("--ttl", ttl));
  options.ttl = std::chrono::ceil<std::chrono::milliseconds>(duration);
  return options;
}

void PrintVersion(Session& session, Timestamp version) {
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(JsonObject().Number64("version", version.value()).str());
  } else {
    session.PrintLine("ok");
    session.Detail(fmt::format("version {}", version.value()));
  }
}

// ---- put
// -----------------------------------------------------------------------------------------

struct PutFlags {
  std::string key;
  ValueArgument value;
  std::string ttl;
  client::WriteOptions write;
};

Status Put(Session& session, const PutFlags& flags) {
  ASSIGN_OR_RETURN(const std::string key, session.Argument(flags.key));
  ASSIGN_OR_RETURN(std::string value, flags.value.Read(session));
  ASSIGN_OR_RETURN(const client::WriteOptions options, WithTtl(flags.write, flags.ttl));
  ASSIGN_OR_RETURN(auto* const client, session.Client());
  ASSIGN_OR_RETURN(const client::PutResult put, client->Put(key, std::move(value), options));
  PrintVersion(session, put.version);
  return absl::OkStatus();
}

// ---- get
// -----------------------------------------------------------------------------------------

void PrintGot(Session& session, const std::vector<std::string>& keys,
              const std::vector<client::GetResult>& results) {
  const bool many = keys.size() > 1;
  switch (session.FormatFor(many)) {
    case Format::kJson: {
      if (!many) {
        session.PrintLine(GetJson(keys[0], results[0]));
        break;
      }
      JsonArray rows;
      for (std::size_t i = 0; i < keys.size(); ++i) rows.Add(GetJson(keys[i], results[i]));
      session.PrintLine(JsonObject().Raw("results", rows.str()).str());
      break;
    }
    case Format::kTable: {
      Table table({"key", "value", ">version"});
      for (std::size_t i = 0; i < keys.size(); ++i) {
        table.Add({session.Show(keys[i]),
                   results[i].found ? session.Show(results[i].value) : "(not found)",
                   results[i].found ? fmt::format("{}", results[i].version.value()) : "-"});
      }
      session.Print(table.Render(session.Color()));
      break;
    }
    default:
      if (many) {
        for (std::size_t i = 0; i < keys.size(); ++i) {
          if (!results[i].found) continue;
          session.PrintLine(session.Show(keys[i]) + "\t" + session.Show(results[i].value));
        }
      } else if (results[0].found) {
        // The value alone, byte for byte; a newline only where a person or a shell reads it.
        session.Print(session.flags.hex ? ToHex(results[0].value) : results[0].value);
        if (session.IsTerminal() || session.in_shell || session.flags.hex) session.Print("\n");
      }
  }
}

Status Get(Session& session, const std::vector<std::string>& arguments) {
  std::vector<std::string> keys;
  for (const std::string& argument : arguments) {
    ASSIGN_OR_RETURN(keys.emplace_back(), session.Argument(argument));
  }
  ASSIGN_OR_RETURN(auto* const client, session.Client());
  std::vector<client::GetResult> results;
  if (keys.size() == 1) {
    ASSIGN_OR_RETURN(results.emplace_back(), client->Get(keys[0], session.ReadOptions()));
  } else {
    ASSIGN_OR_RETURN(results, client->BatchGet(keys, session.ReadOptions()));
  }
  PrintGot(session, keys, results);
  for (std::size_t i = 0; i < keys.size(); ++i) {
    if (!results[i].found) {
      session.Fail(kNotFound, fmt::format("key {} does not exist", session.Show(keys[i])),
                   "check the key and --keyspace; `kvctl scan --keys-only` lists the keys");
    } else {
      session.Detail(
          fmt::format("{}: version {}", session.Show(keys[i]), results[i].version.value()));
    }
  }
  return absl::OkStatus();
}

// ---- delete
// ----------------------------------------------------------------------------------------

struct DeleteFlags {
  std::string key;
  std::string prefix;
  std::string from;
  std::string to;
  client::WriteOptions write;
};

Status DeleteRange(Session& session, const DeleteFlags& flags) {
  if (!flags.key.empty() || (!flags.prefix.empty() && !(flags.from + flags.to).empty())) {
    return Error(Reason::kBadRequest, "give only one of KEY, --prefix, or a range (--from, --to)");
  }
  ASSIGN_OR_RETURN(const std::string prefix, session.Argument(flags.prefix));
  ASSIGN_OR_RETURN(std::string from, session.Argument(flags.from));
  ASSIGN_OR_RETURN(std::string to, session.Argument(flags.to));
  if (!prefix.empty()) {
    from = prefix;
    to = PrefixEnd(prefix);
  }
  ASSIGN_OR_RETURN(auto* const client, session.Client());
  ASSIGN_OR_RETURN(const std::uint64_t deleted, DeleteAll(*client, from, to, flags.write));
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(JsonObject().Number64("deleted", deleted).str());
  } else {
    session.PrintLine(fmt::format("deleted {}", deleted));
  }
  return absl::OkStatus();
}

Status Delete(Session& session, const DeleteFlags& flags) {
  if (!(flags.prefix + flags.from + flags.to).empty()) return DeleteRange(session, flags);
  if (flags.key.empty()) {
    return Error(Reason::kBadRequest,
                 "nothing to delete: give KEY, --prefix, or a range (--from, --to)");
  }
  ASSIGN_OR_RETURN(const std::string key, session.Argument(flags.key));
  ASSIGN_OR_RETURN(auto* const client, session.Client());
  ASSIGN_OR_RETURN(const client::DeleteResult result, client->Delete(key, flags.write));
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(JsonObject().Bool("existed", result.existed).str());
  } else if (result.existed) {
    session.PrintLine("ok");
  }
  if (!result.existed) {
    session.Fail(kNotFound, fmt::format("key {} does not exist", session.Show(key)),
                 "nothing was deleted");
  }
  return absl::OkStatus();
}

// ---- cas
// -------------------------------------------------------------------------------------------

struct CasFlags {
  std::string key;
  ValueArgument value;
  std::optional<std::uint64_t> if_version;
  std::optional<std::string> if_value;
  bool if_absent = false;
  bool if_exists = false;
  bool remove = false;
  std::string ttl;
  client::WriteOptions write;
};

StatusOr<client::Condition> ConditionOf(const Session& session, const CasFlags& flags) {
  const int given =
      flags.if_version.has_value() + flags.if_value.has_value() + flags.if_absent + flags.if_exists;
  if (given != 1) {
    return Error(Reason::kBadRequest,
                 "give exactly one of --if-version, --if-value, --if-absent and --if-exists");
  }
  if (flags.if_version) return client::Condition::VersionIs(Timestamp(*flags.if_version));
  if (flags.if_absent) return client::Condition::Absent();
  if (flags.if_exists) return client::Condition::Exists();
  ASSIGN_OR_RETURN(std::string value, session.Argument(*flags.if_value));
  return client::Condition::ValueIs(std::move(value));
}

Status Cas(Session& session, const CasFlags& flags) {
  ASSIGN_OR_RETURN(const std::string key, session.Argument(flags.key));
  ASSIGN_OR_RETURN(client::Condition condition, ConditionOf(session, flags));
  std::optional<std::string> value;
  if (!flags.remove) {
    ASSIGN_OR_RETURN(value, flags.value.Read(session));
  } else if (flags.value.text || !flags.value.file.empty()) {
    return Error(Reason::kBadRequest, "give either a value or --delete, not both");
  }
  ASSIGN_OR_RETURN(const client::WriteOptions options, WithTtl(flags.write, flags.ttl));
  ASSIGN_OR_RETURN(auto* const client, session.Client());
  ASSIGN_OR_RETURN(const client::CompareAndSetResult result,
                   client->CompareAndSet(key, std::move(condition), std::move(value), options));
  PrintVersion(session, result.version);
  return absl::OkStatus();
}

}  // namespace

void AddDataCommands(CLI::App& app, Session& session) {
  const auto run = [&session](const Status& status) {
    if (!status.ok()) session.Fail(status);
  };
  const auto add_value = [](CLI::App& command, ValueArgument& value, std::string& ttl) {
    AddOptionalText(command, "VALUE", value.text,
                    "The value, up to 8 MiB. `-` reads it from standard input.");
    AddOption(command, "--file PATH", value.file, "Read the value from this file instead.");
    AddOption(command, "--ttl DURATION", ttl,
              "Expire the key after this long. By default it never expires.");
  };

  auto put = std::make_shared<PutFlags>();
  CLI::App* command = AddCommand(
      app, "put", "Write a key.\n\nCreates the key, or replaces its value and its TTL.",
      {{"", "kvctl put color blue"},
       {"Write a key that expires in 30 seconds.", "kvctl put session/42 alice --ttl 30s"},
       {"Take the value from standard input.", "echo hello | kvctl put greeting -"}});
  command->add_option("KEY", put->key, "The key, up to 16 KiB.")->required();
  add_value(*command, put->value, put->ttl);
  AddLeaseOption(*command, put->write.lease_id);
  AddFenceOption(*command, put->write.fence);
  command->callback([=, &session] { run(Put(session, *put)); });

  auto keys = std::make_shared<std::vector<std::string>>();
  command = AddCommand(app, "get",
                       "Read one or more keys.\n\nFor one key, plain output is the value alone, "
                       "byte for byte. For several keys it is one line each, with a tab between "
                       "key and value. The exit code is 3 if a key does not exist.",
                       {{"", "kvctl get color"},
                        {"Read two keys, with their versions.", "kvctl get color greeting -o json"},
                        {"Read from any replica that is at most 10 seconds behind.",
                         "kvctl get color --consistency bounded --staleness 10s"}});
  command->add_option("KEY", *keys, "The keys to read.")->required();
  command->callback([=, &session] { run(Get(session, *keys)); });

  auto removal = std::make_shared<DeleteFlags>();
  command =
      AddCommand(app, "delete",
                 "Delete a key, or all keys with a prefix or in a range.\n\nA range of up to "
                 "100,000 keys is deleted atomically; a larger one is deleted in several steps. "
                 "The exit code is 3 if KEY does not exist.",
                 {{"", "kvctl delete greeting"},
                  {"Delete every key that starts with session/.", "kvctl delete --prefix session/"},
                  {"Delete a range.", "kvctl delete --from log/2024 --to log/2025"}});
  command->add_option("KEY", removal->key, "The key to delete.");
  AddOption(*command, "--prefix PREFIX", removal->prefix,
            "Delete all keys that start with this prefix.");
  AddOption(*command, "--from KEY", removal->from,
            "Start of the range, inclusive. The default is the first key.");
  AddOption(*command, "--to KEY", removal->to,
            "End of the range, exclusive. By default the range has no end.");
  AddFenceOption(*command, removal->write.fence);
  command->callback([=, &session] { run(Delete(session, *removal)); });

  auto cas = std::make_shared<CasFlags>();
  command = AddCommand(
      app, "cas",
      "Write or delete a key only if a condition holds (compare-and-swap).\n\nGive exactly one of "
      "the --if options. If the condition fails, nothing changes and the exit code is 4.",
      {{"Create a key unless it exists.", "kvctl cas owner alice --if-absent"},
       {"Replace a known value.", "kvctl cas owner bob --if-value alice"},
       {"Delete the key if it still has that value.", "kvctl cas owner --delete --if-value bob"}});
  command->add_option("KEY", cas->key, "The key, up to 16 KiB.")->required();
  AddOption(*command, "--if-version VERSION", cas->if_version,
            "Require this version, as `kvctl get -o json` shows it.");
  AddOptionalText(*command, "--if-value", cas->if_value, "Require this value.")
      ->option_text("VALUE");
  command->add_flag("--if-absent", cas->if_absent, "Require that the key does not exist.");
  command->add_flag("--if-exists", cas->if_exists, "Require that the key exists.");
  command->add_flag("--delete", cas->remove, "Delete the key instead of writing it.");
  add_value(*command, cas->value, cas->ttl);
  AddLeaseOption(*command, cas->write.lease_id);
  AddFenceOption(*command, cas->write.fence);
  command->callback([=, &session] {
    const Status status = Cas(session, *cas);
    if (!cas->if_absent || ReasonOf(status) != Reason::kConditionFailed) return run(status);
    // The usual advice, to retry with --if-version, would overwrite the key.
    session.Fail(status, "the key already exists and was not changed; `kvctl get` shows its value");
  });
}

}  // namespace flotilla::kvctl
