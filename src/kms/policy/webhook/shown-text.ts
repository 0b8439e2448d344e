// What may be shown of a policy service's texts. Some services pass on the errors of their chain library, which quote
// the provider's URL and API key. The KMS does not know that key, so it shows only what cannot be one.

const HIDDEN = '…';
/** Characters that are read, and that are shown. */
const MAX = { read: 4096, shown: 512 };

/** What stands between spaces and the punctuation of sentences and of JSON. */
const TOKEN = /[^\s"`{}[\](),;，、。]+/gu;
const WORD = /\p{Lu}?\p{Ll}{1,20}(\p{Lu}\p{Ll}{1,12}){0,3}|\p{Lu}{1,12}(\p{Ll}{1,12})?/u.source;
const SAFE: readonly RegExp[] = [
  // "device", "OutOfDate", "TCB", "isn't", "allow-list", "compose_hash"
  new RegExp(`^(${WORD})([-_'’](${WORD})){0,3}$`, 'u'),
  // Scripts without letter case, in which no key is written.
  /^[\p{Lo}\p{Lm}\p{M}]+$/u,
  // Statuses, epochs and versions, and an IPv4 address with its port.
  /^-?\d{1,6}(\.\d{1,3}){0,3}(:\d{1,5})?$/,
  /^(code=)?[A-Z]{1,12}(_[A-Z]{1,12}){0,3}$/,
  /^[-–&/]?$/,
];

/**
 * `text` with "…" for all but ordinary words, small numbers and the values that the service was asked about.
 * @param request the JSON that was sent
 */
export function shownText(text: string, request: string): string {
  const isSafe = (token: string): boolean => {
    const bare = token.replace(/^[':]{1,3}/, '').replace(/[':.!?]{1,4}$/, '');
    const values = [bare, bare.replace(/^0x/, '').toLowerCase()];
    return SAFE.some((form) => form.test(bare)) || values.some((value) => request.includes(`"${value}"`));
  };
  // The mark hides a token that the limit has cut, since the start of a key can look like a word.
  return (text.length > MAX.read ? text.slice(0, MAX.read) + HIDDEN : text)
    .split(/\s+/)
    .map((run) => (/:\\?\//.test(run) ? HIDDEN : run.replaceAll(TOKEN, (token) => (isSafe(token) ? token : HIDDEN))))
    .filter((run, index, runs) => run !== HIDDEN || runs[index - 1] !== HIDDEN)
    .join(' ')
    .slice(0, MAX.shown);
}

/** `text` with only the origin of each URL. It may be JSON, and stays so. */
export function withOriginsOnly(text: string): string {
  return text.replaceAll(/\b(https?|wss?):(\\?\/){2}((?!,(https?|wss?):)(\\[^"]|[^\s"\\]))*/gi, (found) => {
    const url = URL.parse(found.replaceAll('\\/', '/'));
    if (url === null) return HIDDEN;
    return url.href === `${url.origin}/` ? found : url.origin;
  });
}
