import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { REPORT_DATA_TAG } from '../../../src/lib/crypto/report-data.ts';
import { SIGNED_MESSAGE_PREFIX } from '../../../src/lib/crypto/sign-message.ts';

const root = join(import.meta.dirname, '../../..');
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const page = read('docs/spec/signed-data.md');
const quoted = [...page.matchAll(/`([^`]+)`/g)].map(([, text = '']) => text);
const listedFiles = quoted.filter((text) => text.endsWith('.ts'));
const withoutColon = (tag: string): string => tag.replace(/:$/, '');

/** The product, without comments. The simulator signs in place of vendors. */
const sources = new Map(
  globSync('**/*.ts', { cwd: join(root, 'src') })
    .filter((path) => !/^(simulator|cli\/dev)\//.test(path))
    .map((path) => [path, read(`src/${path}`).replaceAll(/\/\*\*[^]*?\*\/|^\s*\/\/.*/gm, '')]),
);

const TAG = /(?<=['`])(?:dstack-[a-z][\w-]*|dip1::[\w-]+)/g;
const SIGNS =
  /\b(?:taggedReportData|signMessage|signPurpose|signSecp256k1\w*|createHmac)\(|(?:[kK]ey|signer|p256)\.sign\((?!algorithm|\{)|new SignJWT|export function (?!is)\w+ReportData\(/;
/** These sign what their callers give them, or nothing that leaves the machine. */
const PRIMITIVES = /^lib\/crypto\/(?:sign-message|secp256k1[\w-]*|hkdf|p256)\.ts$|^attester\/tpm\/salted-session\.ts$/;
/** Its HMAC makes PostgreSQL's verifier of a password, and is no signature. */
const PASSWORD_HASH = 'cli/policy/setup/first-start.ts';
/** Labels of key derivations and names of platforms, in files that also sign. */
const NO_TAGS = /^dstack-(?:identity-v1|guest-v1-key|tdx|gcp-tdx|amd-sev-snp|nitro-enclave|aws-nitro-tpm|pod)$/;

it('lists every file that signs or makes report data', () => {
  const signing = [...sources].filter(
    ([path, text]) => SIGNS.test(text) && !PRIMITIVES.test(path) && path !== PASSWORD_HASH,
  );
  expect(signing.length).toBeGreaterThan(20);
  expect(signing.map(([path]) => path).filter((path) => !listedFiles.includes(path))).toEqual([]);
  expect(listedFiles.filter((path) => !sources.has(path))).toEqual([]);
});

it('lists every tag of those files, and none that the source lacks', () => {
  const used = [
    ...Object.values({ ...REPORT_DATA_TAG, ...SIGNED_MESSAGE_PREFIX }),
    ...listedFiles.flatMap((path) => sources.get(path)?.match(TAG) ?? []).filter((tag) => !NO_TAGS.test(tag)),
  ];
  const listed = quoted.map(withoutColon);
  expect(used.filter((tag) => !listed.includes(tag))).toEqual([]);
  const inSource = new Set([...sources.values()].flatMap((text) => text.match(TAG) ?? []));
  expect(page.match(TAG)?.filter((tag) => !inSource.has(tag) && tag !== 'dstack-pod')).toEqual([]);
});

it.each([
  'docs/spec/signed-data.md',
  'sdk/typescript/src/challenge.ts',
  'sdk/python/dstack/_challenge.py',
  'sdk/rust/src/challenge.rs',
])('%s has both tags of challenges', (path) => {
  const { challenge, appData } = REPORT_DATA_TAG;
  for (const text of [`${challenge}:`, `${appData}:`]) expect(read(path)).toMatch(new RegExp(`["'\`]${text}["'\`]`));
});
