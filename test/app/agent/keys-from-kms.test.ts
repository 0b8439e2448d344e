import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { choosePlatform } from '../../../src/app/agent/choose-platform.ts';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { parseAppCompose } from '../../../src/guest-agent/app-compose.ts';
import { parseAppKeys } from '../../../src/client/app-keys.ts';
import { ServiceError } from '../../../src/lib/errors/service-error.ts';
import { DEVELOPMENT_ROOT_FILES, writeDevelopmentRoots } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { SEED } from '../../support/agent-directory.ts';
import { cleanups } from '../../support/cleanups.ts';
import { startTestRelay } from '../../support/connect-relay.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { APP_KEY_ANSWER, ROOT_KEY, startTestKms, type TestKms } from '../../support/test-kms.ts';
import { bytes, hex } from '../../support/agent-fixture.ts';
import { agentDirectory, call, clock, onSocket, startAgent, verifier } from '../../support/running-agent.ts';

/** Compose file of an application whose keys come from the test KMS. */
const PINNED = { key_provider: 'kms', key_provider_id: hex(ROOT_KEY.spki) };
const KEPT = { default: { core: { provisioning: { write_keys_file: true } } } };
const names = (attestation: string): string[] =>
  decodeAttestation(bytes(attestation)).stack.runtimeEvents.map(({ event }) => event);

