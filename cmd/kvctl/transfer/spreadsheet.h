// Protects CSV cells from spreadsheets, which run formulas and rewrite numbers and dates.
//
// The set of cells that get an apostrophe is part of the file format: if it changed, files that
// were exported earlier would be imported differently.
#pragma once

#include <string>
#include <string_view>

namespace flotilla::kvctl {

// Returns whether the cell needs a leading apostrophe: a spreadsheet would take it for a formula,
// or might save it differently (007, 1e5, 1/2, true). Apostrophes that it already starts with are
// disregarded, which makes the protection reversible.
bool NeedsApostrophe(std::string_view cell);

// Removes the apostrophe that an export would have added. Other cells, such as 'tis, stay intact.
void RemoveApostrophe(std::string& cell);

// Returns whether a formula follows a semicolon, tab or newline within the cell. A spreadsheet that
// expects another separator than the comma splits the cell there, in spite of its quotes.
bool HidesFormula(std::string_view cell);

// Returns whether the cell looks like a long number that a spreadsheet has rounded: 1.23457E+11.
bool LooksRounded(std::string_view cell);

}  // namespace flotilla::kvctl
