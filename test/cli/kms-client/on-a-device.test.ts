import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { formatRuntimeLogLine } from '../../../src/attestation/event-log/runtime-log.ts';
import { detectPlatform, PLATFORM_PATHS } from '../../../src/attester/detect-platform.ts';
import { RUNTIME_EVENT_PATHS } from '../../../src/attester/runtime-events.ts';
import { getAppKeys } from '../../../src/cli/kms-client/app-keys.ts';
import { getKeyFromKms } from '../../../src/cli/kms-client/key.ts';
import { launchConfig } from '../../../src/client/dstack-kms.ts';
import { bootEvents } from '../../../src/simulator/boot-events.ts';
import { developmentOsImage } from '../../../src/simulator/os-image.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../../src/simulator/roots.ts';
import { developmentBoot } from '../../../src/simulator/tdx/tdx-boot-log.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { createDevelopmentQuoter } from '../../../src/simulator/tdx/tdx-quote.ts';
import { DevelopmentTrustDomain } from '../../../src/simulator/tdx/trust-domain.ts';
import { firmwareLog, record } from '../../support/attestation/firmware-logs.ts';
import { clock, createWorkspace, IMAGE, machineOf, SEED, testApp } from '../../support/development-kms.ts';
import { temporaryFolder } from '../../support/images/small-image.ts';
import { getKey, verifyingKms } from '../../support/images/verifying-kms.ts';
import { makeEntry } from '../../support/native/tsm-entry.ts';

// The commands get no evidence handed in. They find a TDX device and the host's files, as on a machine.

const APP = testApp('without a guest agent');
const { osImageHash: imageHash, tdx } = developmentOsImage(IMAGE);
const vmConfig = JSON.stringify(tdx);
const sharing = (config: object): string =>
  temporaryFolder({ '.sys-config.json': Buffer.from(JSON.stringify(config)) });

/** A booted TDX guest made of plain files. @returns its configfs-tsm entry */
async function bootGuest(): Promise<string> {
  const domain = new DevelopmentTrustDomain(createDevelopmentQuoter(SEED, createDevelopmentTdxPki(SEED)), {
    imageHash,
    vmConfig,
  });
  const events = bootEvents({ ...APP, instanceId: new Uint8Array(), keyProvider: null, storageFs: '' }, 1);
  for (const event of events) domain.extend(event);
  const records = developmentBoot(imageHash, vmConfig).events.map(({ imr, eventType, digest, eventPayload }) =>
    record(imr + 1, eventType, [[0x000c, digest]], eventPayload),
  );
  const folder = temporaryFolder({
    ccel: firmwareLog(...records, Buffer.alloc(64, 0xff)),
    log: Buffer.from(events.map((event) => `${formatRuntimeLogLine(event).trim()}\n`).join('')),
  });
  const at = (name: string): string => join(folder, name);
  await makeEntry(folder, { generation: '0\n' });
  let [served, generation] = [Buffer.alloc(0), 0];
  const kernel = setInterval(() => {
    const reportData = readFileSync(at('inblob'));
    if (reportData.length !== 64 || reportData.equals(served)) return;
    served = reportData;
    writeFileSync(at('outblob'), domain.quoted(reportData).quote);
    writeFileSync(at('next'), `${++generation}\n`);
    renameSync(at('next'), at('generation'));
  }, 5);
  // No variable moves the run-time event log.
  const usual = { ...RUNTIME_EVENT_PATHS };
  Object.assign(RUNTIME_EVENT_PATHS, { log: at('log'), version: at('version'), lock: at('lock') });
  onTestFinished(() => {
    clearInterval(kernel);
    Object.assign(RUNTIME_EVENT_PATHS, usual);
  });
  vi.stubEnv('DCAP_TDX_QUOTE_CONFIGFS_PATH', folder);
  vi.stubEnv('DSTACK_CCEL_FILE', at('ccel'));
  return folder;
}

it('get-keys and get-key get keys from a KMS that verifies images', async ({ skip }) => {
  const variant = await detectPlatform({ ...PLATFORM_PATHS, tsmOverride: await bootGuest() }, 'probe');
  if (variant !== 'dstack-tdx') skip(`this is a machine of another kind: ${variant}`);
  const { directory, keys } = createWorkspace();
  const port = await verifyingKms({}, { cert_dir: keys });
  const options = {
    kmsUrl: [`https://localhost:${port}`],
    rootCa: join(keys, 'root-ca.crt'),
    collateral: join(directory, 'collateral.json'),
    insecureTdxRoot: join(directory, DEVELOPMENT_ROOT_FILES.tdx),
    insecureAllowUnpinnedKms: false,
    insecureAllowUnattestedKms: false,
  };
  const lines: string[] = [];
  const print = (line: string): void => void lines.push(line);
  const io = {
    readFile: (path: string) => readFile(path),
    now: clock,
    out: print,
    err: print,
    write: () => undefined,
    isTerminal: true,
  };
  const outcome = async (run: Promise<number>): Promise<string> => `${await run} ${lines.splice(0).join(' ')}`;
  const shared = sharing({ vm_config: vmConfig });
  const { key } = await getKey(port, machineOf(APP, { imageHash, vmConfig }));

  vi.stubEnv('DSTACK_HOST_SHARED_DIR', shared);
  expect(await outcome(getAppKeys(options, io))).toMatch(/^0 .*"disk_crypt_key": "[0-9a-f]{64}"/);
  expect(await outcome(getKeyFromKms('n', { ...options, json: false }, io))).toMatch(
    new RegExp(`^0 .* ${String(key)}$`),
  );

  vi.stubEnv('DSTACK_HOST_SHARED_DIR', temporaryFolder());
  expect(await outcome(getAppKeys(options, io))).toMatch(/^1 .*names no os_image_hash/);
  expect(await outcome(getAppKeys({ ...options, sysConfig: join(shared, '.sys-config.json') }, io))).toMatch(/^0 /);
  expect(await outcome(getAppKeys({ ...options, sysConfig: join(shared, 'missing') }, io))).toMatch(/^2 .*cannot read/);
});

it('an SEV-SNP guest has mr_config from the options, the file, or the VM configuration', async () => {
  const within = '{"mr_config":"within"}';
  vi.stubEnv('DSTACK_HOST_SHARED_DIR', sharing({ vm_config: within, mr_config: 'of the file' }));
  expect(await launchConfig({})).toEqual({ vmConfig: within, mrConfig: 'of the file' });
  expect(await launchConfig({ mrConfig: 'given' })).toEqual({ vmConfig: within, mrConfig: 'given' });
  expect(await launchConfig({ vmConfig: within })).toEqual({ vmConfig: within, mrConfig: 'within' });
});
