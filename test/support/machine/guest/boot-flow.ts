// Stands in for `dstack-util setup` and the script around it, in the order of spec/guest-agent.md section 13. It has no
// LUKS, no WireGuard and no host API, and knows the first epoch only.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { copyFileSync, existsSync, mkdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { deviceEvidence } from '../../../../src/attester/device-evidence.js';
import { fromKms, fromLocalProvider, type ProvidedKeys } from './key-providers.js';
import { readLaunch } from './launch.js';
import { allowedValues, environmentFile, openEncryptedEnv, openSealedEnv } from './secrets.js';

const FROM_HOST = '/mnt/host-shared';
const SHARED = '/dstack/.host-shared';
const DISK = '/mnt/disk';
const KIB = 1024;

interface AppCompose {
  readonly docker_compose_file: string;
  readonly key_provider?: string;
  readonly key_provider_id?: string;
  readonly no_instance_id?: boolean;
  readonly allowed_envs?: readonly string[];
  readonly storage_fs?: string;
}

const { release } = readLaunch();
const sha256 = (data: Uint8Array | string): Buffer => createHash('sha256').update(data).digest();
const bytes = (hex: unknown): Buffer => Buffer.from(String(hex ?? ''), 'hex');
const shared = (name: string): Buffer | null =>
  existsSync(`${SHARED}/${name}`) ? readFileSync(`${SHARED}/${name}`) : null;
const sharedJson = <T>(name: string): T => JSON.parse(String(shared(name) ?? '{}')) as T;

/** No other file of the host ever reaches a guest. */
function copyHostFiles(): void {
  const limits = {
    'app-compose.json': 50 * KIB * KIB,
    '.sys-config.json': 32 * KIB,
    '.instance_info': 10 * KIB,
    '.encrypted-env': 256 * KIB,
    '.user-config': 50 * KIB * KIB,
    ...(release === '0.6.4' && { '.sealed-env': 384 * KIB }),
  };
  mkdirSync(SHARED, { recursive: true });
  for (const [name, limit] of Object.entries(limits)) {
    if (!existsSync(`${FROM_HOST}/${name}`)) continue;
    if (statSync(`${FROM_HOST}/${name}`).size > limit) throw new Error(`Source file ${name} is too large`);
    copyFileSync(`${FROM_HOST}/${name}`, `${SHARED}/${name}`);
  }
}

/** Like LUKS, the disk opens only with the key of its first boot. */
function openDisk(key: Buffer): void {
  const header = `${DISK}/header`;
  if (!existsSync(header)) writeFileSync(header, sha256(key));
  if (!readFileSync(header).equals(sha256(key))) throw new Error('Failed to open encrypted data disk');
  for (const place of ['', '/var/lib/docker', '/var/lib/containerd']) {
    const [source, target] = [`${DISK}/data${place}`, place || '/dstack/persistent'];
    for (const folder of [source, target]) mkdirSync(folder, { recursive: true });
    execFileSync('mount', ['--bind', source, target]);
  }
}

function unseal({ file: keys }: ProvidedKeys, allowed: readonly string[]): Record<string, string> {
  const [sealed, encrypted] = [shared('.sealed-env'), shared('.encrypted-env')];
  if (sealed !== null) return allowedValues(openSealedEnv(bytes(keys['sealed_env_key']), sealed), allowed);
  if (encrypted === null || encrypted.length === 0 || keys['env_crypt_key'] === '') return {};
  return allowedValues(openEncryptedEnv(bytes(keys['env_crypt_key']), encrypted), allowed);
}

copyHostFiles();
const compose = sharedJson<AppCompose>('app-compose.json');
const { kms_urls, vm_config: vmConfig } = sharedJson<{ kms_urls: string[]; vm_config: string }>('.sys-config.json');
const instance = sharedJson<Record<string, string>>('.instance_info');
const composeHash = sha256(shared('app-compose.json') ?? '');
const appId = instance['app_id'] ? bytes(instance['app_id']) : composeHash.subarray(0, 20);
const instanceId = sha256(Buffer.concat([bytes(instance['instance_id_seed']), appId])).subarray(0, 20);

mkdirSync('/run/log/dstack', { recursive: true });
writeFileSync('/run/log/dstack/runtime_event_version', '1');
const evidence = await deviceEvidence({ vmConfig, mrConfig: '', appId: null, environment: {} });
const measure = async (name: string, payload: Uint8Array | string = ''): Promise<void> =>
  evidence.emitEvent?.(name, Buffer.from(payload));

await measure('system-preparing');
await measure('app-id', appId);
await measure('compose-hash', composeHash);
if (release !== '0.5') await measure('gpu-policy-hash', sha256('{}'));
await measure('instance-id', compose.no_instance_id === true ? '' : instanceId);
await measure('boot-mr-done');

if (!['kms', 'local'].includes(compose.key_provider ?? '')) throw new Error('this stand-in has no such key provider');
const keys =
  compose.key_provider === 'kms'
    ? await fromKms(kms_urls, { evidence, vmConfig, knowsEpochs: release === '0.6.4' })
    : fromLocalProvider();
if (keys.osImageHash !== undefined) await measure('os-image-hash', bytes(keys.osImageHash));
if (compose.key_provider_id && !bytes(compose.key_provider_id).equals(bytes(keys.provider.id)))
  throw new Error('Unexpected key provider id');
await measure('key-provider', JSON.stringify(keys.provider));
writeFileSync(`${SHARED}/.appkeys.json`, JSON.stringify(keys.file));
await measure('storage-fs', compose.storage_fs ?? 'zfs');
if (release !== '0.5') await measure('storage-encrypted', '1');
openDisk(bytes(keys.file['disk_crypt_key']));
await measure('system-ready');

const values = unseal(keys, compose.allowed_envs ?? []);
writeFileSync(`${SHARED}/.decrypted-env`, environmentFile(values));
writeFileSync(`${SHARED}/.decrypted-env.json`, JSON.stringify(values));
symlinkSync('.host-shared/app-compose.json', '/dstack/app-compose.json');
symlinkSync('.host-shared/.user-config', '/dstack/user_config');
mkdirSync('/run/dstack');
writeFileSync('/dstack/agent.json', JSON.stringify({ default: { core: { data_disks: ['/', '/dstack/persistent'] } } }));
writeFileSync('/dstack/docker-compose.yaml', `${compose.docker_compose_file}\n`);
