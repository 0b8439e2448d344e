import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { onTestFinished } from 'vitest';
import type { ContractGeneration } from '../../../src/cli/dev/chain/development-chain.ts';
import type { DevelopmentPlatform } from '../../../src/cli/dev/platforms.ts';
import type { VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import { formatAppKeys, parseAppKeys } from '../../../src/client/app-keys.ts';
import type { Hex } from '../../../src/kms/policy/chain/abi.ts';
import { addRoot, filled } from '../chain/machines.ts';
import { startTestChain } from '../chain/test-chain.ts';
import { agentDirectory } from '../running-agent.ts';
import { startMachine, verify } from './machines.ts';
import { ACCEPTED } from '../../../src/cli/dev/expectations.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.ts';

export type Options = Partial<VerifyCommandOptions>;

interface Setting {
  readonly platform?: DevelopmentPlatform;
  readonly generation?: ContractGeneration;
  /** The id of the machine's key provider is that of this root. */
  readonly rootEpoch?: number;
  readonly provider?: 'kms' | 'local';
}

export const rootOf = (epoch: number): string => filled(epoch, 91).slice(2);

export function startWithKeysOf(platform: DevelopmentPlatform, kind: 'kms' | 'local', id: string) {
  const { keysFile } = agentDirectory();
  const keys = parseAppKeys(readFileSync(keysFile, 'utf8'));
  const key = 'key' in keys.keyProvider ? keys.keyProvider.key : '';
  const bytes = Buffer.from(id, 'hex');
  const keyProvider =
    kind === 'kms' ? { kind, url: 'https://127.0.0.1:1/prpc', pubkey: bytes } : { kind, key, mr: bytes };
  writeFileSync(keysFile, formatAppKeys({ ...keys, keyProvider }));
  const settings = { keys_file: keysFile, provisioning: { source: 'file' } };
  return startMachine(platform, { tls: 'off' }, 0, { key_provider: kind, key_provider_id: id }, settings);
}

const placeOf = (platform: DevelopmentPlatform): Options =>
  platform === 'gcp-tdx' ? { gcpProject: [DEVELOPMENT_GCP_PROJECT] } : { platform: [platform] };

/** A running application, and contracts on anvil that allow it. */
export async function startRegistered(setting: Setting = {}) {
  const { platform = 'tdx', generation = 'epochs', rootEpoch = 0, provider = 'kms' } = setting;
  const node = await startTestChain(generation);
  onTestFinished(node.stop);
  const { chain, kms } = node;
  const machine = await startWithKeysOf(platform, provider, rootOf(rootEpoch));
  const composeHash = createHash('sha256').update(readFileSync(machine.composeFile)).digest('hex');
  const appId: Hex = `0x${composeHash.slice(0, 40)}`;
  const image: Hex = `0x${machine.osImage}`;
  const version: Hex = platform === 'nitro' ? image : `0x${composeHash}`;
  await chain.placeApp(kms, appId, version);
  if (generation === 'epochs') {
    await addRoot(node, 0);
    await chain.send(kms, 'addOsImageHashAtEpochs(uint256,uint256,bytes32)', 0n, 0n, image);
  } else {
    await chain.send(kms, 'setKmsInfo((bytes,bytes,bytes,bytes))', [filled(0, 33), filled(0, 91), '0x', '0x']);
    await chain.send(kms, 'addOsImageHash(bytes32)', image);
  }
  const place = { contract: kms, chainId: 31_337, blockTag: 'latest', rpcUrl: [chain.url], appId };
  const demands = { ...placeOf(platform), accept: ['simulated', ...(ACCEPTED[platform] ?? [])] };
  const run = (options: Options = {}) =>
    verify(machine, options.file ?? machine.url, { ...place, ...demands, ...options });
  return {
    ...node,
    node,
    machine,
    appId,
    image,
    version,
    run,
    /** The exit status and the first line. */
    async outcome(options: Options = {}): Promise<string> {
      const { status, lines } = await run(options);
      return `${status} ${lines[0] ?? ''}`;
    },
    async json(options: Options = {}) {
      const { lines } = await run({ ...options, json: true });
      return JSON.parse(lines[0] ?? '') as { code: string; reason: string; contract?: object; claims: object };
    },
  };
}
