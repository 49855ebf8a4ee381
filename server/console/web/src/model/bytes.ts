// Converts between arbitrary bytes and text that is safe to show. `parse(display(bytes))` returns
// the same bytes, so a key can be copied from the page into a search field.

/** A string with one character for each byte, as `atob` returns it. It compares in key order. */
export type Bytes = string;

// Control, format (including bidirectional) and blank characters other than the plain space.
const INVISIBLE = /(?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]/gu;
// What may be one UTF-8 sequence, or else a byte that is not printable ASCII.
const SEQUENCE =
  /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -~]/g;

export function utf8(text: string): Bytes {
  return Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");
}

export function hex(bytes: Bytes, prefix = ""): string {
  return bytes.replace(/./gs, (byte) => prefix + byte.charCodeAt(0).toString(16).padStart(2, "0"));
}

/** Escapes the characters that could hide or reorder the text around them. */
export function visible(text = ""): string {
  return text.replace(INVISIBLE, (character) => hex(utf8(character), "\\x"));
}

function displaySequence(sequence: Bytes): string {
  try {
    return visible(decodeURIComponent(hex(sequence, "%")));
  } catch {
    return hex(sequence, "\\x");
  }
}

export function display(bytes: Bytes): string {
  return bytes
    .replaceAll("\\", "\\\\")
    .replace(SEQUENCE, displaySequence)
    .replace(/^ | $/g, "\\x20");
}

export const displayBase64 = (encoded = "") => display(atob(encoded));

/** Like `display`, but keeps line breaks and indentation. */
export function displayLines(bytes: Bytes): string {
  return bytes
    .replaceAll("\\", "\\\\")
    .replace(SEQUENCE, (found) => (/[\n\t]/.test(found) ? found : displaySequence(found)));
}

export function parse(text: string): Bytes {
  return utf8(text).replace(/\\\\|\\x([0-9a-fA-F]{2})/g, (_, digits?: string) =>
    digits ? String.fromCharCode(parseInt(digits, 16)) : "\\",
  );
}
