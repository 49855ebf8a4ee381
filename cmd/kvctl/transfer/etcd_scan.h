// Reads all keys of an etcd at one revision, one page at a time.
#pragma once

#include <cstdint>
#include <functional>

#include "cmd/kvctl/transfer/etcd_source.h"

namespace flotilla::kvctl {

// Calls `visit` in key order until it fails. It may move from its argument. With revision 0, each
// page is read at the present revision.
Status ScanEtcd(EtcdSource& source, std::int64_t revision,
                const std::function<Status(mvccpb::KeyValue&)>& visit);

}  // namespace flotilla::kvctl
