// Stands in for `dstack-util setup` and the script around it, in the order of notes/guest-agent.md section 13. The OS
// image decides whether it knows epochs (notes/epochs.md sections 13 and 14). Files stand in for LUKS and the host's API.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { copyFileSync, existsSync, mkdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { deviceEvidence } from '../../../../src/attester/device-evidence.ts';
import { type AppCompose, type BootEvent, eventsBeforeDisk, eventsBeforeKeys } from './formats.ts';
import { type Epochs, epochsOf, fromKms, keysAt, type ProvidedKeys } from './kms.ts';
import { readLaunch, TO_HOST } from './launch.ts';
import { register } from './registration.ts';
import { allowedValues, environmentFile, openEncryptedEnv, openSealedEnv, type SealedEnv, sealEnv } from './secrets.ts';
import { fromLocalProvider, fromTpm } from './seed-providers.ts';
import { SHARED, shared, sharedJson, sysConfig } from './shared-files.ts';

const FROM_HOST = '/mnt/host-shared';
const DISK = '/mnt/disk';
const KIB = 1024;

const { release, agent, mrConfigId } = readLaunch();
const knowsEpochs = release !== '0.5';
const sha256 = (data: Uint8Array | string): Buffer => createHash('sha256').update(data).digest();
const bytes = (hex: unknown): Buffer => Buffer.from(String(hex ?? ''), 'hex');

/** No other file of the host ever reaches a guest. */
function copyHostFiles(): void {
  const limits = {
    'app-compose.json': release === '0.5' ? 256 * KIB : 50 * KIB * KIB,
    '.sys-config.json': 32 * KIB,
    '.instance_info': 10 * KIB,
    '.encrypted-env': 256 * KIB,
    '.user-config': (release === '0.5' ? 1 : 50) * KIB * KIB,
    ...(knowsEpochs && { '.sealed-env': 384 * KIB }),
  };
  mkdirSync(SHARED, { recursive: true });
  for (const [name, limit] of Object.entries(limits)) {
    if (!existsSync(`${FROM_HOST}/${name}`)) continue;
    if (statSync(`${FROM_HOST}/${name}`).size > limit) throw new Error(`Source file ${name} is too large`);
    copyFileSync(`${FROM_HOST}/${name}`, `${SHARED}/${name}`);
  }
}

/** The host has put the pin into MRCONFIGID, which is compared first. */
function verifyPin({ provider }: ProvidedKeys, pin = ''): void {
  if (release === '0.5' && mrConfigId.startsWith('03')) throw new Error('Invalid mr_config_id version');
  if (pin === '' || bytes(pin).equals(bytes(provider.id))) return;
  if (mrConfigId.startsWith('03')) throw new Error('Invalid mr_config key_provider_id');
  throw new Error(mrConfigId.startsWith('02') ? 'Invalid mr_config_id' : 'Unexpected key provider id');
}

/**
 * Like LUKS, the disk opens only with the key of its slot. A flow with epochs records them in a token. It replaces the
 * slot of earlier epochs only if the Compose file allows that.
 */
async function openDisk(keys: ProvidedKeys): Promise<void> {
  const header = `${DISK}/header`;
  const slotOf = (file: ProvidedKeys['file']): string => sha256(bytes(file['disk_crypt_key'])).toString('hex');
  if (existsSync(header)) {
    const { slot, token } = JSON.parse(readFileSync(header, 'utf8')) as { slot: string; token?: Epochs };
    if (token !== undefined && !knowsEpochs) throw new Error('the header of the data disk has an unknown token');
    const recorded = epochsOf(token ?? {});
    const mayMigrate = compose.requirements?.unsafe_allow_disk_migration === true;
    if (keys.epochs !== undefined && !isDeepStrictEqual(recorded, keys.epochs) && !mayMigrate)
      throw new Error(`failed to migrate the data disk key: the disk is at the epochs ${JSON.stringify(recorded)}`);
    if (slot !== slotOf(await keysAt(recorded, keys, evidence))) throw new Error('Failed to open encrypted data disk');
  }
  writeFileSync(header, JSON.stringify({ slot: slotOf(keys.file), token: keys.epochs }));
  for (const place of ['', '/var/lib/docker', '/var/lib/containerd']) {
    const [source, target] = [`${DISK}/data${place}`, place || '/dstack/persistent'];
    for (const folder of [source, target]) mkdirSync(folder, { recursive: true });
    execFileSync('mount', ['--bind', source, target]);
  }
}

