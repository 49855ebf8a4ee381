#include "server/etcd/net/consuming_encoder.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <string>

#include "server/etcd/api/requests.h"

namespace flotilla::etcd {
namespace {

pb::TxnResponse ResponseWithValuesOf(std::size_t value_bytes) {
  pb::TxnResponse response;
  response.mutable_header()->set_revision(7);
  response.set_succeeded(true);
  response.add_responses()->mutable_response_put();
  pb::TxnResponse& nested = *response.add_responses()->mutable_response_txn();
  pb::RangeResponse& range = *nested.add_responses()->mutable_response_range();
  range.set_count(5);
  for (const char letter : {'a', 'b', 'c'}) {
    mvccpb::KeyValue& one = *range.add_kvs();
    one.set_key(std::string(1, letter));
    one.set_value(std::string(value_bytes, letter));
  }
  *response.add_responses()->mutable_response_delete_range()->mutable_prev_kvs() = range.kvs();
  return response;
}

TEST(EncodeConsuming, KeepsEveryFieldAndFreesALargeMessage) {
  for (const std::size_t value_bytes : {0, 1000, 50'000, 100'000, 256 << 10, 1 << 20}) {
    pb::TxnResponse response = ResponseWithValuesOf(value_bytes);
    const std::string expected = response.SerializeAsString();
    absl::Cord slices;
    EncodeConsuming(response, slices);
    const std::string encoded(slices);
    pb::TxnResponse decoded;
    ASSERT_TRUE(decoded.ParseFromString(encoded)) << value_bytes;
    EXPECT_EQ(encoded.size(), expected.size());
    EXPECT_TRUE(decoded.SerializeAsString() == expected) << value_bytes;
    EXPECT_LT(response.SpaceUsedLong(), 20'000U) << value_bytes;
  }
}

}  // namespace
}  // namespace flotilla::etcd
