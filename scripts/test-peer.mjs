// `npm test -- peer --peer <URL> --config <file>`: hands the root keys over between a KMS of this build and a running
// one of any other, and compares the keys of 100 applications.
//   https://…  a KMS that has keys, and whose window is open if it has one: ours joins it
//   http://…   a KMS without keys, which serves Onboard: it joins ours, which makes a root for that
// The file is an ordinary configuration of our KMS: policy, evidence and trust must fit the other one. Its key directory is
// not used.
import { createHash } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { parse } from 'smol-toml';
import { answered } from '../dist/src/cli/dev/responses.js';
import { startDstack } from '../dist/src/cli/dev/child.js';
import { callUrl } from '../dist/src/cli/call-url.js';

const APPLICATIONS = 100;

const { values } = parseArgs({ options: { peer: { type: 'string' }, config: { type: 'string' } } });
if (values.peer === undefined || values.config === undefined) {
  console.error('usage: npm test -- peer --peer <URL of a running KMS> --config <configuration of ours>');
  process.exit(2);
}

async function call(origin, path, message = {}) {
  const { status, body } = await callUrl(new URL(path, origin), { message, timeoutMs: 60_000, maxAnswer: 2 ** 21 });
  const text = Buffer.from(body).toString('utf8');
  if (status !== 200) throw new Error(`${origin}${path} answered ${status}: ${text}`);
  return path.endsWith('?json') ? JSON.parse(text) : text;
}

const metaOf = (origin) => call(origin, '/prpc/GetMeta?json');

/** Public keys by which two KMSs with the same root keys are known: of the root, and of many applications. */
async function keysOf(origin) {
  const keys = [(await metaOf(origin)).k256_pubkey];
  for (let i = 0; i < APPLICATIONS; i++) {
    const id = createHash('sha256').update(`application ${i}`).digest('hex').slice(0, 40);
    keys.push((await call(origin, '/prpc/GetAppEnvEncryptPubKey?json', { app_id: id })).public_key);
  }
  return keys;
}

const folder = mkdtempSync(join(tmpdir(), 'peer-'));
process.once('exit', () => rmSync(folder, { recursive: true, force: true }));

const peer = new URL(values.peer);
const peerHasKeys = peer.protocol === 'https:';
const text = readFileSync(values.config, 'utf8');
const given = values.config.endsWith('.toml') ? parse(text) : JSON.parse(text);
const { port = 8000 } = given.rpc ?? {};
const domain = given.core?.onboard?.auto_bootstrap_domain ?? 'localhost';
const ours = `https://${domain}:${port}`;
const core = {
  ...given.core,
  cert_dir: join(folder, 'keys'),
  persist: true,
  handover: peerHasKeys ? 'off' : 'insecure-always',
  join: peerHasKeys ? [peer.origin] : [],
  expected_root: peerHasKeys ? (await metaOf(peer.origin)).k256_pubkey : null,
  onboard: { ...given.core?.onboard, port, auto_bootstrap_domain: domain },
};
const file = join(folder, 'kms.json');
writeFileSync(file, JSON.stringify({ ...given, core }));

const kms = startDstack('our KMS', ['kms', '--config', file]);
try {
  await answered(kms, () => callUrl(new URL('/health', ours), { timeoutMs: 5_000, maxAnswer: 2 ** 16 }));
  const theirs = `https://${peer.host}`;
  if (!peerHasKeys) {
    await call(peer.origin, '/prpc/Onboard.Onboard?json', { source_url: ours, domain: peer.hostname });
    await call(peer.origin, '/finish', null);
    await answered(kms, () => callUrl(new URL('/prpc/GetMeta', theirs), { timeoutMs: 5_000, maxAnswer: 2 ** 21 }));
  }
  const [one, other] = [await keysOf(ours), await keysOf(theirs)];
  const different = one.filter((key, at) => key !== other[at]).length;
  if (different > 0) throw new Error(`${different} of ${one.length} public keys differ`);
  console.log(
    `${peerHasKeys ? 'ours joined' : 'was joined by'} ${peer.origin}: same keys for ${APPLICATIONS} applications`,
  );
} catch (error) {
  console.error(String(error));
  process.exitCode = 1;
} finally {
  await kms.stop(5_000);
}
