// Runs each lean service through its main job.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { leanSite } from '../../dist/bench/lean-kms.js';
import { FIXTURE, recordedConfig } from '../../dist/bench/recorded-agent.js';
import { Servers } from '../../dist/bench/rpc/servers.js';
import { decodeAttestation } from '../../dist/src/attestation/wire/decode.js';
import { tlsClient, unixClient } from '../../dist/src/cli/dev/http.js';
import { answered, ok } from '../../dist/src/cli/dev/responses.js';
import { mergeDocuments } from '../../dist/src/lib/config/merge.js';

const STOP_MS = 30_000;
const FAKE_TSM = join(import.meta.dirname, '../../test/support/native/fake-tsm.mjs');
/** A boot log with only its mandatory first record, and the end mark. */
const EMPTY_CCEL = Buffer.from(
  `\0\0\0\0\x03${'\0'.repeat(23)}\x10\0\0\0Spec ID Event03\0${'\xff'.repeat(8)}`,
  'latin1',
);

/** It releases two keys, refuses one, and is scraped. */
export async function exerciseKms(folder: string, scratch: string, env: NodeJS.ProcessEnv): Promise<void> {
  const servers = new Servers(scratch);
  const site = await leanSite(scratch, servers);
  const kms = await site.startKms(folder, env);
  const { kmsCa, clients } = site.system;
  const [app, stranger] = [tlsClient(kms.url, kmsCa, clients.app), tlsClient(kms.url, kmsCa, clients.unlisted)];
  ok(await app.post('/prpc/GetAppKey?json', { api_version: 1 }));
  ok(await app.post('/prpc/GetKey?json', { name: 'a' }));
  ok(await app.get('/metrics'));
  const refusal = await stranger.post('/prpc/GetKey?json', { name: 'a' });
  if (refusal.json()['code'] !== 'MEASUREMENT_NOT_FOUND') throw new Error(`a stranger got status ${refusal.status}`);
  await Promise.all([app.close(), stranger.close(), kms.stop(STOP_MS)]);
  await site.stop();
  servers.stop();
}

/** As on a dstack host, it finds its keys in a file. Plain files stand in for the kernel's interface to TDX. */
export async function exerciseAgent(folder: string, scratch: string, env: NodeJS.ProcessEnv): Promise<void> {
  const at = (name: string): string => join(scratch, name);
  const { platform } = decodeAttestation(readFileSync(join(FIXTURE, 'attestation.bin')));
  if (platform.kind !== 'tdx') throw new Error('the recorded evidence is not of TDX');
  mkdirSync(at('tsm'));
  const compose = JSON.parse(readFileSync(join(FIXTURE, 'app-compose.json'), 'utf8')) as object;
  const core = { platform: 'tdx', compose_file: at('compose.json') };
  const files = {
    'compose.json': JSON.stringify({ ...compose, key_provider: 'none', kms_enabled: false }),
    'tsm/provider': 'tdx_guest\n',
    'tsm/generation': '0\n',
    'tsm/inblob': '',
    'tsm/outblob': '',
    quote: platform.quote,
    ccel: EMPTY_CCEL,
    'agent.json': JSON.stringify(mergeDocuments(recordedConfig(scratch), { default: { core } })),
  };
  for (const [name, content] of Object.entries(files)) writeFileSync(at(name), content);
  const kernel = spawn(process.execPath, [FAKE_TSM, at('tsm'), '0', '1', '0', at('quote')]);
  await once(kernel.stdout, 'data');
  const agent = new Servers(scratch).program(join(folder, 'bin/dstack-guest-agent'), ['-c', at('agent.json')], {
    ...env,
    DCAP_TDX_QUOTE_CONFIGFS_PATH: at('tsm'),
    DSTACK_CCEL_FILE: at('ccel'),
  });
  const client = unixClient(at('dstack.sock'));
  await answered(agent, () => client.post('/GetKey', { path: 'a' }));
  ok(await client.post('/GetQuote', { report_data: 'ab' }));
  ok(await client.post('/dstack.guestagent.v1.GuestAgent/GetKey', { path: 'a' }));
  ok(await client.post('/GetTlsKey', { subject: 'a', usage_server_auth: true }));
  await Promise.all([client.close(), agent.stop(STOP_MS)]);
  kernel.stdin.end();
}
