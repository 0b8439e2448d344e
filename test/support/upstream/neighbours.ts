// Upstream's KMS and verifier, beside those of a site.
import { generateKeyPairSync } from 'node:crypto';
import { cpSync, lstatSync } from 'node:fs';
import { stringify } from 'smol-toml';
import { startPolicyService } from '../../../src/policy-service/policy-service.ts';
import { cleanups } from '../cleanups.ts';
import { send } from '../http/exact-target.ts';
import { ANCHORS, type Guest } from './guest.ts';
import { freePort, newDirectory, type Process, program, start, writeFiles } from './programs.ts';
import type { Site } from './site.ts';
import { rootsIn } from './vendors.ts';

export const ADMIN_TOKEN = 'token-of-the-administrator';

const KMS_COMPOSE = {
  manifest_version: 2,
  name: 'kms',
  runner: 'docker-compose',
  docker_compose_file: 'services: {}',
  key_provider: 'none',
  no_instance_id: true,
};

/** The table `attestation` of upstream's programs. @param directory has the files of the vendors */
const attestation = ({ vendors }: Site, directory: string): object => ({
  insecure_allow_external_trust_anchors: true,
  urls: vendors,
  root_ca: rootsIn(directory),
  sev_snp_tcb_requirements_file: `${directory}/sev-snp-minimum.json`,
});

export interface UpstreamKms {
  readonly port: number;
  readonly adminPort: number;
  readonly url: string;
  readonly process: Process;
}

/** Boots a real guest, and allows its measurement as that of a KMS. */
export async function bootGuestForKms(site: Site): Promise<Guest> {
  const machine = await site.deploy('tdx', { compose_file: JSON.stringify(KMS_COMPOSE), app_id: '4b'.repeat(20) });
  const guest = await machine.boot();
  await site.policy('allow-kms', '--measurement', String((await guest.call('upstream', '/Info'))['mr_aggregated']));
  return guest;
}

/**
 * Runs in a real guest, on upstream's agent, and asks our policy service about the site's policy.
 * @param keys with `copied`, it has the key directory of the site's KMS. Otherwise it serves Onboard.
 */
export async function startUpstreamKms(site: Site, keys: 'copied' | 'none' = 'copied'): Promise<UpstreamKms> {
  const guest = await bootGuestForKms(site);
  const policy = await startPolicyService({ policy: site.kms.workspace.policyFile, host: '127.0.0.1', port: 0 });
  cleanups.push(() => policy.stop());

  if (keys === 'copied') {
    const filter = (path: string): boolean => !lstatSync(path).isSocket();
    cpSync(site.kms.path('keyring'), guest.path('/run/kms/keyring'), { recursive: true, filter });
    // It needs both files, and certifies the key at its start.
    const key = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({ format: 'pem', type: 'pkcs8' });
    writeFiles(guest.path('/run/kms/keys'), { 'rpc.key': key, 'rpc.crt': '' });
  }
  const [port, adminPort] = [await freePort(), await freePort()];
  const main = { address: '127.0.0.1', port };
  const settings = {
    listeners: {
      default: { tls: { key: '/run/kms/keys/rpc.key', certs: '/run/kms/keys/rpc.crt' } },
      guest: main,
      onboard: main,
      admin: { address: '127.0.0.1', port: adminPort, auth_token: ADMIN_TOKEN },
    },
    core: {
      cert_dir: '/run/kms/keys',
      keyring_dir: '/run/kms/keyring',
      sev_snp_key_release: true,
      attestation: attestation(site, ANCHORS),
      image: { cache_dir: '/run/kms/images', download_url: `${site.vendors.pccs}/{OS_IMAGE_HASH}.tar.gz` },
      auth_api: { webhook: { url: policy.url } },
      onboard: { auto_bootstrap_domain: keys === 'copied' ? 'localhost' : '' },
    },
  };
  writeFiles(guest.path('/run/kms'), { 'kms.toml': stringify(settings) });
  const kms = guest.start([program('dstack-kms'), '--config', '/run/kms/kms.toml'], await guest.agentVariables());
  await kms.until(() => send({ protocol: keys === 'copied' ? 'https:' : 'http:', port }, '/health', null));
  return { port, adminPort, url: `https://localhost:${port}`, process: kms };
}

export type Verify = (attestation: string) => Promise<Record<string, unknown>>;

/** Both read the same configuration file. @param command without its options */
export async function startVerifier(site: Site, command: readonly string[]): Promise<Verify> {
  const [directory, port] = [newDirectory('verifier'), await freePort()];
  const settings = {
    address: '127.0.0.1',
    port,
    image_cache_dir: `${directory}/cache`,
    image_download_url: `${site.vendors.pccs}/{OS_IMAGE_HASH}.tar.gz`,
    attestation: attestation(site, site.kms.path()),
  };
  writeFiles(directory, { 'verifier.toml': stringify(settings) });
  const verifier = start([...command, '--config', 'verifier.toml'], { cwd: directory });
  await verifier.until(() => send({ port }, '/health', null));
  return async (evidence) => {
    const body = JSON.stringify({ attestation: evidence });
    return JSON.parse((await send({ port }, '/verify', body, { 'content-type': 'application/json' })).text);
  };
}
