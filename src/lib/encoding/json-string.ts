const BACKSLASH = 0x5c;

/**
 * The offset of the quote that ends a JSON string, or -1. It checks nothing else, and so is many times faster than a
 * reader that looks at each character.
 * @param start the offset after the opening quote
 */
export function closingQuote(text: string, start: number): number {
  for (let at = text.indexOf('"', start); at !== -1; at = text.indexOf('"', at + 1)) {
    let before = at;
    while (before > start && text.charCodeAt(before - 1) === BACKSLASH) before--;
    if ((at - before) % 2 === 0) return at;
  }
  return -1;
}
