// Requests in the shapes that upstream's clients of the releases 0.3 to 0.6 send (notes/prpc.md section 14).
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { hex } from '../../src/lib/encoding/hex.ts';
import { attestedIdentity, IMAGE, machineOf, testApp } from '../support/development-kms.ts';
import { type Place, send } from '../support/http/exact-target.ts';
import { Replica } from '../support/kms/replica.ts';
import { agentDirectory, startAgent } from '../support/running-agent.ts';

/** A target and its JSON, or undefined for a GET. */
type Row = readonly [string, unknown?];

/** The Rust services send `?json` and no content type. The SDKs do the reverse. */
async function expectServed(place: Place, rows: readonly Row[]): Promise<void> {
  for (const [target, message] of rows) {
    const headers = target.endsWith('?json') ? {} : { 'Content-Type': 'application/json' };
    const { status, text } = await send(place, target, message === undefined ? null : JSON.stringify(message), headers);
    expect.soft(status, `${target} ${JSON.stringify(message)}: ${text.slice(0, 200)}`).toBe(200);
  }
}

it('the agent serves the SDKs, the gateway, the KMS and the VMM', async () => {
  const host = join(agentDirectory().path, 'host.sock');
  const { directory, listeners } = await startAgent({}, { 'guest-api': { address: `unix:${host}` } });
  const usages = { usage_ra_tls: false, usage_server_auth: true, usage_client_auth: false };
  await expectServed({ socketPath: directory.dstackSock }, [
    ['/GetKey', { path: '', purpose: '' }],
    ['/GetKey', { path: '', purpose: '', algorithm: 'secp256k1' }],
    // The Go SDK appends its path to an endpoint that may end in a slash.
    ['//GetKey', { path: 'a', purpose: '', algorithm: '' }],
    ['/GetTlsKey', { subject: '', ...usages }],
    ['/GetTlsKey', { subject: '', alt_names: [], ...usages }],
    [
      '/GetTlsKey?json',
      { subject: 'a', alt_names: [], ...usages, not_before: null, not_after: null, with_app_info: true },
    ],
    ['/GetQuote', { report_data: '' }],
    ['/Attest?json', { report_data: '00'.repeat(64) }],
    ['/EmitEvent', { event: 'a', payload: '' }],
    ['/Sign', { algorithm: 'ed25519', data: '' }],
    ['/Info', {}],
    ['/Info?json', null],
    ['/Version', {}],
  ]);
  await expectServed({ socketPath: directory.tappdSock }, [
    ['/prpc/Tappd.DeriveKey', {}],
    ['/prpc/Tappd.DeriveKey', { path: '', subject: '' }],
    ['//prpc/Tappd.DeriveKey', { path: 'a', subject: 'a', alt_names: ['a.example.com'] }],
    ['/prpc/Tappd.TdxQuote', { report_data: '' }],
    ['/prpc/Tappd.TdxQuote', { report_data: 'ab', hash_algorithm: '' }],
    ['/prpc/Tappd.RawQuote', { report_data: '00'.repeat(64) }],
    ['/prpc/Tappd.Info', {}],
  ]);
  const address = listeners.external?.address;
  await expectServed({ port: address?.kind === 'tcp' ? address.port : 0 }, [
    ['/prpc/Worker.Version'],
    ['/prpc/Info?json', null],
  ]);
  await expectServed({ socketPath: host }, [['/api/Info?json', null]]);
});

it('the KMS serves the boot flow, the VMM and its command', async () => {
  const app = testApp('upstream');
  const kms = await Replica.onboarding([app]);
  await kms.makeKeys();
  const main = { protocol: 'https:', port: kms.port };
  await expectServed(main, [
    ['/prpc/GetTempCaCert?json', null],
    ['//prpc/GetMeta?json', null],
    ['/prpc/GetAppEnvEncryptPubKey?json', { app_id: hex(app.appId) }],
    ['/prpc/GetAppEnvEncryptPubKey?json', { app_id: `0x${hex(app.appId).toUpperCase()}` }],
  ]);
  await expectServed({ ...main, ...(await attestedIdentity(kms.port, machineOf(app))) }, [
    ['//prpc/GetAppKey?json', { api_version: 1, vm_config: JSON.stringify({ os_image_hash: hex(IMAGE) }) }],
    ['/prpc/GetAppKey?json', {}],
    ['/prpc/GetAppKey?json', { app_compose: '{}' }],
  ]);
});