describe('keys from a KMS', () => {
  async function startKms(answers = {}): Promise<TestKms> {
    const { evidence } = await kmsPlatform();
    const kms = await startTestKms({ evidence, answers });
    cleanups.push(() => kms.stop());
    return kms;
  }
  async function kmsPlatform(): ReturnType<typeof choosePlatform> {
    const directory = agentDirectory();
    const { core } = directory.config();
    return choosePlatform({
      core,
      compose: parseAppCompose(readFileSync(core.composeFile)),
      vmConfig: '{}',
      mrConfig: '',
      clock,
      environment: {},
    });
  }

  it('are obtained over RA-TLS at start, measured, and kept in memory', async () => {
    const kms = await startKms();
    const running = await startAgent(
      { kmsUrls: ['https://localhost:1', kms.url], withKeys: false, compose: PINNED },
      {},
      { verifier },
    );
    const key = (await onSocket(running, '/GetKey', { path: 'a' })).json;
    expect((key['signature_chain'] as string[])[1]).toBe(APP_KEY_ANSWER.k256_signature);
    expect(existsSync(running.directory.keysFile)).toBe(false);
    const { attestation } = (await onSocket(running, '/Attest', {})).json;
    expect(names(String(attestation))).toEqual([
      'system-preparing',
      'app-id',
      'compose-hash',
      'instance-id',
      'boot-mr-done',
      'os-image-hash',
      'key-provider',
      'app-epoch',
      'system-ready',
    ]);
    const info = (await onSocket(running, '/Info')).json;
    expect(JSON.parse(String(info['key_provider_info']))).toEqual({ name: 'kms', id: hex(ROOT_KEY.spki) });
  });

  it('are signed for by that KMS', async () => {
    const kms = await startKms();
    const running = await startAgent({ kmsUrls: [kms.url], withKeys: false, compose: PINNED }, {}, { verifier });
    const { json } = await onSocket(running, '/GetTlsKey', { subject: 'from-kms', usage_ra_tls: true });
    const chain = (json['certificate_chain'] as string[]).map((pem) => new X509Certificate(pem));
    expect(chain.map(({ subject }) => subject)).toEqual([
      'CN=from-kms',
      'O=Dstack\nCN=Dstack App CA',
      'O=Dstack\nCN=Dstack KMS CA',
    ]);
    expect(kms.calls.at(-1)).toMatchObject({ method: 'SignCert', body: { api_version: 2 } });
  });

  it('are written down only when asked to, for the owner alone, and found again', async () => {
    const kms = await startKms();
    const running = await startAgent({ kmsUrls: [kms.url], withKeys: false, compose: PINNED }, KEPT, { verifier });
    const { keysFile } = running.directory;
    expect(statSync(keysFile).mode & 0o777).toBe(0o600);
    expect(parseAppKeys(readFileSync(keysFile, 'utf8')).keyProvider).toMatchObject({
      kind: 'kms',
      url: `${kms.url}/prpc`,
      pubkey: Uint8Array.from(ROOT_KEY.spki),
    });
    const calls = kms.calls.length;
    const again = createGuestAgentApp(running.directory.config(KEPT), { verifier });
    await running.app.stop(1000);
    cleanups.push(() => again.stop(1000));
    await again.start();
    expect(kms.calls.slice(calls).map(({ method }) => method)).not.toContain('GetAppKey');
  });

  it('are not had from a KMS whose root is not the pinned one: callers learn why', async () => {
    const kms = await startKms();
    const running = await startAgent(
      { kmsUrls: [kms.url], withKeys: false, compose: { key_provider: 'kms', key_provider_id: '3059' } },
      {},
      { verifier },
    );
    const { status, json } = await onSocket(running, '/v1/GetKey', { domain: 'a' });
    expect([status, json['code']]).toEqual([400, 'NOT_READY']);
    expect(json['error']).toMatch(/^this agent has no application keys yet: Unexpected key provider id/);
    expect(running.listeners.external).toBe(null);
  });

  it('are still missing for the reason of the KMS when the wait for a slow start is over', async () => {
    // The second attempt never ends: its refusal would bring a lost reason back.
    const provision = vi.fn<() => Promise<never>>(() => new Promise(() => undefined));
    provision.mockRejectedValueOnce(new ServiceError('MEASUREMENT_NOT_FOUND', 'Boot denied'));
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    const running = await startAgent({}, {}, { provision });
    vi.runOnlyPendingTimers();
    vi.useRealTimers();
    const { json } = await onSocket(running, '/GetKey', { path: 'a' });
    expect(json).toMatchObject({ code: 'NOT_READY', error: 'this agent has no application keys yet: Boot denied' });
  });

  it('come as soon as a KMS gives them; until then only the version is answered', async () => {
    const answers: Record<string, { status: number; body: string }> = {
      GetAppKey: { status: 400, body: '{"error":"Boot denied","code":"MEASUREMENT_NOT_FOUND"}' },
    };
    const kms = await startKms(answers);
    const running = await startAgent({ kmsUrls: [kms.url], withKeys: false, compose: PINNED }, {}, { verifier });
    const { json } = await onSocket(running, '/GetKey', { path: 'a' });
    expect(json).toMatchObject({ code: 'NOT_READY', error: expect.stringContaining('Boot denied') });
    const tappd = await call(running.directory.tappdSock, 'http://localhost/prpc/Tappd.DeriveKey?json', { path: 'a' });
    expect(tappd.json['code']).toBe('NOT_READY');
    expect((await onSocket(running, '/Version')).status).toBe(200);
    delete answers['GetAppKey'];
    await expect
      .poll(async () => (await onSocket(running, '/GetKey', { path: 'a' })).json['key'], { timeout: 15_000 })
      .toMatch(/^[0-9a-f]{64}$/);
  });

  it.each([
    ['', false],
    [', through a proxy if there is one', true],
  ])('need only the collateral service of the site, and certificates not even that%s', async (_, proxied) => {
    const kms = await startKms();
    const pccs = await startFakeServer();
    cleanups.push(() => pccs.close());
    const services = [kms.url, pccs.url].map((url) => new URL(url).host);
    const relay = await startTestRelay(services);
    const answers = new Map(vendorAnswers(bytes(SEED), { now: clock() }).map((answer) => [answer.target, answer]));
    pccs.respond = ({ url = '' }, response) => {
      const answer = answers.get(url);
      response.writeHead(answer?.status ?? 404, answer?.headers).end(answer?.body);
    };
    const roots = agentDirectory().path;
    writeDevelopmentRoots(roots, bytes(SEED));
    const trust = {
      insecure_allow_external_trust_anchors: true,
      root_ca: { tdx: join(roots, DEVELOPMENT_ROOT_FILES.tdx) },
    };
    const running = await startAgent(
      {
        kmsUrls: [kms.url],
        withKeys: false,
        compose: PINNED,
        sysConfig: { collateral_urls: { pccs: pccs.url } },
      },
      { default: { core: { ...trust, proxy: proxied ? `unix:${relay.path}` : null } } },
      { platform: { ...(await kmsPlatform()), collateral: null } },
    );
    expect(pccs.asked.length).toBeGreaterThan(0);
    expect(new Set(relay.log)).toEqual(new Set(proxied ? services.map((to) => `tunnel opened: ${to}`) : []));
    pccs.close();
    expect((await onSocket(running, '/GetTlsKey', { subject: 'a' })).json['certificate_chain']).toHaveLength(3);
  });

  it('GetTlsKey says why the KMS signs nothing', async () => {
    const kms = await startKms();
    const running = await startAgent({ kmsUrls: [kms.url], withKeys: false, compose: PINNED }, {}, { verifier });
    await kms.stop();
    expect((await onSocket(running, '/GetTlsKey', { subject: 'a' })).json['error']).toMatch(
      /^Failed to sign the CSR: .*ECONNREFUSED/,
    );
  });
});
