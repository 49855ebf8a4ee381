// Evaluates the condition of a write in a transaction, which reads the key first.
#pragma once

#include "kv/types/request.h"

namespace flotilla {

inline bool ConditionHolds(const kv::WriteOp& op, const kv::GetResult& found) {
  switch (op.condition) {
    case kv::ConditionKind::kNone:
      return true;
    case kv::ConditionKind::kAbsent:
      return !found.found;
    case kv::ConditionKind::kExists:
      return found.found;
    case kv::ConditionKind::kVersionIs:
      return found.found ? found.version == op.condition_version : !op.condition_version;
    case kv::ConditionKind::kValueIs:
      return found.found && found.value == op.condition_value;
  }
  return false;
}

}  // namespace flotilla
