import { decodeText } from '../../../lib/encoding/text.ts';
import { KEY_MARK, type ProviderKey } from '../../config/chain-config.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { readOrThrow } from '../../../lib/errors/format-error.ts';
import { readWholeFile } from '../../../lib/files/read-file.ts';
import { webhookAddress } from '../webhook/webhook-address.ts';
import { NoVote } from './votes.ts';

const MAX_KEY = 4096;
/** The host may choose a key. With these characters it stays within its path segment, parameter or header. */
const SAFE = { url: /^[\w~=-]+(\.[\w~=-]+)*$/, header: /^[\w~=.+/-]+$/ };
const PLAIN_WORD = /^([A-Za-z][a-z]{0,15}|eth_getLogs|\d{1,6}|\d{1,3},\d{3})(?=[.,:;]?$)/;
const MAX_WORDS = 24;

/** How to reach a provider. Both members may hold its key: show neither. */
export interface Access {
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** The measured URL and headers, with the key at the positions that they mark. @throws NoVote */
export async function accessTo(
  url: string,
  key: ProviderKey | undefined,
  environment: NodeJS.ProcessEnv,
): Promise<Access> {
  const value = key === undefined ? null : await readKey(key, url.includes(KEY_MARK) ? 'url' : 'header', environment);
  const filled = (text: string): string => (value === null ? text : text.replaceAll(KEY_MARK, () => value));
  const address = webhookAddress(filled(url));
  const own = Object.entries(key?.headers ?? {}).map(([name, text]) => [name.toLowerCase(), filled(text)] as const);
  return { url: address.url(''), headers: { ...address.headers, ...Object.fromEntries(own) } };
}

async function readKey(
  { source }: ProviderKey,
  location: keyof typeof SAFE,
  environment: NodeJS.ProcessEnv,
): Promise<string> {
  const name = 'variable' in source ? `the variable ${source.variable}` : source.file;
  const text =
    'variable' in source
      ? (environment[source.variable] ?? '')
      : await readWholeFile(source.file, MAX_KEY).then(
          (bytes) =>
            readOrThrow(
              () => decodeText(bytes),
              (reason) => new NoVote(`${name} ${reason}`),
            ),
          (error: unknown) => {
            throw new NoVote(`cannot read its key: ${messageChain(error)}`);
          },
        );
  const value = text.trim();
  if (value === '') throw new NoVote(`its key is missing: ${name} is empty`);
  if (value.length > MAX_KEY || !SAFE[location].test(value))
    throw new NoVote(
      `${name} holds no key: that has letters, digits and ${location === 'url' ? '_ ~ = - and single dots' : '_ ~ = - . + /'} only`,
    );
  return value;
}

/**
 * A provider's message shows only its ordinary words and small numbers that are no part of the request. Providers quote keys,
 * also in part or encoded, so looking for the key would not do.
 */
export function plainWords(message: string, { url, headers }: Access): string {
  const secrets = [url, ...Object.values(headers)].join(' ').toLowerCase();
  const words = message
    .slice(0, 512)
    .split(/\s+/, MAX_WORDS)
    .map((word) => {
      const letters = PLAIN_WORD.exec(word)?.[0].toLowerCase();
      return letters === undefined || (letters.length > 3 && secrets.includes(letters)) ? '…' : word;
    });
  return words.filter((word, index) => word !== '…' || words[index - 1] !== '…').join(' ');
}
