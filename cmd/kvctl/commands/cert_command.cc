// cert create.
#include <fmt/format.h>

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/text_input.h"
#include "cmd/kvctl/certificates/certificate_directory.h"
#include "cmd/kvctl/cli/app.h"
#include "cmd/kvctl/output/json.h"

namespace flotilla::kvctl {
namespace {

struct CertFlags {
  std::string directory;
  std::vector<std::string> hosts;
  std::string lifetime = "365d";
  bool renew = false;
  std::optional<std::string> user;
};

StatusOr<std::vector<std::string>> CreateByFlags(const CertFlags& flags) {
  CertificateOrder order{.directory = flags.directory, .renew = flags.renew};
  ASSIGN_OR_RETURN(order.lifetime, DurationOption("--lifetime", flags.lifetime));
  for (const std::string& list : flags.hosts) {
    for (const std::string& host : SplitCommaList(list)) order.hosts.push_back(host);
  }
  if (flags.user) return CreateUserCertificate(order, *flags.user);
  if (flags.hosts.empty()) return Error(Reason::kBadRequest, "--hosts or --user is required");
  return CreateCertificates(order);
}

void RunCertCreate(Session& session, const CertFlags& flags) {
  const StatusOr<std::vector<std::string>> written = CreateByFlags(flags);
  if (!written.ok()) {
    session.Fail(written.status(), "");
    return;
  }
  JsonArray files;
  for (const std::string& path : *written) {
    files.Add(JsonString(path));
    if (session.FormatFor(false) != Format::kJson) session.PrintLine(session.Show(path));
  }
  if (session.FormatFor(false) == Format::kJson) {
    session.PrintLine(JsonObject().Raw("files", files.str()).str());
  }
  if (!flags.user)
    session.Note("nodes need ca.crt, node.crt and node.key; keep ca.key away from them");
}

}  // namespace

void AddCertCommands(CLI::App& app, Session& session) {
  CLI::App* const cert =
      AddCommand(app, "cert", "Make TLS certificates.",
                 {{"Make certificates for a cluster on this machine.",
                   "kvctl cert create --dir local --hosts localhost,127.0.0.1"}});
  cert->require_subcommand(1);
  auto flags = std::make_shared<CertFlags>();
  CLI::App* const create = AddCommand(
      *cert, "create",
      "Make a certificate for the nodes and one for the user root.\n\nThe directory's certificate "
      "authority signs them. If it has none, one is made. This command needs no cluster.",
      {{"Make certificates for three nodes.", "kvctl cert create --dir certs --hosts db1,db2,db3"},
       {"Renew them, and add a host.",
        "kvctl cert create --dir certs --hosts db1,db2,db3,db4 --renew"},
       {"Make one for a user.", "kvctl cert create --dir certs --user alice"}});
  AddOption(*create, "--dir PATH", flags->directory,
            "The directory of the files. It is created if needed.")
      ->required();
  AddOption(*create, "--hosts HOST,...", flags->hosts,
            "All names and IP addresses at which the nodes are reached. `*.example.org` covers the "
            "hosts of a domain.");
  AddOptionalText(*create, "--user", flags->user, "Make only a certificate for this user.")
      ->option_text("NAME");
  AddOption(*create, "--lifetime DURATION", flags->lifetime,
            "How long the certificates are valid. A new authority is valid for ten years.")
      ->default_str(flags->lifetime);
  create->add_flag("--renew", flags->renew,
                   "Replace existing certificates, but not the authority.");
  create->callback([flags, &session] { RunCertCreate(session, *flags); });
}

}  // namespace flotilla::kvctl
