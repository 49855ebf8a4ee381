// CallTranslator: the forms in which older releases send and expect peer calls.
//
// Callers and handlers use only the current form of each method. PeerCalls, and whatever makes the
// calls to addresses, convert at the edge: a request leaves in its legacy form while
// sends_legacy() holds, both forms are accepted at any time, and a response has the form of its
// request. Any thread.
#pragma once

#include <cstdint>

#include "base/bytes.h"

namespace flotilla::raft {

// The legacy form of one method. It has static storage duration.
struct LegacyForm {
  // A conversion cannot fail. It turns a malformed body into a malformed body of the other form, so
  // that the receiver's decoder reports it as usual.
  using Convert = Bytes (*)(const Bytes& body);
  struct Body {
    Convert to_legacy;
    Convert from_legacy;
  };

  std::uint32_t method;
  std::uint32_t legacy_method;
  Body request;
  Body response;
};

class CallTranslator {
 public:
  virtual ~CallTranslator() = default;

  // Whether some member may not understand the current forms.
  virtual bool sends_legacy() const = 0;
  // Both return null for a method that has only one form.
  virtual const LegacyForm* FindByMethod(std::uint32_t method) const = 0;
  virtual const LegacyForm* FindByLegacyMethod(std::uint32_t legacy_method) const = 0;
};

}  // namespace flotilla::raft
