"""Changes a small header, and expects the check to name what breaks its users."""

import unittest

import check_headers
from scratch import ScratchTest

RELEASED = """namespace flotilla::client {
enum class Kind { kPut, kDelete };
struct Options { int first; long second; };
class Watch {
 public:
  int Next(int limit = 1) const;
  template <class T> T As();
 private:
  int hidden_;
};
}
"""


class Headers(ScratchTest):
    def interface(self, text):
        self.write("client/watch.h", text)
        return check_headers.declarations(self.root, ["client/watch.h"], "flotilla::client",
                                          self.root)

    def breaks(self, old, new):
        self.assertIn(old, RELEASED)
        return "\n".join(check_headers.breaking_changes(
            self.interface(RELEASED), self.interface(RELEASED.replace(old, new))))

    def test_additions_and_private_changes_are_free(self):
        for old, new in (("kDelete", "kDelete, kExpire"), ("second;", "second; int third;"),
                         ("hidden_", "other_"), ("const;", "const; int Next(char);")):
            self.assertEqual(self.breaks(old, new), "")

    def test_each_kind_of_break_is_named(self):
        for old, new, named in (
                ("kPut, kDelete", "kDelete, kPut", "Kind::kPut"), (" = 1", "", "argument 1"),
                ("long second", "int second", "Options::second"), (" const;", ";", "Watch::Next"),
                ("int first; long second;", "long second; int first;", "has moved"),
                (" public:", "", "Watch::Next"), ("As()", "To()", "Watch::As")):
            self.assertIn(named, self.breaks(old, new))


if __name__ == "__main__":
    unittest.main()
