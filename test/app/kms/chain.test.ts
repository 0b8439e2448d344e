import { createHash } from 'node:crypto';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { stringify } from 'smol-toml';
import { expect, it, onTestFinished, vi } from 'vitest';
import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.ts';
import { runChainCommand } from '../../../src/cli/chain/command.ts';
import { APP_DEPLOYED } from '../../../src/cli/chain/contract-history.ts';
import { chainCommand } from '../../../src/cli/chain/definition.ts';
import type { ChainAction, ChainOptions } from '../../../src/cli/chain/options.ts';
import { checkKms } from '../../../src/cli/kms/check/command.ts';
import { tryPolicy } from '../../../src/cli/kms/check/policy.ts';
import { callFinish, callOnboard } from '../../../src/cli/kms/onboard-client.ts';
import { sentJson } from '../../../src/cli/shared/admin/prpc-messages.ts';
import { computeKmsMeasurement } from '../../../src/cli/fleet/machines/simulated-measurement.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { developmentPpid } from '../../../src/simulator/tdx/tdx-pki.ts';
import { runScript } from '../../support/chain/cast.ts';
import { startTestChain } from '../../support/chain/test-chain.ts';
import {
  attestedClient,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  machineOf,
  SEED,
  type TestApp,
  testApp,
} from '../../support/development-kms.ts';
import { MACHINE_KINDS } from '../../../src/cli/dev/platforms.ts';
import { DEVELOPMENT_KMS_IMAGE } from '../../../src/app/kms/simulated-evidence.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { Replica } from '../../support/kms/replica.ts';
import { withRemedies } from '../../../src/cli/remedies.ts';

const DEVICE = createHash('sha256').update(developmentPpid(SEED)).digest('hex');
const SOON = { timeout: 20_000 };

