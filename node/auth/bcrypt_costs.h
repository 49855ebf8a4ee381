// The costs that a stored bcrypt hash may have. The highest takes about two seconds.
#pragma once

namespace flotilla::auth {

inline constexpr unsigned kBcryptCostMin = 4;
inline constexpr unsigned kBcryptCostMax = 15;

}  // namespace flotilla::auth
