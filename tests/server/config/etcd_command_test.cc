#include "server/config/etcd_command.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <iterator>
#include <sstream>

#include "server/config/etcd_flags.h"

namespace flotilla {
namespace {

using ::testing::AllOf;
using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Key;
using ::testing::Not;
using ::testing::StartsWith;

class EtcdCommandTest : public ::testing::Test {
 protected:
  using Texts = std::map<std::string, std::string>;

  EtcdCommandTest() { std::filesystem::create_directories(directory_); }
  ~EtcdCommandTest() override { std::filesystem::remove_all(directory_); }

  static std::vector<std::string> Split(const std::string& line) {
    std::istringstream words(line);
    return {std::istream_iterator<std::string>(words), {}};
  }

  static EtcdCommand Translate(const std::string& line, const Texts& variables = {}) {
    return TranslateEtcdCommand(Split(line), variables);
  }

  static Texts Options(const std::string& line, const Texts& variables = {}) {
    const EtcdCommand command = Translate(line, variables);
    EXPECT_THAT(command.mistakes, IsEmpty()) << line;
    Texts options;
    for (const OptionValue& value : command.presets.defaults) options[value.name] = value.text;
    for (const OptionValue& value : command.presets.given) options[value.name] = value.text;
    return options;
  }

  static auto Has(const Texts& expected) { return ::testing::IsSupersetOf(expected); }

  // Returns the flag that names the file.
  std::string File(const std::string& text) const {
    std::ofstream(directory_ + "/etcd.yml") << text;
    return " --config-file " + directory_ + "/etcd.yml";
  }

