import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import { acknowledge } from '../../../src/cli/kms/acknowledge.ts';
import { createAdminCall } from '../../../src/cli/shared/admin/admin-client.ts';
import { getKmsStatus, reloadKms } from '../../../src/cli/kms/administer.ts';
import { attestedRecipient } from '../../../src/cli/kms/backup/attested-recipient.ts';
import { configuredHolders, saveBackup } from '../../../src/cli/kms/backup/save.ts';
import { checkKms } from '../../../src/cli/kms/check/command.ts';
import { trySources } from '../../../src/cli/kms/check/join.ts';
import { tryReplicas } from '../../../src/cli/kms/check/replicas.ts';
import { trySnpMinimum } from '../../../src/cli/kms/check/sev-snp.ts';
import { wantsDevelopmentKms } from '../../../src/cli/shared/admin/chosen-config.ts';
import { checkAppEpoch, fetchEpochs, listEpochs } from '../../../src/cli/kms/epochs.ts';
import { finishKms } from '../../../src/cli/kms/finish.ts';
import { listRefused } from '../../../src/cli/kms/refused.ts';
import { listPolicy } from '../../../src/cli/policy/command.ts';
import { terminalIo } from '../../../src/cli/terminal-io.ts';
import { parseKmsConfig } from '../../../src/kms/config/kms-config.ts';
import { NAMED_ROOTS } from '../../support/kms/completed-config.ts';
import { DurableFiles } from '../../../src/lib/files/durable-files.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { newDirectory, openLog } from '../../support/kms/audit-log.ts';
import { refusedWith } from '../../support/refused-with.ts';

const newPath = (): string => join(newDirectory(onTestFinished), 'given.json');
const configWith = (core = {}) =>
  parseKmsConfig(
    {
      core: {
        cert_dir: newDirectory(onTestFinished),
        auth_api: { type: 'dev' },
        attestation: NAMED_ROOTS,
        handover: 'off',
        ...core,
      },
    },
    '',
  );

function fileWith(content: object): string {
  const path = newPath();
  writeFileSync(path, JSON.stringify(content));
  return path;
}

async function kmsAnswering(answer: object, status = 200) {
  const kms = await startFakeServer();
  onTestFinished(kms.close);
  kms.respond = (_, response) => void response.writeHead(status).end(JSON.stringify(answer));
  return { ...kms, call: createAdminCall({ config: null, address: kms.url, token: null }) };
}

it('refuses what names no place of a KMS', async () => {
  const place = { config: fileWith({ core: { admin: { socket: '' } } }), address: null, token: null };
  expect(() => createAdminCall(place)).toThrow(refusedWith('USAGE', 'core.admin.socket is empty'));
  for (const address of ['admin.sock', 'http://'])
    expect(() => createAdminCall({ ...place, address })).toThrow(refusedWith('USAGE', 'is neither unix:<path> nor'));
  await expect(finishKms('two words')).rejects.toEqual(refusedWith('USAGE', 'two words is no address of a KMS'));
});

it('finish gives up on a KMS that does not come back with TLS', async () => {
  const { url } = await kmsAnswering({});
  let now = performance.now();
  vi.spyOn(performance, 'now').mockImplementation(() => (now += 60_000));
  await expect(finishKms(url)).rejects.toEqual(refusedWith('UNAVAILABLE', 'does not serve yet'));
});

it('acknowledges no copy of the log of another KMS', async () => {
  const archived = newDirectory(onTestFinished);
  await (await openLog(archived)).audit.close();
  const { call, asked } = await kmsAnswering({ logs: [], alarms: [], problems: [] });
  await expect(acknowledge(call, { archived })).rejects.toEqual(refusedWith('REFUSED', 'that this KMS does not have'));
  expect(asked.join()).not.toContain('Acknowledge');
});

it('takes no default of a missing field for good news, and no field of another type', async () => {
  const { call } = await kmsAnswering({ epochs: [], logs: [], ready: 'yes' });
  const lacking = refusedWith('UNAVAILABLE', 'since it lacks');
  await expect(checkAppEpoch(call, 'ab')).rejects.toEqual(lacking);
  await expect(listEpochs(call)).rejects.toEqual(lacking);
  await expect(reloadKms(call)).rejects.toEqual(lacking);
  await expect(listRefused(call, '')).rejects.toEqual(lacking);
  await expect(acknowledge(call, {})).rejects.toEqual(lacking);
  await expect(getKmsStatus(call)).rejects.toEqual(refusedWith('UNAVAILABLE', 'GetStatus does not decode'));
});

it('prints as JSON the fields that a KMS has sent, and no others', async () => {
  const status = { life: 'serving', ready: true, k256_pubkey: '02ab', of_a_later_release: 1 };
  const refusals = [{ app_id: 'ab', last_at: 7, of_a_later_release: 1 }];
  expect((await getKmsStatus((await kmsAnswering(status)).call)).json).toEqual(status);
  expect((await listRefused((await kmsAnswering({ refusals })).call, '')).json).toEqual({ refusals });
});

