#include "server/config/assigners.h"
#include "server/config/option_topics.h"

namespace flotilla {

std::vector<ConfigOption> TlsTopic() {
  using assigners::Choice;
  const auto text = [](std::string TlsConfig::* field) {
    return assigners::Text(&Config::tls, field);
  };
  const auto assign_version = [](Config& config, const std::string& given) {
    const std::string word = assigners::Keyword(given);
    config.tls.protocol.only_tls13 = word == "1.3";
    if (word == "1.2" || word == "1.3") return absl::OkStatus();
    return Error(Reason::kBadRequest, fmt::format("`{}` is neither 1.2 nor 1.3", given));
  };
  return {
      {"tls-dir", "PATH", "",
       "Use TLS with ca.crt, node.crt and node.key of this directory, as `kvctl cert create` makes "
       "them. The files are read again when they change.",
       text(&TlsConfig::dir)},
      {"tls-ca", "PATH", "", "The certificate authorities to trust, in place of ca.crt.",
       text(&TlsConfig::ca)},
      {"tls-cert", "PATH", "",
       "The node's certificate and any intermediate ones, in place of node.crt.",
       text(&TlsConfig::cert)},
      {"tls-key", "PATH", "", "The key of that certificate, in place of node.key.",
       text(&TlsConfig::key)},
      {"tls-crl", "PATH", "", "Refuse the certificates in these revocation lists, as PEM or DER.",
       text(&TlsConfig::crl)},
      {"tls-client-auth", "MODE", "optional",
       "require refuses clients without a trusted certificate, on every address that uses TLS. "
       "optional admits them, so only authentication keeps them out.",
       Choice<bool>({{"optional", false}, {"require", true}}, "a mode: use optional or require",
                    &Config::tls, &TlsConfig::requires_certificate)},
      {"tls-client-names", "NAMES", "",
       "With --tls-client-auth require, accept only client certificates with one of these names, "
       "written as for --tls-node-name.",
       text(&TlsConfig::client_names)},
      {"tls-client-users", "BOOL", "true",
       "A client certificate names a user. With false, users need their passwords.",
       assigners::Switch(&Config::tls, &TlsConfig::certificates_name_users)},
      {"tls-node-name", "NAMES", "node",
       "Whose certificates can act as nodes, separated by commas: a common name, host:HOST or "
       "host:*.DOMAIN for an alternative name, or * for any server certificate of the authority.",
       text(&TlsConfig::node_name)},
      {"tls-peer-ca", "PATH", "",
       "The authorities to trust between nodes, if they are not those for clients.",
       text(&TlsConfig::peer_ca)},
      {"tls-peer-cert", "PATH", "", "The same for the node's certificate.",
       text(&TlsConfig::peer_cert)},
      {"tls-peer-key", "PATH", "", "The key of that certificate.", text(&TlsConfig::peer_key)},
      {"tls-peer-crl", "PATH", "", "The same for the revocation lists.",
       text(&TlsConfig::peer_crl)},
      {"tls-peers", "MODE", "shared",
       "With shared, nodes and clients use --listen with TLS. only admits nothing but the "
       "certificates of nodes there. With off, nodes use plaintext, and clients still need TLS.",
       Choice<PeerTls>(
           {{"shared", PeerTls::kShared}, {"only", PeerTls::kOnly}, {"off", PeerTls::kOff}},
           "a mode: use shared, only or off", &Config::tls, &TlsConfig::peers)},
      {"tls-mode", "MODE", "require",
       "With certificates, require uses only TLS. To move a running cluster to TLS, allow and then "
       "prefer accept plaintext too; allow still connects to other nodes in plaintext.",
       Choice<TlsMode>({{"allow", TlsMode::kAllow},
                        {"prefer", TlsMode::kPrefer},
                        {"require", TlsMode::kRequire}},
                       "a TLS mode: use allow, prefer or require", &Config::tls, &TlsConfig::mode)},
      {"tls-min-version", "VERSION", "1.2", "The oldest version of TLS to accept: 1.2 or 1.3.",
       assign_version},
      {"tls-ciphers", "NAMES", "",
       "Accept only these cipher suites of TLS 1.2, by their IANA names, separated by commas.",
       [](Config& config, const std::string& given) {
         return config.tls.protocol.SetCiphers(given);
       }},
  };
}

}  // namespace flotilla
