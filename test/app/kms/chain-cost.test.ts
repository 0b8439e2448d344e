import { randomBytes } from 'node:crypto';
import { readFileSync, rmSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, it, onTestFinished, vi } from 'vitest';
import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.ts';
import { callFinish, callOnboard } from '../../../src/cli/kms/onboard-client.ts';
import { sentJson } from '../../../src/cli/shared/admin/prpc-messages.ts';
import { computeKmsMeasurement } from '../../../src/cli/fleet/machines/simulated-measurement.ts';
import type { Hex } from '../../../src/kms/policy/chain/abi.ts';
import { type Behaviour, forwardTo, startProxy } from '../../support/chain/rpc-proxy.ts';
import { startTestChain } from '../../support/chain/test-chain.ts';
import { attestedClient, createWorkspace, IMAGE, machineOf, testApp } from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { Replica } from '../../support/kms/replica.ts';

const SECONDS = 120;
const STEP = 3;
const JSON_TYPE = { 'Content-Type': 'application/json' };

it.each([true, false])(
  'whatever anybody asks, an endpoint gets at most 0.5 requests a second (self-authorization: %s)',
  { timeout: 180_000 },
  async (enforces) => {
    const node = await startTestChain();
    onTestFinished(node.stop);
    const { chain, kms: contract } = node;
    const honest = forwardTo(chain.url);
    const proxies = await Promise.all([honest, honest, honest].map(startProxy));
    onTestFinished(() => proxies.forEach((proxy) => proxy.stop()));
    const workspace = createWorkspace();
    onTestFinished(() => rmSync(workspace.directory, { recursive: true }));
    const real = performance.now.bind(performance);
    let skipped = 0;
    performance.now = () => real() + skipped;
    onTestFinished(() => void Reflect.deleteProperty(performance, 'now'));
    /** Lets time pass, with a new block for each of the two that decide. */
    const pass = async (seconds: number): Promise<void> => {
      await chain.rpc('anvil_mine', 2);
      skipped += seconds * 1000;
    };

    const readOnlyPort = await sparePort();
    const core = {
      insecure_skip_self_authorization: !enforces,
      read_only: { enabled: true, address: '127.0.0.1', port: readOnlyPort },
      auth_api: {
        type: 'chain',
        chain: { ...node.settings, rpc_urls: proxies.map(({ url }) => url), confirmations: 1 },
      },
    };
    const { app: kms, port } = await Replica.start({ workspace, core });
    const shown = await fetch(`http://127.0.0.1:${port}/prpc/Onboard.GetAttestationInfo?json`);
    const { device_id: device } = (await shown.json()) as { device_id: string };
    const { mrAggregated, osImageHash } = await computeKmsMeasurement(workspace);
    const hexOf = (value: unknown): Hex => `0x${String(value)}`;
    for (const [list, value] of Object.entries({
      OsImageHash: osImageHash,
      KmsAggregatedMr: mrAggregated,
      KmsDevice: device,
    }))
      await chain.send(contract, `add${list}AtEpochs(uint256,uint256,bytes32)`, 0n, 0n, hexOf(value));
    await pass(30);
    const onboard = new URL(`http://127.0.0.1:${port}`);
    const roots = sentJson(await callOnboard(onboard, Onboard.method.bootstrap, { domain: 'localhost' }));
    const keys = [hexOf(roots['ca_pubkey']), hexOf(roots['k256_pubkey'])];
    await chain.send(contract, 'registerRootEpoch(bytes,bytes,string)', ...keys, 'https://kms.example/');
    const image = [0n, 0n, hexOf(IMAGE.toString('hex'))];
    await chain.send(contract, 'addOsImageHashAtEpochs(uint256,uint256,bytes32)', ...image);
    const app = testApp('counted');
    await chain.placeApp(contract, hexOf(app.appId.toString('hex')), hexOf(app.composeHash.toString('hex')));
    await pass(30);
    await callFinish(onboard);
    const listed = await vi.waitFor(() => attestedClient(portOf(kms), machineOf(app)), { timeout: 20_000 });
    const [anybody, readOnly] = [new TlsClient(portOf(kms)), new TlsClient(readOnlyPort)];
    onTestFinished(() => [listed, anybody, readOnly].forEach((client) => client.close()));

    /** @returns the statuses of `/ready` and GetMeta */
    const askEverything = async (): Promise<number[]> => {
      const someApp = () => ({ app_id: randomBytes(20).toString('hex') });
      await anybody.send('POST', '/grpc.health.v1.Health/Check', '{}', JSON_TYPE);
      await anybody.get('/metrics');
      for (const method of [
        'GetTempCaCert',
        'GetIdentityBundle',
        'SignCert',
        'IssueSvid',
        'IssueJwtSvid',
        'GetAppKey',
        'GetKmsKey',
      ])
        await anybody.call(method);
      await anybody.call('GetAppEnvEncryptPubKey', someApp());
      await readOnly.call('ReadOnly.GetSealedEnvPubKey', someApp());
      return [(await anybody.get('/ready')).status, (await readOnly.call('ReadOnly.GetMeta')).status];
    };
    const during = async (behaviour: Behaviour): Promise<number[]> => {
      for (const proxy of proxies) Object.assign(proxy, { behaviour, requests: 0 });
      const statuses: number[][] = [];
      const began = performance.now();
      for (let second = 0; second < SECONDS; second += STEP) {
        await pass(STEP);
        statuses.push(await askEverything());
      }
      // Real time passes too.
      const seconds = (performance.now() - began) / 1000;
      for (const { requests } of proxies) expect(requests).toBeLessThanOrEqual(seconds / 2);
      // The first minute is for noticing the change.
      return [...new Set(statuses.slice(60 / STEP).flat())];
    };

    // The KMS reviews the chain beside its start. No caller causes those requests, so they must end before the count.
    const received = (): number => proxies.reduce((sum, { requests }) => sum + requests, 0);
    for (let before = -1; before < received(); await delay(1_000)) before = received();

    expect(await during(honest)).toEqual([200]);
    expect(await during(async () => 402)).not.toContain(200);
    expect((await anybody.call('GetMeta')).json()).toMatchObject({
      error: expect.stringContaining('plan is used up'),
    });

    // Public calls have used their allowance, and still remember the failure. Releases have their own answers.
    for (const proxy of proxies) proxy.behaviour = honest;
    expect((await listed.call('GetAppKey')).json()).toMatchObject({ disk_crypt_key: expect.any(String) });
    await chain.send(contract, 'removeOsImageHashAtEpochs(uint256,uint256,bytes32)', ...image);
    skipped += 1000;
    expect((await listed.call('GetAppKey')).json()).toMatchObject({
      error: expect.stringContaining('OS image'),
    });

    const metrics = (await anybody.get('/metrics')).body.toString();
    const alerts = readFileSync(new URL('../../../deploy/monitoring/alerts.yaml', import.meta.url), 'utf8');
    for (const [name] of alerts.matchAll(/dstack_kms_chain_\w+/g)) expect(metrics).toContain(`\n${name}{endpoint=`);
  },
);
