// Requests of a transaction's calls, and what answers to them hold. Internal to the library.
#pragma once

#include <string>
#include <vector>

#include "client/options.h"
#include "flotilla/v1/transactions.pb.h"

namespace flotilla::client {

v1::Isolation ToWire(Isolation isolation);

v1::TxnRequest GetOf(std::string key, const TxnCallOptions& options);
v1::TxnRequest BatchGetOf(std::vector<std::string> keys, const TxnCallOptions& options);
// A page of the range; `token`: of the page before, or empty.
v1::TxnRequest ScanOf(const ScanOptions& range, const std::string& token,
                      const TxnCallOptions& options);

v1::TxnRequest PutOf(std::string key, std::string value, const TxnCallOptions& options);
v1::TxnRequest DeleteOf(std::string key, const TxnCallOptions& options);

// False: the answer is to something else. Strings are moved out.
bool DecodeGet(v1::TxnResponse& response, GetResult& result);
bool DecodeBatchGet(v1::TxnResponse& response, std::vector<GetResult>& results);
bool DecodePage(v1::TxnResponse& response, ScanPage& page);

}  // namespace flotilla::client