  const std::string directory_ = ::testing::TempDir() + "etcd_command_" + std::to_string(getpid());
  const std::string clients_ = " --listen-client-urls=https://a:1 --cert-file=c --key-file=k ";
  const std::string peers_ =
      " --listen-peer-urls=https://a:2 --peer-cert-file=pc --peer-key-file=pk "
      "--peer-trusted-ca-file=pca ";
};

TEST_F(EtcdCommandTest, NoFlagsMeanOneLocalMember) {
  EXPECT_THAT(Options(""), Has({{"data-dir", "default.etcd"},
                                {"etcd-name", "default"},
                                {"etcd-listen", "http://localhost:2379"},
                                {"listen", "localhost:2380"},
                                {"bootstrap-expect", "1"},
                                {"http-listen", "off"},
                                {"auth-rules", "etcd"},
                                {"token-lifetime", "5m"}}));
  EXPECT_THAT(Options(""), Not(Contains(Key(StartsWith("tls-")))));
  EXPECT_THAT(Translate("").presets.given, IsEmpty());
  EXPECT_THAT(Translate("").warnings, IsEmpty());
}

TEST_F(EtcdCommandTest, FlagsHaveGoSyntax) {
  EXPECT_THAT(Options("-name a --name=b -max-txn-ops=0x100 --election-timeout 0_1750 -debug "
                      "--enable-grpc-gateway=F --"),
              Has({{"data-dir", "b.etcd"},
                   {"etcd-txn-ops-max", "256"},
                   {"election-timeout", "1000ms"},
                   {"log-level", "debug"},
                   {"etcd-json", "false"}}));
}

TEST_F(EtcdCommandTest, MistakesNameTheirFlag) {
  const Texts cases = {
      {"--nmae a", "--nmae: not a flag of etcd"},
      {"--data-dri=a", "did you mean `--data-dir`"},
      {"--name", "--name: needs a value"},
      {"--name --client-cert-auth", "--name: needs a value"},
      {"--debug true", "--FLAG=VALUE"},
      {"--debug=yes", "--debug: `yes` is not valid"},
      {"--snapshot-count=1e3", "a whole number"},
      {"--grpc-keepalive-timeout=20", "a duration"},
      {"grpc-proxy", "no gateway or proxy mode"},
      {"--proxy=on", "--proxy: "},
      {"--force-new-cluster", "--force-new-cluster: "},
      {"--discovery-srv=example.test", "--discovery-srv: "},
      {"--listen-client-urls=unix://a:1", "Unix socket"},
      {"--listen-peer-urls=a:1", "is not an HTTP URL"},
      {"--listen-metrics-urls=http://a", "has no port"},
      {"--initial-cluster=a=http://a:1", "has no member `default`"},
      {"--initial-cluster=http://a:1", "has no name"},
      {"--initial-cluster=default=http://a:1,b=http://a:1", "the same address"},
      {"--initial-cluster=default=http://a:1,b=https://b:1", "one scheme for all peers"},
      {"--initial-cluster=default=http://a:1 --initial-advertise-peer-urls=http://b:1", "equal"},
      {"--initial-advertise-peer-urls=https://a:1", "one scheme for both"},
      {"--initial-cluster-state=existing", "names no other one"},
      {"--initial-cluster-state=old", "neither new nor existing"},
      {"--auto-compaction-mode=daily", "neither periodic nor revision"},
      {"--config-file=" + directory_, "cannot read"},
      {"--auto-tls", "--auto-tls: "},
      {"--auth-token=jwt,pub-key=a", "--auth-token: "},
      {"--auth-token=", "--auth-token: "},
      {"--bcrypt-cost=16", "--bcrypt-cost: "},
      {"--client-cert-auth", "cannot be enforced"},
      {"--peer-cert-allowed-cn=a", "cannot be enforced"},
      {"--listen-client-urls=https://a:1 --cert-file=c", "--key-file: is missing"},
      {clients_ + "--client-cert-auth", "set --trusted-ca-file"},
      {clients_ + "--tls-max-version=TLS1.2", "--tls-max-version: "},
      {clients_ + "--tls-min-version=TLS1.1", "--tls-min-version: "},
      {peers_ + "--peer-trusted-ca-file=", "--peer-trusted-ca-file: is missing"},
      {peers_ + "--peer-client-cert-file=other", "one certificate for peers"},
      {peers_ + "--peer-cert-allowed-cn=*", "is a pattern"},
      {peers_ + "--peer-cert-allowed-cn=a --peer-cert-allowed-hostname=b", "excludes"},
  };
  for (const auto& [line, expected] : cases) {
    EXPECT_THAT(Translate(line).mistakes, ElementsAre(HasSubstr(expected))) << line;
  }
}

TEST_F(EtcdCommandTest, NoFlagIsDroppedSilently) {
  for (const EtcdFlag& flag : EtcdFlags()) {
    // The first has its own test, and Flotilla always behaves as the others ask.
    if (flag.name == "version" || flag.name.ends_with("skip-client-san-verification") ||
        flag.name == "peer-client-cert-auth") {
      continue;
    }
    const std::string name = "--" + flag.name;
    const char* const value = flag.kind == EtcdFlag::Kind::kDuration ? "=1s" : "=1";
    for (const std::string& others : {std::string(), clients_ + peers_ + "--trusted-ca-file=ca "}) {
      const EtcdCommand command = Translate(others + name + value);
      bool accounted = !command.mistakes.empty();
      for (const OptionValue& option : command.presets.given) accounted |= option.source == name;
      for (const std::string& warning : command.warnings) {
        accounted |= warning.starts_with(name) || (!flag.security && warning.ends_with(name));
      }
      EXPECT_TRUE(accounted) << others << name;
    }
  }
}

TEST_F(EtcdCommandTest, VariablesExcludeTheirFlags) {
  const Texts variables = {{"ETCD_NAME", "a"}, {"ETCD_DATA_DIR", ""}, {"ETCD_VERSION", "v3"}};
  EXPECT_THAT(Options("", variables), Has({{"data-dir", "a.etcd"}}));
  EXPECT_THAT(Translate("", variables).warnings, ElementsAre(StartsWith("ETCD_VERSION: ")));
  EXPECT_THAT(Translate("--name b", variables).mistakes, ElementsAre(StartsWith("ETCD_NAME: ")));
  EXPECT_THAT(Translate("", {{"ETCD_CLIENT_CERTS_AUTH", "true"}}).mistakes,
              ElementsAre(HasSubstr("`client-cert-auth`")));
}

TEST_F(EtcdCommandTest, TheInitialClusterBootstrapsOrJoins) {
  const std::string line =
      "--name b --initial-cluster a=http://a:1,b=http://b:1,c=http://[::1]:1,c=http://c:1 "
      "--listen-peer-urls http://127.0.0.1:1,http://10.0.0.2:1 "
      "--initial-advertise-peer-urls http://other:1,http://b:1";
  EXPECT_THAT(Options(line), Has({{"listen", "10.0.0.2:1"},
                                  {"advertise", "b:1"},
                                  {"join", "a:1,[::1]:1"},
                                  {"bootstrap-expect", "3"}}));
  EXPECT_THAT(Translate(line).warnings,
              ElementsAre(HasSubstr("not http://127.0.0.1:1"), HasSubstr("not http://other:1")));
  EXPECT_THAT(Options(line + " --initial-cluster-state existing"),
              Has({{"bootstrap-expect", "0"}}));
}

TEST_F(EtcdCommandTest, WildcardsAreNotAdvertised) {
  EXPECT_THAT(
      Options("--advertise-client-urls=http://0.0.0.0:1 --listen-peer-urls=http://0.0.0.0:2 "
              "--initial-cluster=default=http://0.0.0.0:2"),
      AllOf(Has({{"listen", "0.0.0.0:2"}, {"advertise", "127.0.0.1:2"}}),
            Not(Contains(Key("etcd-advertise")))));
}

TEST_F(EtcdCommandTest, HttpUrlsServeKeysOnlyWithTheGateway) {
  const std::string line = clients_ + "--listen-client-http-urls=http://a:3";
  EXPECT_THAT(Options(line), Has({{"etcd-listen", "https://a:1,http://a:3"}}));
  EXPECT_THAT(Options(line + " --enable-grpc-gateway=false"),
              Has({{"etcd-listen", "https://a:1"}, {"etcd-metrics-listen", "http://a:3"}}));
}

TEST_F(EtcdCommandTest, ClientsAndPeersHaveSeparateTls) {
  EXPECT_THAT(Options(clients_), AllOf(Has({{"tls-cert", "c"}, {"tls-peers", "off"}}),
                                       Not(Contains(Key("tls-client-auth")))));
  EXPECT_THAT(Options(clients_ + "--trusted-ca-file=ca"),
              Has({{"tls-client-auth", "require"}, {"tls-client-users", "false"}}));
  EXPECT_THAT(Options(clients_ + "--trusted-ca-file=ca --client-cert-auth --client-crl-file=r "
                                 "--client-cert-allowed-hostname=a,b --tls-min-version=TLS1.3"),
              Has({{"tls-client-users", "true"},
                   {"tls-crl", "r"},
                   {"tls-client-names", "host:a,host:b"},
                   {"tls-min-version", "1.3"}}));
  EXPECT_THAT(Options(peers_ + "--cert-file=c"),
              AllOf(Has({{"tls-peers", "only"}, {"tls-peer-ca", "pca"}, {"tls-node-name", "*"}}),
                    Not(Contains(Key("tls-cert")))));
  EXPECT_THAT(Options(peers_ + "--peer-cert-allowed-cn=a,b"), Has({{"tls-node-name", "a,b"}}));
}

TEST_F(EtcdCommandTest, ValuesGetTheirUnits) {
  EXPECT_THAT(Options("--heartbeat-interval=100 --auto-compaction-retention=8 --auth-token-ttl=60 "
                      "--log-level=fatal --log-format=console --log-outputs=stderr,a.log"),
              Has({{"heartbeat-interval", "100ms"},
                   {"election-timeout", "1000ms"},
                   {"etcd-retention", "8h"},
                   {"token-lifetime", "60s"},
                   {"log-level", "critical"},
                   {"log-format", "text"},
                   {"log-file", "a.log"}}));
  for (const char* line : {"--auto-compaction-retention=0",
                           "--auto-compaction-retention=9 --auto-compaction-mode=revision"}) {
    EXPECT_THAT(Options(line), Not(Contains(Key("etcd-retention"))));
  }
}

TEST_F(EtcdCommandTest, TheFileReplacesFlagsAndVariables) {
  const std::string file = File(R"(name: 'a'
discovery:
discovery-fallback: proxy
proxy: 'off'
force-new-cluster: no
listen-client-urls: https://a:1
log-outputs: [stderr]
watch-progress-notify-interval: 5000000000
client-transport-security:
  ca-file:
  cert-file: c
  key-file: k
  trusted-ca-file: ca
  allowed-cn: [x, y]
peer-transport-security: {client-cert-auth: false, auto-tls: false}
)");
  const Texts variables = {{"ETCD_DATA_DIR", "d"}, {"ETCD_NAME", "c"}};
  EXPECT_THAT(Options("--name b --key-file k" + file, variables),
              Has({{"data-dir", "a.etcd"},
                   {"tls-ca", "ca"},
                   {"tls-client-names", "x,y"},
                   {"etcd-progress-interval", "5000ms"}}));
  EXPECT_THAT(Translate(file, variables).warnings, Contains(StartsWith("ETCD_DATA_DIR: ")));
  EXPECT_THAT(Translate("--client-cert-auth" + file).mistakes,
              ElementsAre(StartsWith("--client-cert-auth: ")));
  EXPECT_THAT(Options("", {{"ETCD_CONFIG_FILE", directory_ + "/etcd.yml"}}),
              Has({{"etcd-name", "a"}}));
}

TEST_F(EtcdCommandTest, MistakesInTheFileHavePositions) {
  const Texts cases = {
      {"name: a\nclient-cert-auth: true", ":2:1: client-cert-auth: does not apply at the top"},
      {"peer-transport-security:\n  ca-file: a", ":2:3: ca-file: unknown security setting"},
      {"client-transport:\n  cert-file: a", ":1:1: client-transport: unknown section"},
      {"cipher-suite: a", "`cipher-suites`"},
      {"name: {a: b}", "takes a value or a list"},
      {"name: [a", "etcd.yml:1:"},
      {"--name a", "is not a YAML mapping"},
  };
  for (const auto& [text, expected] : cases) {
    EXPECT_THAT(Translate(File(text)).mistakes, ElementsAre(HasSubstr(expected))) << text;
  }
  EXPECT_THAT(Translate(File("")).mistakes, IsEmpty());
  EXPECT_THAT(Translate(File("colour: red")).warnings, ElementsAre(HasSubstr("colour")));
}

TEST_F(EtcdCommandTest, TheFileMayHaveAnyLineBreak) {
  EXPECT_THAT(Options(File("# a comment\rname: a\r\ndata-dir: b\r")),
              Has({{"etcd-name", "a"}, {"data-dir", "b"}}));
}

TEST_F(EtcdCommandTest, RefusesTheWalOfEtcd) {
  EXPECT_THAT(Translate("--wal-dir " + directory_).mistakes, IsEmpty());
  std::ofstream(directory_ + "/0000000000000000-0000000000000000.wal") << "entries";
  EXPECT_THAT(Translate("--wal-dir " + directory_).mistakes,
              ElementsAre(HasSubstr("holds etcd's write-ahead log")));
}

TEST_F(EtcdCommandTest, TheQuotaNamesItsReplacement) {
  EXPECT_THAT(Translate("--quota-backend-bytes=8589934592").warnings,
              ElementsAre(HasSubstr("kvctl keyspace alter etcd --quota-bytes")));
}

TEST_F(EtcdCommandTest, LoadsAsOptionsOfKvd) {
  const auto load = [](const std::string& line, const Texts& variables = {}) {
    return LoadEtcdConfig(Split(line), variables, "flotilla 1.2.3", "3.6.0");
  };
  const ConfigResult got = load(
      "--max-request-bytes=33554432 --snapshot-count=1 --heartbeat-interval=100 --log-level=warn",
      {{"ETCD_NAME", "a"}, {"FLOTILLA_LOG_LEVEL", "debug"}, {"FLOTILLA_USER_STREAMS", "7"}});
  ASSERT_THAT(got.mistakes, IsEmpty());
  EXPECT_EQ(got.config.etcd.request_max, 32u << 20);
  EXPECT_EQ(got.config.log.level, "warning");
  EXPECT_EQ(got.config.access.streams, 7u);
  EXPECT_THAT(got.config.diagnostics.warnings, ElementsAre(HasSubstr("--snapshot-count")));
  EXPECT_EQ(load("--version").text, "etcd Version: 3.6.0\nflotilla 1.2.3\n");
  EXPECT_THAT(load("-h").text, HasSubstr("--initial-cluster"));
  EXPECT_EQ(load("--check-config").action, ConfigResult::Action::kCheckConfig);
}

}  // namespace
}  // namespace flotilla