it('fetches no epochs without the token file that was named', async () => {
  const [{ call, url, asked }, tokenFile] = [await kmsAnswering({}), newPath()];
  await expect(fetchEpochs(call, url, { tokenFile })).rejects.toEqual(refusedWith('USAGE', tokenFile));
  expect(asked).toEqual([]);
});

it('confirms no backup that is not in a file', async () => {
  const backup = readFileSync(new URL('../../vectors/backup/version-1.json', import.meta.url), 'utf8');
  const { call, asked } = await kmsAnswering({ backup });
  await expect(saveBackup(call, '-')).rejects.toEqual(refusedWith('USAGE', '--output takes the name of a file'));
  vi.spyOn(DurableFiles.prototype, 'replace').mockImplementation(async (path) => writeFileSync(path, backup.slice(1)));
  await expect(saveBackup(call, newPath())).rejects.toEqual(refusedWith('USAGE', 'it reads back differently'));
  expect(asked).toEqual(['/prpc/Admin.CreateBackup?json']);
});

it('does not take malformed holders for none', () => {
  expect(configuredHolders(fileWith({ core: {} }))).toBeNull();
  const file = fileWith({ core: { backup: { threshold: 'two' } } });
  expect(() => configuredHolders(file)).toThrow(refusedWith('USAGE', `core.backup of ${file} is not valid`));
});

it('takes no key for a share from a KMS whose answer is no evidence', async () => {
  const { url } = await kmsAnswering({ recipient: 'age1', attestation: Buffer.from('{}').toString('hex') });
  const places = { pccs: [url], amdKds: url, certificateHost: [] };
  const trust = { ...places, measurement: '', acceptTcbStatus: [], acceptAdvisory: [], root: [] };
  await expect(attestedRecipient(new URL(url), trust, terminalIo())).rejects.toEqual(
    refusedWith('REFUSED', 'no share was sent: there is no evidence'),
  );
});

it('check tells a configuration with a mistake from a missing one', async () => {
  await expect(checkKms(fileWith({ rpc: { port: 'x' } }), {})).rejects.toEqual(refusedWith('REFUSED', 'rpc.port'));
  await expect(checkKms(newPath(), {})).rejects.toEqual(refusedWith('USAGE', 'given.json'));
});

it.each([
  [200, null, 'failed', 'gives no answer of a KMS with root keys'],
  [200, 'token', 'failed', 'asks for no token'],
  [401, 'token', 'warning', 'the token were not checked'],
])('check says of a source with status %i and token file %s: %s', async (answered, joinTokenFile, status, text) => {
  const { url } = await kmsAnswering({}, answered);
  const trials = trySources({ ...configWith(), join: [url], joinTokenFile });
  expect(await Promise.all(trials)).toMatchObject([{ status, says: expect.stringContaining(text) }]);
});

it('check compares nothing with the error of a replica', async () => {
  const [{ url }, config] = [await kmsAnswering({}, 503), configWith()];
  expect(await Promise.all(tryReplicas({ ...config, audit: { ...config.audit, peers: [url] } }))).toMatchObject([
    { status: 'warning', says: 'not compared: its answer has status 503' },
  ]);
});

it('check takes no minimum firmware from a policy with a mistake', async () => {
  const file = { path: fileWith({ osImages: 1 }) };
  const trials = trySnpMinimum(
    configWith({
      sev_snp_key_release: true,
      attestation: { sev_snp_tcb_requirements_file: fileWith([]) },
      auth_api: { type: 'file', file },
    }),
  );
  expect(await Promise.all(trials)).toMatchObject([
    { status: 'failed', says: 'not known: the policy file has a mistake' },
  ]);
});

it('says of a development system that it has stopped, or that its policy is on a chain', async (context) => {
  const directory = newDirectory(onTestFinished);
  const unused = { agentSocket: '', kmsUrl: '', kmsRoot: '', policyFile: '', osImage: '', gpus: 0 };
  const verification = { roots: [], collateral: '', knownMeasurements: '', gcpPcr0: [] };
  writeFileSync(
    join(directory, 'system.json'),
    JSON.stringify({ ...unused, verification, directory, chainUrl: 'any' }),
  );
  writeFileSync(join(directory, 'kms.toml'), `core.admin.socket = "${directory}/admin.sock"`);
  vi.stubEnv('DSTACK_DEV_DIR', directory);
  await expect(listPolicy({ json: true })).rejects.toEqual(refusedWith('USAGE', 'has its policy on a chain'));
  context.skip(!wantsDevelopmentKms(null), 'this machine has the configuration of a KMS');
  vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  await expect(createAdminCall({ config: null, address: null, token: null })(Admin.method.getStatus)).rejects.toEqual(
    refusedWith('UNAVAILABLE', 'If dstack dev has stopped, start it again'),
  );
});