it.each(['old', 'epochs'] as const)(
  'goes from an empty contract (%s) to a key by its own advice, and revokes it',
  { timeout: 120_000 },
  async (generation) => {
    const node = await startTestChain(generation);
    onTestFinished(node.stop);
    const workspace = createWorkspace();
    onTestFinished(() => rmSync(workspace.directory, { recursive: true }));
    const [config, roots] = [join(workspace.directory, 'kms.toml'), join(workspace.directory, 'roots.json')];
    const core = { auth_api: { type: 'chain', chain: node.settings } };
    writeFileSync(config, stringify({ core: { ...workspace.core, ...core } }));
    const advice: string[] = [];
    const log = {
      ...SILENT,
      warn: (fields: object) => void advice.push(...((fields as { toRegister?: string[] }).toRegister ?? [])),
    };
    const { app: kms, port } = await Replica.start({ workspace, core, overrides: { clock, log } });

    const advised = async (): Promise<string> => {
      await vi.waitFor(() => expect(advice).toHaveLength(1), SOON);
      return withRemedies(String(advice.pop()))
        .replace(/.*`dstack chain (.*?)`.*/, '$1')
        .replace('<id of your device>', DEVICE);
    };
    /** Sends what the command prints, and waits the one second within which it must apply. */
    const send = async (line: string): Promise<string> => {
      const [action, ...args] = line.split(' ');
      const command = chainCommand().commands.find((one) => one.name() === action);
      expect(command?.parseOptions(args)).toEqual({ operands: [], unknown: [] });
      const { text } = await runChainCommand(action as ChainAction, { ...command?.opts<ChainOptions>(), config }, {});
      return delay(1000, await runScript(node, text));
    };
    const call = async (app: TestApp, method = 'GetAppKey', request = {}) => {
      const client = await vi.waitFor(() => attestedClient(portOf(kms), machineOf(app)), SOON);
      return (await client.call(method, request).finally(() => client.close())).json();
    };

    const onboard = new URL(`http://127.0.0.1:${port}`);
    const bootstrap = () => callOnboard(onboard, Onboard.method.bootstrap, { domain: 'localhost' }).then(sentJson);
    await expect(bootstrap()).rejects.toThrow('OS image is not allowed');
    expect((await checkKms(config, {})).text.at(-1)).toMatch(/^Failed: self-authorization\./);
    const { mrAggregated, osImageHash } = await computeKmsMeasurement(workspace);
    await send((await advised()).replace(/<measurement.*?>/, mrAggregated).replace(/<hash.*?>/, osImageHash));
    expect(await checkKms(config, {})).toMatchObject({ status: 0 });
    const mistyped = await checkKms(config, {}, { auditLog: [join(workspace.directory, 'mistyped')] });
    expect(mistyped.text.at(-1)).toMatch(/^Failed: served applications\./);
    const [made, images] = [await bootstrap(), join(workspace.directory, 'known.json')];
    writeFileSync(images, JSON.stringify({ [osImageHash]: MACHINE_KINDS.tdx.image(DEVELOPMENT_KMS_IMAGE).launches }));
    const register = (file: object): Promise<string> => {
      writeFileSync(roots, JSON.stringify(file));
      return send(
        `register --roots ${roots} --known-measurements ${images} --evidence-url https://kms.example/roots.json`,
      );
    };
    await expect(register({ ...made, k256_pubkey: `02${'11'.repeat(32)}` })).rejects.toThrow('was not made for');
    await register(made);
    await callFinish(onboard);

    const app = testApp('on a chain');
    expect(await call(app)).toMatchObject({
      code: 'MEASUREMENT_NOT_FOUND',
      error: expect.stringContaining('App not registered'),
    });
    const created = new RegExp(`"${APP_DEPLOYED}","0x0{24}(\\w{40})"`);
    const line = (await advised())
      .replace('<id of your application>', app.appId.toString('hex'))
      .replace('<compose hash that you computed>', app.composeHash.toString('hex'))
      .replace('<hash of your image>', IMAGE.toString('hex'));
    const appId = String(created.exec(await send(line))?.[1]);
    const deployed = { ...app, appId: Buffer.from(appId, 'hex') };
    expect(await call(deployed)).toHaveProperty('disk_crypt_key', expect.stringMatching(/^\w{64}$/));
    if (generation === 'epochs') {
      // The first version stays in app epoch 0. The second is listed there too, to read its old data.
      const second = { ...deployed, composeHash: Buffer.alloc(32, 2) };
      const listSecond = `register --app-id ${appId} --compose-hash ${second.composeHash.toString('hex')} --device ${DEVICE}`;
      await send(`${listSecond} --app-epoch 1 --activate --fresh-disk`);
      await send(`${listSecond} --app-epoch 0`);
      expect(await call(deployed, 'GetAppKey', { app_epoch: 0 })).toMatchObject({ app_epoch: 0 });
      expect(await call(second, 'GetAppKey', { app_epoch: 0 })).toHaveProperty('error', expect.stringContaining('pin'));
      expect(await call(second)).toMatchObject({ app_epoch: 1 });
      expect(await call(second, 'GetKey', { name: 'a', app_epoch: 0 })).toHaveProperty('key');
    }
    await send(`revoke --app-id ${appId} --compose-hash ${app.composeHash.toString('hex')}`);
    expect(await call(deployed)).toMatchObject({
      code: 'MEASUREMENT_NOT_FOUND',
      error: expect.stringContaining('Compose hash'),
    });

    expect(await checkKms(config, {})).toMatchObject({ status: 0 });
    writeFileSync(roots, JSON.stringify(await call(app, 'GetMeta')));
    expect(await runChainCommand('check', { config, roots }, {})).toMatchObject({ status: 0 });
    const client = await attestedClient(portOf(kms), machineOf(deployed));
    onTestFinished(() => client.close());
    await node.stop();
    await delay(1000);
    expect((await client.call('GetAppKey', {})).json()).toEqual({
      code: 'INTERNAL_ERROR',
      error: expect.stringContaining('could not ask the chain'),
    });
  },
);

it('names a wrong chain id at start and in `kms check`', async () => {
  const node = await startTestChain();
  onTestFinished(node.stop);
  const core = { auth_api: { type: 'chain', chain: { ...node.settings, chain_id: 8453 } } };
  const error = vi.fn<typeof SILENT.error>();
  const { workspace } = await Replica.start({ core, overrides: { clock, log: { ...SILENT, error } } });
  const config = configOf(workspace, core);
  const says = expect.stringContaining('serves chain 31337, but chain_id is 8453');
  expect(await tryPolicy(config)).toMatchObject({ status: 'failed', says });
  await vi.waitFor(() => expect(error).toHaveBeenCalledWith({}, says), SOON);
});
