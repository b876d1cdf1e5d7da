/** Writes a text into a CSV file, as data/csv_text.py does. */

const FORMULA_START = /^[=+\-@]/;
/** Control characters, line separators and marks of direction, as in bus/escapes.py. */
const CONTROL = /[\p{Cc}\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu;
const NAMED_ESCAPES: Record<string, string> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };
const NUMBER = /^\s*[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?\s*$/i;

/** Quote a text for CSV. Put an apostrophe before one that a spreadsheet would run as a formula, unlike "-5". */
export function textCell(text: string): string {
  const shown = text.replace(CONTROL, escapeOf);
  const safe = FORMULA_START.test(shown) && !NUMBER.test(shown) ? `'${shown}` : shown;
  return /[",]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}

function escapeOf(control: string): string {
  const digits = control.charCodeAt(0).toString(16);
  return NAMED_ESCAPES[control] ?? (digits.length > 2 ? `\\u${digits}` : `\\x${digits.padStart(2, '0')}`);
}
