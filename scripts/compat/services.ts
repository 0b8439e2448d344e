// Services on the stored files. Paths are relative to the working directory, which holds them.
import { readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { PolicyService } from '../../test/support/policy-service.ts';
import { type Checkout, curl, readJson, type Untyped } from './checkout.ts';

export const AGENT = '--unix-socket dev/agent/dstack.sock http://localhost';
export const ROOTS = ['tdx', 'gpu', 'rim', 'sev-snp-genoa', 'sev-snp-milan', 'sev-snp-turin', 'gcp-tpm']
  .map((name) => `--root evidence/${name}-root.pem`)
  .join(' ');

export const DEV = { folder: 'dev', options: '--gpus 1' };

/** Runs `work` with the content of `system.json` while `dstack dev` runs in `folder`. */
export function withDev<T>(
  checkout: Checkout,
  { folder, options }: typeof DEV,
  work: (system: Untyped) => Promise<T>,
): Promise<T> {
  const kmsPort = options.includes('--kms-port') ? '' : ' --kms-port 0';
  const command = `dev --dir ${folder}${kmsPort} --agent-port 0 ${options}`.trim();
  return checkout.serving(
    command,
    (output) => /^ready$/m.test(output),
    () => work(readJson(`${folder}/system.json`)),
  );
}

/**
 * Has a release renew the paths and the collateral of a development folder. Its client `app` then becomes one that has not
 * finished its boot, like upstream's boot flow, and so needs no proof.
 */
export async function renewForBoot(release: Checkout, system: typeof DEV): Promise<void> {
  const { folder } = system;
  const textOf = (name: string): string => readFileSync(`${folder}/${name}`, 'utf8');
  const app = await withDev(release, system, async ({ appId, composeHash }) => ({ appId, composeHash }));
  const vmConfig = readJson(`${folder}/agent/sys-config.json`).vm_config;
  const { machineOf, attestedPair } = await release.import('dist/src/cli/dev/clients.js');
  const machine = machineOf({ platform: 'tdx', seed: Buffer.from(textOf('seed'), 'hex'), vmConfig }, app);
  const pair = await attestedPair(machine, { cert: textOf('kms-keys/tmp-ca.crt'), key: textOf('kms-keys/tmp-ca.key') });
  writeFileSync(`${folder}/clients/app.pem`, pair.cert);
  writeFileSync(`${folder}/clients/app.key`, pair.key);
}

interface KmsChoice {
  /** The development folder whose configuration it starts from. */
  readonly system?: string;
  readonly keys: string;
  readonly core: object;
  readonly scheme?: string;
}

/** Runs `work` with the URL of a KMS on the key directory `keys`, configured as that of `system` but for `core`. */
export async function withKms<T>(
  checkout: Checkout,
  { system = DEV.folder, keys, core, scheme = 'https' }: KmsChoice,
  work: (url: string) => Promise<T>,
): Promise<T> {
  const listener = { address: '127.0.0.1', port: await checkout.call('freePort', 0) };
  const config = await checkout.call('loadConfigFile', `${system}/kms.toml`);
  const own = { cert_dir: resolve(keys), onboard: listener, audit: { segment_mib: 1 }, ...core };
  writeFileSync('running-kms.json', JSON.stringify({ rpc: listener, core: { ...config.core, ...own } }));
  const url = `${scheme}://127.0.0.1:${listener.port}`;
  const isReady = (): Promise<boolean> =>
    curl(`-kf ${url}/health`).then(
      () => true,
      () => false,
    );
  return checkout.serving('kms --config running-kms.json', isReady, () => work(url));
}

/** The same on the keys in `rotated`, with a policy service that has activated root epoch 1. */
export async function withRotatedKms<T>(checkout: Checkout, work: (url: string) => Promise<T>): Promise<T> {
  const service = Object.assign(new PolicyService(), {
    rootEpoch: 1,
    appEpoch: 2,
    rootEpochHash: readJson('about.json').rootEpochHash,
  });
  const core = { auth_api: { type: 'webhook', webhook: { url: await service.start() } } };
  return withKms(checkout, { keys: 'rotated', core }, work).finally(() => service.stop());
}

/** Asks a KMS for a key as one of the clients of a development folder. */
export async function getKey(url: string, client: string, request: object = {}, system = DEV.folder): Promise<Untyped> {
  const identity = `--cert ${system}/clients/${client}.pem --key ${system}/clients/${client}.key`;
  return JSON.parse(
    await curl(`-k ${identity} ${url}/prpc/GetKey?json -d ${JSON.stringify({ name: 'a', ...request })}`),
  );
}

/** Has the agent on this socket get an SVID and a token from its KMS. */
export async function fetchIdentity(checkout: Checkout, socket: string): Promise<void> {
  const { fetchSvids } = await checkout.import('dist/sdk/typescript/src/workload-api.js');
  const stream = fetchSvids(resolve(socket), AbortSignal.timeout(60_000));
  await stream.next().finally(() => stream.return());
  await curl(`-f --unix-socket ${socket} http://localhost/GetToken?audience=vault`);
}

/** What the image cache in `image-cache` measures, after a download from `downloadUrl` if there is one. */
export async function cachedImage(checkout: Checkout, downloadUrl: string | null): Promise<unknown> {
  const ImageCache = await checkout.load('ImageCache');
  const log = await checkout.load('SILENT');
  const cache = new ImageCache({
    directory: resolve('image-cache'),
    downloadUrl,
    timeoutMs: 120_000,
    log,
    now: Date.now,
  });
  return cache.tdxImage(readJson('about.json').imageHash, 2 ** 31);
}
