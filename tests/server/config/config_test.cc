#include "server/config/config.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdio>
#include <fstream>

#include "server/config/config_options.h"
#include "server/config/node_options.h"

namespace flotilla {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::SizeIs;
using ::testing::StartsWith;
using ::testing::UnorderedElementsAre;
using Asked = ConfigResult::Action;
using Words = std::vector<std::string>;
using Variables = std::map<std::string, std::string>;

class ConfigTest : public ::testing::Test {
 protected:
  ~ConfigTest() override { std::remove(path_.c_str()); }

  // Writes the file that --config names.
  void WriteFile(const std::string& text) { std::ofstream(path_) << text; }

  ConfigResult Load(Words words, const Variables& variables = {}) const {
    return LoadConfig(words, variables, "flotilla 1.2.3");
  }
  // With the file, and what a cluster of one needs.
  ConfigResult LoadFile(Words words = {}, const Variables& variables = {}) const {
    words.insert(words.end(), {"--config", path_, "--bootstrap-expect", "1"});
    return Load(words, variables);
  }

  const std::string path_ = ::testing::TempDir() + "kvd_config_" + std::to_string(getpid());
};

TEST_F(ConfigTest, DefaultsHoldWhenNothingIsSaid) {
  const ConfigResult got = Load({"--bootstrap-expect", "1"});
  EXPECT_THAT(got.mistakes, IsEmpty());
  EXPECT_EQ(got.action, Asked::kRun);
  EXPECT_EQ(got.config.data_dir, "flotilla-data");
  EXPECT_EQ(got.config.listen, "127.0.0.1:7101");
  EXPECT_EQ(got.config.http_listen, "127.0.0.1:7201");
  EXPECT_EQ(got.config.advertise, got.config.listen);
  EXPECT_EQ(got.config.bootstrap_expect, 1u);
  EXPECT_TRUE(got.config.promote_joined);
  EXPECT_FALSE(got.config.leases);
  EXPECT_EQ(got.config.election_timeout, std::chrono::milliseconds(150));
  EXPECT_EQ(got.config.placement.replace_after, std::chrono::minutes(5));
  EXPECT_EQ(got.config.quiesce_after, std::chrono::seconds(3));
  EXPECT_EQ(got.config.storage.block_cache, 0u);
  EXPECT_EQ(got.config.requests_max, 100'000u);
  EXPECT_EQ(got.config.log.format, LogFormat::kText);
}

TEST_F(ConfigTest, VariablesWinOverTheFileAndFlagsOverBoth) {
  WriteFile("data_dir = \"file\"\nlog_level = \"debug\"\nreplace_after = \"1m\"\n");
  const ConfigResult got = LoadFile({"--replace-after", "3m"}, {{"FLOTILLA_LOG_LEVEL", "warning"},
                                                                {"FLOTILLA_REPLACE_AFTER", "2m"}});
  ASSERT_THAT(got.mistakes, IsEmpty());
  EXPECT_EQ(got.config.data_dir, "file");
  EXPECT_EQ(got.config.log.level, "warning");
  EXPECT_EQ(got.config.placement.replace_after, std::chrono::minutes(3));
}

TEST_F(ConfigTest, TheFlagForTheFileWinsOverTheVariable) {
  WriteFile("data_dir = \"right\"\n");
  EXPECT_EQ(LoadFile({}, {{"FLOTILLA_CONFIG", "/nowhere"}}).config.data_dir, "right");
  const ConfigResult got = Load({"--bootstrap-expect=1"}, {{"FLOTILLA_CONFIG", path_}});
  EXPECT_THAT(got.mistakes, IsEmpty());
  EXPECT_EQ(got.config.data_dir, "right");
}

TEST_F(ConfigTest, EveryKindOfValueIsReadFromTheFile) {
  WriteFile(
      "wal_segment = \"2MiB\"\nleases = true\nthreads = 7\nlog_format = \"json\"\n"
      "join = [\"a:1\", \"b:2\"]\nelection_timeout = \"1s\"\nblock_cache = 4096\n");
  const ConfigResult got = LoadFile();
  ASSERT_THAT(got.mistakes, IsEmpty());
  EXPECT_EQ(got.config.storage.wal_segment, 2u << 20);
  EXPECT_TRUE(got.config.leases);
  EXPECT_EQ(got.config.threads, 7u);
  EXPECT_EQ(got.config.log.format, LogFormat::kJson);
  EXPECT_THAT(got.config.join, ElementsAre("a:1", "b:2"));
  EXPECT_EQ(got.config.election_timeout, std::chrono::seconds(1));
  EXPECT_EQ(got.config.storage.block_cache, 4096u);
}

// As a script writes it whose variable is not set.
TEST_F(ConfigTest, AnEmptyValueIsNotTheNextFlag) {
  const ConfigResult got = Load({"--labels=", "--data-dir=here", "--bootstrap-expect=1"});
  EXPECT_EQ(got.config.data_dir, "here");
  EXPECT_TRUE(got.config.labels.empty());
}

TEST_F(ConfigTest, JoinTakesCommasAndRepetition) {
  EXPECT_THAT(Load({"--join", "a:1, b:2", "--join", "c:3"}).config.join,
              ElementsAre("a:1", "b:2", "c:3"));
}

TEST_F(ConfigTest, LabelsAndWeight) {
  const std::map<std::string, std::string> both{{"disk", "ssd"}, {"zone", "a"}};
  EXPECT_EQ(Load({"--labels", "zone=a, disk=ssd"}).config.labels, both);
  EXPECT_EQ(Load({"--labels", "zone=a", "--labels", "disk=ssd"}).config.labels, both);
  WriteFile("labels = [\"zone=a\", \"disk=ssd\"]\nweight = 250\n");
  const ConfigResult got = LoadFile();
  EXPECT_THAT(got.mistakes, IsEmpty());
  EXPECT_EQ(got.config.labels, both);
  EXPECT_EQ(got.config.weight, 250u);
  for (const char* bad : {"--labels=zone", "--labels==a", "--labels=zone=", "--labels=a=1,a=2",
                          "--weight=19", "--weight=1001", "--weight=-1", "--replace-after=9s",
                          "--split-size=1KiB", "--split-load=99"}) {
    EXPECT_THAT(Load({bad, "--bootstrap-expect=1"}).mistakes, SizeIs(1)) << bad;
  }
}

TEST_F(ConfigTest, ARepeatedFlagCountsAsItsLast) {
  const ConfigResult got = Load({"--bootstrap-expect=1", "--data-dir=a", "--data-dir=b"});
  EXPECT_THAT(got.mistakes, IsEmpty());
  EXPECT_EQ(got.config.data_dir, "b");
}

TEST_F(ConfigTest, UnknownNamesAreReportedWithTheLikelyOneAndWhereTheyStand) {
  WriteFile("\n  data_dirr = \"x\"\nsomething_else_entirely = 3\n");
  const ConfigResult got = LoadFile({"--lsten", "127.0.0.1:1", "--no-such-thing=5", "stray"});
  EXPECT_THAT(
      got.mistakes,
      UnorderedElementsAre(
          AllOf(StartsWith(path_ + ":2:3: unknown option `data_dirr`"),
                HasSubstr("did you mean `data_dir`?")),
          AllOf(StartsWith(path_ + ":3:1: unknown option"), Not(HasSubstr("did you mean"))),
          AllOf(StartsWith("--lsten: unknown flag"), HasSubstr("did you mean `--listen`?")),
          AllOf(StartsWith("--no-such-thing: unknown flag"), Not(HasSubstr("did you mean"))),
          HasSubstr("`stray`: unexpected argument")));
}

// Kubernetes gives every container some of each service: one called `flotilla` must not stop us.
TEST_F(ConfigTest, UnknownVariablesAreWarnedOfOnly) {
  const ConfigResult got = Load({"--bootstrap-expect=1"},
                                {{"FLOTILLA_JION", "x"}, {"FLOTILLA_SERVICE_HOST", "10.0.0.1"}});
  EXPECT_THAT(got.mistakes, IsEmpty());
  EXPECT_THAT(
      got.config.diagnostics.warnings,
      ElementsAre(
          AllOf(StartsWith("FLOTILLA_JION: unknown"), HasSubstr("did you mean `FLOTILLA_JOIN`?")),
          AllOf(StartsWith("FLOTILLA_SERVICE_HOST: unknown"), Not(HasSubstr("did you mean")))));
}

TEST_F(ConfigTest, ALogFileThatCannotBeWrittenIsAMistake) {
  WriteFile("");
  for (const std::string& bad : {path_ + "/kvd.log", ::testing::TempDir()}) {
    EXPECT_THAT(Load({"--bootstrap-expect=1", "--log-file", bad}).mistakes,
                ElementsAre(AllOf(StartsWith("--log-file: "), HasSubstr(bad))));
  }
  for (const std::string& good : {path_, path_ + ".new/kvd.log", std::string("kvd.log")}) {
    EXPECT_THAT(Load({"--bootstrap-expect=1", "--log-file", good}).mistakes, IsEmpty()) << good;
  }
}

TEST_F(ConfigTest, BadValuesNameWhereTheyStandAndWhatIsAccepted) {
  WriteFile("replace_after = \"5 parsecs\"\nblock_cache = \"1M\"\nthreads = \"many\"\n");
  const ConfigResult got = LoadFile(
      {"--log-level", "loud", "--log-format", "xml", "--leases", "maybe", "--memtable", "-1"},
      {{"FLOTILLA_REQUEST_TIMEOUT", "10"}});
  EXPECT_THAT(
      got.mistakes,
      UnorderedElementsAre(
          AllOf(StartsWith(path_ + ":1:1: replace-after: "), HasSubstr("150ms")),
          AllOf(StartsWith(path_ + ":2:1: block-cache: `1M`"), HasSubstr("64MiB")),
          AllOf(StartsWith(path_ + ":3:1: threads: "), HasSubstr("whole number")),
          AllOf(StartsWith("FLOTILLA_REQUEST_TIMEOUT: "), HasSubstr("`10` is not a duration")),
          AllOf(StartsWith("--log-level: "), HasSubstr("trace, debug")),
          AllOf(StartsWith("--log-format: "), HasSubstr("neither text nor json")),
          AllOf(StartsWith("--leases: "), HasSubstr("neither true nor false")),
          AllOf(StartsWith("--memtable: "), HasSubstr("is not a size"))));
}

TEST_F(ConfigTest, AWriteBufferOfZeroIsAutomatic) {
  const auto bytes = [this](const char* value) {
    const Config config = Load({"--bootstrap-expect=1", "--write-buffer", value}).config;
    return ToNodeOptions(config, LimitsFor(config), /*threads=*/2).write_buffer_bytes;
  };
  EXPECT_EQ(bytes("0"), bytes("auto"));
}

TEST_F(ConfigTest, FarTooManyThreadsGetAWarning) {
  EXPECT_THAT(Load({"--bootstrap-expect=1", "--threads", "100000"}).config.diagnostics.warnings,
              ElementsAre(StartsWith("--threads: ")));
}

TEST_F(ConfigTest, AMemtableOfNoSizeIsRefused) {
  EXPECT_THAT(Load({"--bootstrap-expect=1", "--memtable", "0"}).mistakes,
              ElementsAre(AllOf(StartsWith("--memtable: "), HasSubstr("must be above 0"))));
}

TEST_F(ConfigTest, ValuesOfTheWrongShapeAreRefusedWithTheirPlace) {
  WriteFile("threads = 1.5\n[replace_after]\nx = 1\n");
  EXPECT_THAT(LoadFile().mistakes,
              UnorderedElementsAre(
                  AllOf(StartsWith(path_ + ":1:1: `threads` takes"), HasSubstr("a whole number")),
                  StartsWith(path_ + ":2:")));
}

TEST_F(ConfigTest, AFileThatIsNotTomlIsOneMistakeWithItsPlace) {
  WriteFile("data_dir = \"a\"\nlisten = = 3\n");
  EXPECT_THAT(LoadFile().mistakes, ElementsAre(StartsWith(path_ + ":2:")));
}

TEST_F(ConfigTest, AFileThatCannotBeReadSaysSo) {
  EXPECT_THAT(Load({"--config", "/nowhere/kvd.toml", "--bootstrap-expect=1"}).mistakes,
              ElementsAre(AllOf(StartsWith("/nowhere/kvd.toml: "), HasSubstr("--config"))));
}

TEST_F(ConfigTest, CombinationsThatCannotWorkAreRefused) {
  const auto mistakes = [this](Words words) {
    words.push_back("--bootstrap-expect=1");
    return Load(words).mistakes;
  };
  EXPECT_THAT(mistakes({"--election-timeout=90ms", "--heartbeat-interval=50ms"}),
              ElementsAre(HasSubstr("--election-timeout: must be at least twice "
                                    "the heartbeat interval")));
  EXPECT_THAT(mistakes({"--heartbeat-interval=0"}), ElementsAre(HasSubstr("at least 1ms")));
  EXPECT_THAT(mistakes({"--election-timeout=5ms", "--heartbeat-interval=1ms"}),
              ElementsAre(HasSubstr("at least 15ms")));
  EXPECT_THAT(mistakes({"--request-timeout=0"}), ElementsAre(HasSubstr("above 0")));
  EXPECT_THAT(mistakes({"--requests-max=0"}), ElementsAre(HasSubstr("above 0")));
  for (const char* bytes : {"64KiB", "1500000", "1028MiB", "8GiB"}) {
    EXPECT_THAT(mistakes({"--wal-segment", bytes}),
                ElementsAre(HasSubstr("a multiple of 4KiB, from 1MiB to 1GiB")))
        << bytes;
  }
  EXPECT_THAT(mistakes({"--wal-segment=1GiB"}), IsEmpty());
  EXPECT_THAT(mistakes({"--data-dir", ""}), ElementsAre(HasSubstr("data-dir: is empty")));
  EXPECT_THAT(mistakes({"--listen=n1:1", "--http-listen=n1:1"}),
              ElementsAre(HasSubstr("`n1:1` is already used by --listen")));
  EXPECT_THAT(mistakes({"--listen=0.0.0.0:1"}),
              ElementsAre(AllOf(StartsWith("--listen: "), HasSubstr("--advertise"))));
  EXPECT_THAT(mistakes({"--advertise=[::]:1"}), ElementsAre(StartsWith("--advertise: ")));
  EXPECT_THAT(mistakes({"--listen=0.0.0.0:1", "--advertise=n1:1"}), IsEmpty());
}

TEST_F(ConfigTest, AddressesNeedAHostAndAPort) {
  for (const char* bad :
       {"n1", "n1:", ":", "https://n1:1", "n1:http", "n1:0", "n1:65536", "n1:1x"}) {
    for (const char* flag : {"--listen", "--http-listen", "--advertise", "--join"}) {
      EXPECT_THAT(Load({"--bootstrap-expect=1", flag, bad}).mistakes,
                  ElementsAre(AllOf(StartsWith(flag), HasSubstr("write HOST:PORT"))))
          << flag << " " << bad;
    }
  }
  EXPECT_THAT(Load({"--bootstrap-expect=1", "--listen", "[::1]:7101"}).mistakes, IsEmpty());
}

TEST_F(ConfigTest, AddressesAreNormalized) {
  const ConfigResult got =
      Load({"--listen=:7101", "--http-listen= http://[::1]:07201/", "--advertise=grpc://n1:7101",
            "--join=http://n1:7101, n2:7101 [::1]:7103,:7104,dns:///n5:7101"});
  ASSERT_THAT(got.mistakes, IsEmpty());
  EXPECT_EQ(got.config.listen, "[::]:7101");
  EXPECT_EQ(got.config.http_listen, "[::1]:7201");
  EXPECT_EQ(got.config.advertise, "n1:7101");
  EXPECT_THAT(got.config.join,
              ElementsAre("n1:7101", "n2:7101", "[::1]:7103", "127.0.0.1:7104", "n5:7101"));
}

TEST_F(ConfigTest, OnlyANodeWithoutPeersAdvertisesItsHostNameUnasked) {
  char host[256] = {};
  ASSERT_EQ(gethostname(host, sizeof host - 1), 0);
  const ConfigResult alone = Load({"--listen=:7101", "--bootstrap-expect=1"});
  EXPECT_THAT(alone.mistakes, IsEmpty());
  EXPECT_EQ(alone.config.advertise, std::string(host) + ":7101");
  EXPECT_THAT(alone.config.diagnostics.warnings, ElementsAre(HasSubstr("--advertise")));
  for (const char* flag : {"--listen=:7101", "--listen=*:7101", "--listen=[::0]:7101"}) {
    EXPECT_THAT(Load({flag, "--join=n2:7101"}).mistakes, ElementsAre(HasSubstr("--advertise")))
        << flag;
  }
  EXPECT_THAT(Load({"--advertise=:7101", "--join=n2:7101"}).mistakes,
              ElementsAre(HasSubstr("has no host")));
}

TEST_F(ConfigTest, ValuesMayBeSpelledAsPeopleSpellThem) {
  const ConfigResult got =
      Load({"--bootstrap-expect=01", "--request-timeout=1.5s", "--replace-after=1h30m",
            "--block-cache=64MB", "--log-level=WARN", "--log-format=JSON", "--leases=Yes",
            "--balance=0", "--labels=zone = a"},
           {{"FLOTILLA_THREADS", "010\r"}});
  ASSERT_THAT(got.mistakes, IsEmpty());
  EXPECT_THAT(got.config.diagnostics.warnings, IsEmpty());
  EXPECT_EQ(got.config.request_timeout, std::chrono::milliseconds(1500));
  EXPECT_EQ(got.config.placement.replace_after, std::chrono::minutes(90));
  EXPECT_EQ(got.config.storage.block_cache, 64'000'000u);
  EXPECT_EQ(got.config.log.level, "warning");
  EXPECT_EQ(got.config.log.format, LogFormat::kJson);
  EXPECT_TRUE(got.config.leases);
  EXPECT_FALSE(got.config.placement.balance);
  EXPECT_EQ(got.config.labels, (Variables{{"zone", "a"}}));
  EXPECT_EQ(got.config.threads, 10u);
  EXPECT_THAT(Load({"--bootstrap-expect=4294967297"}).mistakes,
              ElementsAre(HasSubstr("too large")));
}

TEST_F(ConfigTest, ASizeThatProbablyLacksItsUnitGetsAWarning) {
  WriteFile("wal_cache = 32\n");
  const ConfigResult got = LoadFile();
  EXPECT_THAT(got.mistakes, IsEmpty());
  EXPECT_EQ(got.config.storage.wal_cache, 32u);
  EXPECT_THAT(got.config.diagnostics.warnings,
              ElementsAre(AllOf(StartsWith(path_ + ":1:1: wal-cache: "), HasSubstr("32MiB"))));
}

TEST_F(ConfigTest, TheFileMayHaveAnyLineEndsAndBeUtf16) {
  std::string utf16 = "\xff\xfe";
  for (const char c : std::string("# one\r\nthreads = 3\r\n")) utf16 += {c, '\0'};
  for (const std::string& text :
       {utf16, std::string("# one\rthreads = 3\r"), std::string("\xef\xbb\xbfthreads = 3")}) {
    WriteFile(text);
    const ConfigResult got = LoadFile();
    EXPECT_THAT(got.mistakes, IsEmpty());
    EXPECT_EQ(got.config.threads, 3u);
  }
}

TEST_F(ConfigTest, ASyntaxErrorSaysWhatToWrite) {
  WriteFile("request_timeout = 10s\n");
  EXPECT_THAT(LoadFile().mistakes, ElementsAre(HasSubstr("put the value in straight quotes")));
  WriteFile("threads: 2\n");
  // Nothing is said about the missing --join, which may be in the file.
  EXPECT_THAT(Load({"--config", path_}).mistakes, ElementsAre(HasSubstr("write `name = value`")));
}

TEST_F(ConfigTest, ADuplicateKeyIsNotBlamedOnQuotes) {
  WriteFile("bootstrap_expect = 1\nbootstrap_expect = 3\n");
  EXPECT_THAT(LoadFile().mistakes, ElementsAre(AllOf(StartsWith(path_ + ":2:"),
                                                     EndsWith("delete one of the two lines"))));
}

TEST_F(ConfigTest, AnUnknownFlagIsTheOnlyMistake) {
  EXPECT_THAT(Load({"--name", "a"}).mistakes, ElementsAre(StartsWith("--name: unknown flag")));
}

TEST_F(ConfigTest, AMistakeNamesItsOptionOnce) {
  EXPECT_THAT(Load({"--listen=0.0.0.0:7101", "--bootstrap-expect=1"}).mistakes,
              ElementsAre(StartsWith("--listen: `0.0.0.0:7101` means all interfaces")));
  EXPECT_THAT(Load({"--listen=127.0.0.1:7201", "--bootstrap-expect=1"}).mistakes,
              ElementsAre(StartsWith("--http-listen (default): `127.0.0.1:7201`")));
  EXPECT_THAT(Load({"--threads=1"}).mistakes, ElementsAre(StartsWith("no cluster is configured")));
}

TEST_F(ConfigTest, PrintedControlCharactersCanBeReadBack) {
  WriteFile(Load({"--print-config", "--bootstrap-expect=1", "--data-dir=a\nb"}).text);
  EXPECT_EQ(LoadFile().config.data_dir, "a\nb");
}

TEST_F(ConfigTest, ANodeThatKnowsNobodyMustBeToldToFound) {
  EXPECT_THAT(Load({}).mistakes, ElementsAre(HasSubstr("--bootstrap-expect")));
  EXPECT_THAT(Load({"--bootstrap-expect=3"}).mistakes,
              ElementsAre(HasSubstr("needs the addresses of the other nodes")));
  EXPECT_THAT(Load({"--join=n1:1"}).mistakes, IsEmpty());
  EXPECT_THAT(Load({"--join=n1:1", "--bootstrap-expect=3"}).mistakes, IsEmpty());
}

TEST_F(ConfigTest, WithoutAnyConfigurationDevIsSuggested) {
  EXPECT_THAT(Load({}, {{"FLOTILLA_PORT", "1"}}).mistakes,
              ElementsAre(AllOf(StartsWith("no cluster is configured"), HasSubstr("`kvd --dev`"))));
  EXPECT_THAT(Load({}, {{"FLOTILLA_JOIN", "n1:1"}}).mistakes, IsEmpty());
  EXPECT_THAT(Load({}, {{"FLOTILLA_THREADS", "x"}}).mistakes, SizeIs(2));
}

TEST_F(ConfigTest, DevChangesOnlyDefaults) {
  const ConfigResult plain = Load({"--dev"});
  EXPECT_THAT(plain.mistakes, IsEmpty());
  EXPECT_THAT(plain.config.diagnostics.warnings, IsEmpty());
  EXPECT_TRUE(plain.config.dev);
  EXPECT_EQ(plain.config.data_dir, "flotilla-dev-data");
  EXPECT_EQ(plain.config.bootstrap_expect, 1u);
  EXPECT_EQ(plain.config.advertise, "127.0.0.1:7101");

  WriteFile("log_level = \"debug\"\n");
  const ConfigResult got = LoadFile({"--listen=[::1]:1", "--dev"}, {{"FLOTILLA_DATA_DIR", "here"}});
  EXPECT_THAT(got.mistakes, IsEmpty());
  EXPECT_EQ(got.config.log.level, "debug");
  EXPECT_EQ(got.config.data_dir, "here");
  EXPECT_EQ(got.config.advertise, "[::1]:1");
}

TEST_F(ConfigTest, DevRefusesOptionsForOtherNodes) {
  for (const std::string flag :
       {"--join=n1:1", "--bootstrap-expect=3", "--bootstrap-expect=0", "--fork-cluster=x"}) {
    EXPECT_THAT(Load({"--dev", flag}).mistakes,
                ElementsAre(AllOf(StartsWith(flag.substr(0, flag.find('='))),
                                  HasSubstr("conflicts with --dev"))));
  }
  EXPECT_THAT(Load({"--dev"}, {{"FLOTILLA_JOIN", "n1:1"}}).mistakes,
              ElementsAre(StartsWith("FLOTILLA_JOIN: ")));
}

// The container image sets FLOTILLA_LISTEN to this.
TEST_F(ConfigTest, DevOnAllInterfacesAdvertisesLoopbackAndWarns) {
  const ConfigResult got = Load({"--dev"}, {{"FLOTILLA_LISTEN", "0.0.0.0:7101"}});
  EXPECT_THAT(got.mistakes, IsEmpty());
  EXPECT_EQ(got.config.advertise, "127.0.0.1:7101");
  EXPECT_THAT(got.config.diagnostics.warnings, ElementsAre(HasSubstr("without authentication")));
}

TEST_F(ConfigTest, BootstrappingAloneDespitePeersGetsAWarning) {
  EXPECT_THAT(Load({"--bootstrap-expect=1", "--join=n2:1"}).config.diagnostics.warnings,
              ElementsAre(HasSubstr("starts a cluster of its own")));
  EXPECT_THAT(Load({"--bootstrap-expect=1", "--join=127.0.0.1:7101"}).config.diagnostics.warnings,
              IsEmpty());
}

TEST_F(ConfigTest, HelpDescribesEveryOptionWhateverTheEnvironment) {
  const std::string help = Load({"--help"}).text;
  for (const ConfigOption& option : ConfigOptions()) {
    EXPECT_THAT(help, HasSubstr("\n  --" + option.name + " " + option.kind));
    EXPECT_THAT(help, HasSubstr("\n" + option.topic + ":\n"));
    EXPECT_THAT(option.help, EndsWith("."));
  }
  EXPECT_EQ(Load({"--dev", "--help"}, {{"FLOTILLA_CONFIG", "/x"}, {"FLOTILLA_THREADS", "7"}}).text,
            help);
}

TEST_F(ConfigTest, AllMistakesOfAllSourcesComeAtOnce) {
  WriteFile("replace_after = \"x\"\nunknown = 1\n");
  const ConfigResult got = Load(
      {"--config", path_, "--threads=x", "--oops", "--wal-segment=1KiB", "--bootstrap-expect=3"},
      {{"FLOTILLA_MEMTABLE", "x"}});
  EXPECT_THAT(got.mistakes, SizeIs(7)) << ::testing::PrintToString(got.mistakes);
}

// 150ms would be less than twice this heartbeat, but it is not what anybody asked for.
TEST_F(ConfigTest, ABadValueIsReportedOnceNotAgainByItsCombinations) {
  EXPECT_THAT(
      Load({"--bootstrap-expect=1", "--election-timeout=1", "--heartbeat-interval=500ms"}).mistakes,
      ElementsAre(HasSubstr("`1` is not a duration")));
  EXPECT_THAT(Load({"--bootstrap-expect=one"}).mistakes, ElementsAre(HasSubstr("whole number")));
}

TEST_F(ConfigTest, PrintConfigSaysWhatHoldsAndWhereItCameFrom) {
  WriteFile("\ndata_dir = \"a\\\"b\"\n");
  const ConfigResult got =
      LoadFile({"--print-config", "--replace-after=1h"}, {{"FLOTILLA_THREADS", "2"}});
  EXPECT_EQ(got.action, Asked::kPrintConfig);
  const auto line = [&](const std::string& key) {
    const std::size_t at = got.text.find(key + " ");
    return at == std::string::npos ? "" : got.text.substr(at, got.text.find('\n', at) - at);
  };
  EXPECT_THAT(line("data_dir"), EndsWith("# " + path_ + ":2:1"));
  EXPECT_THAT(line("threads"), AllOf(HasSubstr("\"2\""), EndsWith("# FLOTILLA_THREADS")));
  EXPECT_THAT(line("replace_after"), AllOf(HasSubstr("\"1h\""), EndsWith("# --replace-after")));
  EXPECT_THAT(line("wal_segment"), AllOf(HasSubstr("\"64MiB\""), EndsWith("# default")));

  // And it is a file that says the same.
  WriteFile(got.text);
  const ConfigResult again = Load({"--config", path_});
  EXPECT_THAT(again.mistakes, IsEmpty());
  EXPECT_EQ(again.config.data_dir, "a\"b");
  EXPECT_EQ(again.config.placement.replace_after, std::chrono::hours(1));
}

TEST_F(ConfigTest, CheckConfigOnlyChecks) {
  EXPECT_EQ(Load({"--check-config", "--bootstrap-expect=1"}).action, Asked::kCheckConfig);
  EXPECT_THAT(Load({"--check-config"}).mistakes, SizeIs(1));
}

TEST_F(ConfigTest, HelpAndVersionEndAtOnce) {
  const ConfigResult help = Load({"--help"});
  EXPECT_EQ(help.action, Asked::kExit);
  EXPECT_THAT(help.text, AllOf(HasSubstr("--data-dir"), HasSubstr("[default: flotilla-data]")));
  const ConfigResult version = Load({"--version"});
  EXPECT_EQ(version.action, Asked::kExit);
  EXPECT_EQ(version.text, "flotilla 1.2.3\n");
}

TEST_F(ConfigTest, AFlagWithoutItsValueIsAMistake) {
  EXPECT_THAT(Load({"--bootstrap-expect=1", "--data-dir"}).mistakes,
              ElementsAre(AllOf(HasSubstr("--data-dir"), HasSubstr("kvd --help"))));
}

}  // namespace
}  // namespace flotilla
