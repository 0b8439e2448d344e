// `dstack kms check` exits with 0 exactly when a KMS that is then started gives an application its key.
import { execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { afterEach, expect, it, onTestFinished, type TestContext } from 'vitest';
import { createKmsApp } from '../../../src/app/kms/kms.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { checkKms } from '../../../src/cli/kms/check/command.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import type { MachineName } from '../../../src/simulator/machines.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { machineNamed } from '../../support/any-platform.ts';
import { DSTACK } from '../../support/bin/command.ts';
import { doctor, listening, site } from '../../support/cli/doctor.ts';
import {
  attestedClient,
  configOf,
  createWorkspace,
  machineOf,
  NOW,
  SEED,
  testApp,
} from '../../support/development-kms.ts';
import { Replica } from '../../support/kms/replica.ts';
import { stopAll, unattended } from '../../support/kms/replicas.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { requireProgram } from '../../support/require-program.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';

afterEach(stopAll);

const APP = testApp('checked');
const UNENFORCED = { insecure_skip_self_authorization: true };
const ANEW = {
  auth_api: { type: 'dev' },
  onboard: { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' },
};
const FULL_DISK =
  'mv keys old && mkdir keys && mount -t tmpfs -o size=4m,mode=700 tmpfs keys && cp -a old/. keys && ! cat /dev/zero >keys/filler';

/** Changes the files of a running KMS, and returns the settings of its next start. */
type Change = (kms: Replica) => Promise<object | void> | object | void;

interface Fault {
  readonly change?: Change;
  /** Runs in the folder of the stopped KMS. */
  readonly shell?: string;
}

const policyService =
  (statusFor: (isKnown: boolean) => number): Change =>
  async () => {
    const about = { status: 'ok', kmsContractAddr: '', chainId: 0, appImplementation: '' };
    const url = await listening(async (request, out) => {
      const isKnown = String(Buffer.concat(await request.toArray())).includes(hex(APP.appId));
      const status = { '/': 200, '/bootAuth/kms': 200, '/bootAuth/app': statusFor(isKnown) }[request.url ?? ''] ?? 404;
      out
        .writeHead(status)
        .end(JSON.stringify(status === 200 ? { ...about, isAllowed: true, reason: '', gatewayAppId: '' } : {}));
    });
    return { auth_api: { type: 'webhook', webhook: { url } } };
  };

const collateralFile =
  (now: number, lacksTcbInfo = false): Change =>
  (kms) => {
    const answers = vendorAnswers(SEED, { now }).filter(({ target }) => !(lacksTcbInfo && target.includes('/tcb')));
    writeFileSync(kms.path('collateral.json'), recordingJson(answers));
    return UNENFORCED;
  };

const alteringPccs: Change = async ({ workspace }) => {
  const answers = vendorAnswers(SEED, { now: NOW });
  const pccs = await listening(({ url = '' }, out) => {
    const answer = answers.find(({ target }) => url.endsWith(target));
    const body = Buffer.from(answer?.body ?? []);
    out
      .writeHead(answer?.status ?? 404, answer?.headers)
      .end(url.includes('/tcb') ? String(body).replace('UpToDate', 'OutOfDate') : body);
  });
  return {
    ...UNENFORCED,
    attestation: { ...(workspace.core['attestation'] as object), collateral_file: null, urls: { pccs } },
  };
};

async function runningOn(platform: MachineName, more = {}): Promise<Record<string, unknown>> {
  const machine = machineNamed(platform, testApp('kms'));
  const address = await listening(async (request, out) => {
    const asked = JSON.parse(String(Buffer.concat(await request.toArray()))) as { report_data: string };
    out.end(
      JSON.stringify({
        attestation: hex(encodeAttestation(await machine.attest(Buffer.from(asked.report_data, 'hex')))),
      }),
    );
  });
  return { ...ANEW, evidence: { source: 'agent', agent_address: address }, ...more };
}

const silentEntry: Change = (kms) => {
  kms.policy = JSON.stringify({
    ...JSON.parse(kms.policy),
    apps: { [hex(APP.appId)]: { composeHashes: [hex(APP.composeHash)] } },
  });
  return {};
};

const rotate: Change = async (kms) => void (await kms.rotate());
const raise: Change = (kms) => kms.stop().then(() => kms.setAppEpoch(APP, 1));

/** The last column is a row of the check. The KMS must serve unless that says `failed`. */
const FAULTS: readonly (readonly [string, Fault, string])[] = [
  ['a read-only lock of the audit log', { shell: 'chmod 400 keys/audit/.lock' }, 'failed audit log'],
  ['a read-only file of the audit log', { shell: 'chmod 400 keys/audit/audit-*' }, 'failed audit log'],
  [
    'a read-only next file of the audit log',
    { shell: 'touch keys/audit/next && chmod 400 keys/audit/next' },
    'warning audit log',
  ],
  ['a read-only log of a retired root', { change: rotate, shell: 'chmod 400 keys/audit/audit-*' }, 'ok audit log'],
  [
    'a read-only log of a later root',
    { change: rotate, shell: 'chmod 400 keys/audit/epoch-1/audit-*' },
    'failed audit log',
  ],
  ['a read-only lock beside the keys', { shell: 'chmod 400 keys/.lock' }, 'warning key directory'],
  [
    'a read-only lock and no keys',
    { change: () => ANEW, shell: 'rm -r keys/* && chmod 400 keys/.lock' },
    'failed key directory',
  ],
  ['a full disk', { shell: FULL_DISK }, 'warning key directory'],
  ['a full disk and a new app epoch', { change: raise, shell: FULL_DISK }, 'failed key directory'],
  ['a policy service that fails', { change: policyService(() => 500) }, 'failed policy'],
  [
    'a policy service that denies with 403',
    { change: policyService((isKnown) => (isKnown ? 200 : 403)) },
    'warning policy',
  ],
  ['an entry without devices', { change: silentEntry }, 'failed policy'],
  ['altered TCB info', { change: alteringPccs }, 'failed evidence'],
  ['an expired collateral file', { change: collateralFile(NOW - 40 * 86_400) }, 'failed collateral'],
  ['a file without TCB info', { change: collateralFile(NOW, true) }, 'failed evidence'],
  [
    'too old an evaluation',
    { change: () => ({ ...UNENFORCED, appraisal: { minimum_tcb_evaluation_number: 999 } }) },
    'failed evidence',
  ],
  ['SEV-SNP and its gate closed', { change: () => runningOn('sev-snp') }, 'failed own platform'],
  ['SEV-SNP and its gate open', { change: () => runningOn('sev-snp', { sev_snp_key_release: true }) }, 'ok evidence'],
  [
    'a closed gate and no self-authorization',
    { change: () => runningOn('nitro-tpm', UNENFORCED) },
    'warning own platform',
  ],
];

async function getsKey(port: number): Promise<boolean> {
  const client = await attestedClient(port, machineOf(APP));
  return 'key' in (await client.call('GetKey', { name: 'a' }).finally(() => client.close())).json();
}

function configFile(kms: Replica, more: object | void, port = 0): string {
  const core = { ...kms.workspace.core, ...kms.core, ...more };
  writeFileSync(kms.path('kms.json'), JSON.stringify({ rpc: { address: '127.0.0.1', port }, core }));
  return kms.path('kms.json');
}

async function inThisProcess(kms: Replica, more: object | void) {
  const { status, text } = await checkKms(configFile(kms, more), {});
  kms.core = { ...kms.core, ...more };
  const hasKey = await kms
    .start()
    .then(() => kms.key(APP))
    .then(
      () => true,
      () => false,
    );
  return { output: [...text, `check: ${status}`].join('\n'), hasKey };
}

/** Slower, for faults that need fewer rights or a disk of their own. */
async function afterShell(shell: string, kms: Replica, more: object | void, context: TestContext) {
  const mounts = shell === FULL_DISK;
  context.skip(
    mounts && spawnSync('unshare', ['-rm', 'true']).status !== 0 && process.env['REQUIRE_DEVICES'] !== '1',
    'needs a mount namespace',
  );
  // Root ignores the modes of files unless it gives up that right.
  const asUser = process.geteuid?.() === 0 ? ['setpriv', '--bounding-set=-dac_override,-dac_read_search'] : ['env'];
  if (asUser[0] === 'setpriv') requireProgram(context, 'setpriv');
  const port = await sparePort();
  configFile(kms, more, port);
  const script = `exec 2>&1; ${shell} || exit; "$@" kms check; echo "check: $?"; exec "$@" kms`;
  const [program = '', ...words] = mounts ? ['unshare', '-rm'] : asUser;
  const child = spawn(program, [...words, 'sh', '-c', script, 'sh', process.execPath, DSTACK], { cwd: kms.path() });
  const ended = once(child, 'close');
  onTestFinished(() => void child.kill('SIGKILL'));
  let output = '';
  const serves = new Promise((resolve) =>
    child.stdout.on('data', (chunk) => (output += chunk).includes('serving the KMS') && resolve(null)),
  );
  await Promise.race([serves, ended]);
  const hasKey = await getsKey(port).catch(() => false);
  child.kill('SIGKILL');
  await ended;

  return { output, hasKey };
}

it.for(FAULTS)('agrees with a KMS that has %s', { timeout: 90_000 }, async ([, { change, shell }, row], context) => {
  const kms = await Replica.bootstrap([APP], { audit: { segment_mib: 1 } });
  const more = await change?.(kms);
  await kms.stop();
  const { output, hasKey } = await (shell === undefined
    ? inThisProcess(kms, more)
    : afterShell(shell, kms, more, context));
  expect(output.replaceAll(/ +/g, ' ')).toContain(row);
  expect(output).toContain(`check: ${hasKey ? 0 : 1}`);
  expect(hasKey).toBe(!row.startsWith('failed'));
});

it('passes beside the running KMS, and says that it has not tried the locks', async () => {
  const kms = await Replica.bootstrap([APP]);
  const { status, text } = await checkKms(configFile(kms), {});
  expect(`${status} ${text.at(-1)}`).toMatch(/^0 .*Not checked: .*another KMS holds the key directory/);
  await kms.key(APP);
});

it('fails a joiner that excludes its own platform', async () => {
  const source = await Replica.bootstrap([APP]);
  const joining = await runningOn('sev-snp', {
    ...UNENFORCED,
    ...unattended((await source.newest()).k256_pubkey, [source.url]),
  });
  expect((await checkKms(configFile(source.sibling(), joining), {})).text.at(-1)).toMatch(/^Failed: own platform\./);
});

it('a KMS that excludes its own platform is not ready', async () => {
  const core = await runningOn('sev-snp', { insecure_skip_self_authorization: false });
  const workspace = createWorkspace();
  // Such a KMS makes no root, so it has one from a time when the gate was open.
  const earlier = createKmsApp(configOf(workspace, { ...core, ...UNENFORCED, sev_snp_key_release: true }));
  await earlier.start().finally(() => earlier.stop(0));
  const kms = createKmsApp(configOf(workspace, core));
  onTestFinished(() => kms.stop(0));
  await kms.start();
  const url = `https://localhost:${portOf(kms)}`;
  const ready = async () =>
    JSON.parse((await promisify(execFile)('curl', ['-qsk', '--noproxy', '*', `${url}/ready`])).stdout);
  await expect.poll(ready, { timeout: 30_000 }).toMatchObject({
    ready: false,
    checks: expect.arrayContaining([
      { name: 'policy', status: 'failed', reason: expect.stringContaining('excludes the platform') },
    ]),
  });
  const { config, startAgent } = await site();
  await startAgent();
  expect((await doctor({ config, kmsUrl: [url] })).mend?.remedy).toContain('dstack kms status');
}, 90_000);

it('a KMS that excludes its own platform says so, and makes no root keys', async () => {
  const warnings: string[] = [];
  const log = { ...SILENT, warn: (_: object, text: string) => void warnings.push(text) };
  const kms = createKmsApp(configOf(createWorkspace(), await runningOn('sev-snp')), { log });
  await expect(kms.start()).rejects.toThrow('set core.sev_snp_key_release = true');
  expect(warnings.join().match(/core.sev_snp_key_release = true|made a new root/g)).toEqual([
    'core.sev_snp_key_release = true',
  ]);
});
