// debug bundle.
#include <fmt/format.h>
#include <google/protobuf/util/json_util.h>

#include <filesystem>
#include <memory>
#include <sstream>
#include <vector>

#include "client/errors.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/cluster/diagnosis.h"
#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/transfer/output_file.h"

namespace flotilla::kvctl {
namespace {

// One object of the bundle. A part that cannot be had becomes an entry of its "errors".
class BundleSection {
 public:
  explicit BundleSection(const Session& session) : session_(session) {}

  JsonObject& json() { return json_; }

  bool Check(const Status& status) {
    if (status.ok()) return true;
    session_.Warn(fmt::format("the bundle is incomplete: {}", MessageOf(status)));
    errors_.Add(JsonString(MessageOf(status)));
    return false;
  }

  template <class Message>
  void Add(std::string_view name, const StatusOr<Message>& message) {
    if (!Check(message.status())) return;
    google::protobuf::util::JsonPrintOptions format;
    format.preserve_proto_field_names = true;
    format.add_whitespace = true;
    std::string text;
    const auto printed = google::protobuf::util::MessageToJsonString(*message, &text, format);
    if (Check(printed.ok() ? Status() : Error(Reason::kInternal, printed.ToString())))
      json_.Raw(name, text);
  }

  void AddLines(std::string_view name, const std::string& text) {
    JsonArray lines;
    std::istringstream input(text);
    for (std::string line; std::getline(input, line);) lines.Add("\n " + JsonString(line));
    json_.Raw(name, lines.str());
  }

  std::string Finish() { return json_.Raw("errors", errors_.str()).str() + "\n"; }

 private:
  const Session& session_;
  JsonObject json_;
  JsonArray errors_;
};

std::string NodeSection(Session& session, client::Admin& admin, const std::string& address,
                        const StatusOr<v1::StatusResponse>& status) {
  BundleSection node(session);
  node.json().Text("address", address);
  node.Add("status", status);
  if (!status.ok()) return node.Finish();
  node.Add("vacuum", admin.VacuumStatus(address));
  if (const auto described = FetchNodeDescription(session, address);
      node.Check(described.status())) {
    node.AddLines("configuration", described->configuration());
    node.AddLines("metrics", described->metrics());
  }
  return node.Finish();
}

StatusOr<std::string> CollectBundle(Session& session) {
  ASSIGN_OR_RETURN(client::Admin* const admin, session.Admin());
  v1::DiagnoseRequest request;
  request.set_with_shards(true);
  request.set_history_seconds(600);
  request.set_hide_keys(true);
  const StatusOr<v1::DiagnoseResponse> diagnosis =
      FetchDiagnosis(session, session.flags.endpoints, request);
  if (client::IsAccessRefusal(diagnosis.status()) ||
      ReasonOf(diagnosis.status()) == Reason::kUnreachable)
    return diagnosis.status();
  // Nodes that have formed no cluster are worth a report too.
  std::vector<std::string> addresses = admin->endpoints();
  if (diagnosis.ok()) {
    addresses.clear();
    for (const v1::MemberSnapshot& member : diagnosis->snapshot().members())
      addresses.push_back(member.node().address());
    std::erase(addresses, "");
  }
  BundleSection bundle(session);
  bundle.json().Text("kvctl", FLOTILLA_VERSION);
  bundle.Add("diagnosis", diagnosis);
  const auto statuses = admin->StatusOf(addresses);
  JsonArray nodes;
  for (std::size_t i = 0; i < addresses.size(); ++i)
    nodes.Add(NodeSection(session, *admin, addresses[i], statuses[i]));
  bundle.json().Raw("nodes", nodes.str());
  return bundle.Finish();
}

Status WriteBundle(Session& session, const std::string& path) {
  if (path.empty())
    return Error(Reason::kBadRequest, "FILE is empty; is a shell variable not set?");
  if (std::error_code error; path != "-" && std::filesystem::is_regular_file(path, error)) {
    return Error(Reason::kBadRequest,
                 fmt::format("{} exists: name another file, or delete it", Escape(path)));
  }
  // Collecting first leaves no temporary file behind after Ctrl-C.
  ASSIGN_OR_RETURN(const std::string bundle, CollectBundle(session));
  OutputFile file;
  Status written = file.Open(path);
  if (written.ok()) written = file.Write(bundle);
  if (written.ok()) written = file.Commit();
  if (!written.ok())
    session.Fail(written, "name a new file in a writable directory with free space");
  if (!written.ok() || path == "-") return absl::OkStatus();
  session.PrintLine(session.FormatFor(false) == Format::kJson
                        ? JsonObject().Text("file", path).Number64("bytes", bundle.size()).str()
                        : fmt::format("wrote {} ({})", Escape(path), HumanBytes(bundle.size())));
  return absl::OkStatus();
}

}  // namespace

void AddDebugCommands(CLI::App& app, Session& session) {
  CLI::App* const debug = AddCommand(app, "debug", "Collect information for a bug report.",
                                     {{"", "kvctl debug bundle report.json"}});
  debug->require_subcommand(1);
  const auto path = std::make_shared<std::string>();
  CLI::App* const bundle =
      AddCommand(*debug, "bundle",
                 "Write the status, metrics and configuration of all nodes to a JSON file.\n\n"
                 "It includes the doctor's findings and the load of the last 10 minutes. It has no "
                 "values, keys, passwords or private keys, but does name addresses, paths, "
                 "keyspaces and the locations of backups.",
                 {{"", "kvctl debug bundle bundle.json"}});
  bundle->add_option("FILE", *path, "A new file, or - for standard output.")->required();
  bundle->callback([path, &session] {
    if (const Status status = WriteBundle(session, *path); !status.ok()) session.Fail(status);
  });
}

}  // namespace flotilla::kvctl
