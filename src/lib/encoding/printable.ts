/** Escapes control characters, so that untrusted text cannot control the terminal. */
export function printable(text: string): string {
  // Some of them are two UTF-16 units.
  return text.replace(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, (control) => control.replace(/[^]/g, escapeUnit));
}

/** The same for a value as JSON on one line, which stays equal. */
export function printableJson(value: unknown): string {
  return printable(JSON.stringify(value));
}

/** Untrusted text of any length, for a message. */
export const shortQuote = (text: string): string =>
  `"${printable(text.length > 80 ? `${text.slice(0, 80).toWellFormed()}…` : text)}"`;

export function escapeUnit(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