/** Only .sealed-env names its epochs. If they are earlier ones, the host gets it back under those of this boot. */
async function unseal(keys: ProvidedKeys, allowed: readonly string[]): Promise<Record<string, string>> {
  const { file, epochs } = keys;
  if (shared('.sealed-env') !== null) {
    const sealed = sharedJson<SealedEnv>('.sealed-env');
    const opening = await keysAt(epochsOf(sealed), keys, evidence);
    const plaintext = openSealedEnv(bytes(opening['sealed_env_key']), sealed);
    if (opening !== file && epochs !== undefined)
      writeFileSync(
        `${TO_HOST}/.sealed-env`,
        JSON.stringify(sealEnv(bytes(file['sealed_env_key']), epochs, plaintext)),
      );
    return allowedValues(plaintext, allowed);
  }
  const encrypted = shared('.encrypted-env');
  if (encrypted === null || encrypted.length === 0 || file['env_crypt_key'] === '') return {};
  return allowedValues(openEncryptedEnv(bytes(file['env_crypt_key']), encrypted), allowed);
}

async function keysFrom(provider = ''): Promise<ProvidedKeys> {
  const { app_epoch: pin } = JSON.parse(mrConfig || '{}') as { app_epoch?: number };
  if (provider === 'kms') return fromKms(evidence, knowsEpochs, pin);
  const from = { local: fromLocalProvider, tpm: fromTpm }[provider];
  if (from === undefined) throw new Error('this stand-in has no such key provider');
  return from((await evidence.attest(new Uint8Array(64))).platform);
}

copyHostFiles();
mkdirSync(TO_HOST);
const compose = sharedJson<AppCompose>('app-compose.json');
const { vm_config: vmConfig, mr_config: mrConfig = '' } = sysConfig();
const instance = sharedJson<Record<string, string>>('.instance_info');
const composeHash = sha256(shared('app-compose.json') ?? '');
const givenId = instance['app_id'] ? bytes(instance['app_id']) : composeHash.subarray(0, 20);
// dstack 0.5 measures the host's id only for a machine that has its keys from a KMS.
const appId = release === '0.5' && compose.key_provider !== 'kms' ? composeHash.subarray(0, 20) : givenId;
const instanceId = sha256(Buffer.concat([bytes(instance['instance_id_seed']), givenId])).subarray(0, 20);

mkdirSync('/run/log/dstack', { recursive: true });
writeFileSync('/run/log/dstack/runtime_event_version', '1');
const evidence = await deviceEvidence({ vmConfig, mrConfig, appId: null, environment: {} });
async function measure(events: readonly BootEvent[]): Promise<void> {
  for (const [name, payload = ''] of events) await evidence.emitEvent?.(name, Buffer.from(payload));
}

if (compose.requirements !== undefined && knowsEpochs && Number(compose.manifest_version) < 3)
  throw new Error('requirements requires manifest_version >= 3');
await measure(eventsBeforeKeys(release, { composeFile: String(shared('app-compose.json')), appId, instanceId }));
const keys = await keysFrom(compose.key_provider);
verifyPin(keys, compose.key_provider_id);
await measure(eventsBeforeDisk(release, keys, compose.storage_fs));
writeFileSync(`${SHARED}/.appkeys.json`, JSON.stringify(keys.file));
await openDisk(keys);
await measure([['system-ready']]);

const values = await unseal(keys, compose.allowed_envs ?? []);
writeFileSync(`${SHARED}/.decrypted-env`, environmentFile(values));
writeFileSync(`${SHARED}/.decrypted-env.json`, JSON.stringify(values));
symlinkSync('.host-shared/app-compose.json', '/dstack/app-compose.json');
symlinkSync('.host-shared/.user-config', '/dstack/user_config');
mkdirSync('/run/dstack');
const simulator = agent === 'upstream' ? { upstream_release: knowsEpochs ? '0.6.4' : '0.5' } : {};
const core = { data_disks: ['/', '/dstack/persistent'], simulator };
writeFileSync('/dstack/agent.json', JSON.stringify({ default: { core } }));
writeFileSync('/dstack/docker-compose.yaml', `${compose.docker_compose_file}\n`);

try {
  if (compose.gateway_enabled === true) await register(evidence);
} catch (error) {
  if (release === '0.5') throw error;
  writeFileSync(`${TO_HOST}/boot.error`, `the app has no ingress route: ${error}`);
}
