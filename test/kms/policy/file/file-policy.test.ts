import { createHash } from 'node:crypto';
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { execFileSync } from 'node:child_process';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import type { BootInfo } from '../../../../src/attestation/evidence/boot-info.ts';
import { FilePolicy } from '../../../../src/kms/policy/file/file-policy.ts';
import { POLICY_FORMAT, type PolicyParts } from '../../../../src/kms/policy/file/policy-format.ts';
import { WatchedJsonFile } from '../../../../src/lib/config/watched-json-file.ts';

const tdx: BootInfo = {
  teeVariant: 'dstack-tdx',
  mrAggregated: 'a1'.repeat(32),
  osImageHash: '05'.repeat(32),
  mrSystem: 'b2'.repeat(32),
  appId: 'ab'.repeat(20),
  composeHash: 'c0'.repeat(32),
  instanceId: '',
  deviceId: 'dd'.repeat(32),
  keyProviderInfo: '',
  tcbStatus: 'UpToDate',
  advisoryIds: [],
};
const nitro: BootInfo = { ...tdx, teeVariant: 'dstack-nitro-enclave', tcbStatus: '' };

const app = { composeHashes: [tdx.composeHash], devices: [tdx.deviceId] };
const policy = {
  gatewayAppId: 'gw',
  osImages: [tdx.osImageHash],
  kms: { mrAggregated: [tdx.mrAggregated], devices: [tdx.deviceId] },
  apps: { [tdx.appId]: app },
};

const MINUTE = 60_000;
let path: string;
let watched: WatchedJsonFile<PolicyParts>;
let files: FilePolicy;
let time: number;
let logged: { readonly level: string; readonly message: string; readonly fields: Record<string, unknown> }[];
const log = {
  info: (fields: object, message: string) => void logged.push({ level: 'info', message, fields: { ...fields } }),
  warn: (fields: object, message: string) => void logged.push({ level: 'warn', message, fields: { ...fields } }),
};
const options = () => ({ path, log, now: () => time });
beforeEach(() => {
  path = join(mkdtempSync(join(tmpdir(), 'policy-')), 'policy.json');
  time = 5;
  logged = [];
  watched = new WatchedJsonFile(options(), POLICY_FORMAT);
  files = new FilePolicy(watched);
});
const messages = (): readonly string[] => logged.splice(0).map(({ level, message }) => `${level}: ${message}`);
const write = (value: unknown): void => writeFileSync(path, typeof value === 'string' ? value : JSON.stringify(value));
const refused = (code: string, message: string) => expect.objectContaining({ code, message });

describe('the policy file', () => {
  it('allows what it lists, in either case and with or without 0x', async () => {
    write({
      ...policy,
      osImages: [`0x${tdx.osImageHash.toUpperCase()}`],
      apps: { [`0x${tdx.appId.toUpperCase()}`]: app },
    });
    expect(await files.authorizeApp(tdx)).toMatchObject({ gatewayAppId: 'gw' });
    expect(await files.authorizeKms(tdx)).toMatchObject({ gatewayAppId: 'gw' });
  });

  it.each([
    [{ osImages: [] }, 'OS image is not allowed'],
    [{ apps: {} }, 'app not registered'],
    [{ apps: { [tdx.appId]: { ...app, composeHashes: [] } } }, 'compose hash not allowed'],
    [{ apps: { [tdx.appId]: { ...app, devices: ['00'.repeat(32)] } } }, 'app is not allowed to boot on this device'],
  ])('denies an application that is not: %j', async (more, reason) => {
    write({ ...policy, ...more });
    await expect(files.authorizeApp(tdx)).rejects.toEqual(refused('NOT_REGISTERED', reason));
  });

  it('asks for one of the launch tickets that an application lists, also when it lists none', async () => {
    const launchTicketHash = '81'.repeat(32);
    const withTicket: BootInfo = { ...tdx, launchTicketHash };
    write({ ...policy, apps: { [tdx.appId]: { ...app, launchTickets: [`0x${launchTicketHash}`] } } });
    await files.authorizeApp(withTicket);
    const denial = refused('NOT_REGISTERED', 'Invalid launch ticket');
    await expect(files.authorizeApp(tdx)).rejects.toEqual(denial);
    await expect(files.authorizeApp({ ...tdx, launchTicketHash: '82'.repeat(32) })).rejects.toEqual(denial);
    expect(files.advise('app', tdx).changes).toEqual([]);
    for (const launchTickets of [[], ['']]) {
      write({ ...policy, apps: { [tdx.appId]: { ...app, launchTickets } } });
      await expect(files.authorizeApp(tdx)).rejects.toEqual(denial);
    }
  });

  it('denies a KMS that is not listed, by measurement and by device', async () => {
    write({ ...policy, kms: {} });
    await expect(files.authorizeKms(tdx)).rejects.toEqual(refused('NOT_REGISTERED', 'aggregated MR not allowed'));
    write({ ...policy, kms: { mrAggregated: [tdx.mrAggregated], devices: ['00'.repeat(32)] } });
    await expect(files.authorizeKms(tdx)).rejects.toEqual(
      refused('NOT_REGISTERED', 'KMS is not allowed to boot on this device'),
    );
    write({ ...policy, kms: { mrAggregated: [tdx.mrAggregated], devices: ['00'.repeat(32)], allowAnyDevice: true } });
    await files.authorizeKms(tdx);
  });

  it('knows an SEV-SNP machine by the hash of its chip id, and by the whole id that older lists have', async () => {
    const chip = Buffer.alloc(64, 0x33);
    const snp: BootInfo = {
      ...tdx,
      teeVariant: 'dstack-amd-sev-snp',
      deviceId: createHash('sha256').update(chip).digest('hex'),
    };
    for (const device of [snp.deviceId, `0x${chip.toString('hex').toUpperCase()}`]) {
      write({
        ...policy,
        kms: { mrAggregated: [tdx.mrAggregated], devices: [device] },
        apps: { [tdx.appId]: { ...app, devices: [device], platforms: ['sev-snp'] } },
      });
      await files.authorizeKms(snp);
      await files.authorizeApp(snp);
      await expect(files.authorizeKms(tdx)).rejects.toMatchObject({ code: 'NOT_REGISTERED' });
    }
  });

  it('accepts UpToDate alone unless told otherwise, and each advisory by name', async () => {
    write(policy);
    const old: BootInfo = { ...tdx, tcbStatus: 'OutOfDate', advisoryIds: ['INTEL-SA-1'] };
    await expect(files.authorizeApp(old)).rejects.toEqual(
      refused('TCB_STATUS_NOT_ACCEPTED', 'TCB status is not allowed'),
    );
    write({ ...policy, allowedTcbStatuses: ['UpToDate', 'OutOfDate'] });
    await expect(files.authorizeApp(old)).rejects.toEqual(
      refused('ADVISORY_NOT_ACCEPTED', 'advisory ID is not allowed'),
    );
    write({ ...policy, allowedTcbStatuses: ['UpToDate', 'OutOfDate'], allowedAdvisoryIds: ['INTEL-SA-1'] });
    await files.authorizeApp(old);
  });

  it('serves enclaves, which have no TCB status, without weakening anything else', async () => {
    write(policy);
    await files.authorizeApp(nitro);
    await expect(files.authorizeApp({ ...tdx, tcbStatus: '' })).rejects.toMatchObject({
      code: 'TCB_STATUS_NOT_ACCEPTED',
    });
    await expect(files.authorizeApp({ ...nitro, composeHash: '00'.repeat(32) })).rejects.toMatchObject({
      code: 'NOT_REGISTERED',
    });
  });

  it('lets a KMS ask for a pending root, but for none beyond the registered ones', async () => {
    const rootEpochs = ['aa', 'bb'].map((byte) => ({ caPubkey: byte.repeat(32), k256Pubkey: byte.repeat(32) }));
    write({ ...policy, rootEpochs });
    const ask = (rootEpoch: number) => files.authorizeKms(tdx, undefined, { rootEpoch });
    expect((await ask(1)).epochs).toMatchObject({ rootEpoch: 0, latestRootEpoch: 1 });
    await expect(ask(2)).rejects.toEqual(refused('NOT_REGISTERED', 'Requested root epoch is not registered'));
  });

  it('knows key names only where an application declares them', async () => {
    write({ ...policy, apps: { [tdx.appId]: { ...app, declaredKeys: ['a'] } } });
    expect([
      await files.exists(tdx.appId, 'a'),
      await files.exists(tdx.appId, 'b'),
      await files.exists('00'.repeat(20), 'b'),
    ]).toEqual([true, false, true]);
  });

  it('is read again when it changes, also when it is replaced by another of the same size', async () => {
    write(policy);
    await files.authorizeApp(tdx);
    writeFileSync(`${path}.new`, JSON.stringify(policy).replace(tdx.composeHash, '00'.repeat(32)));
    renameSync(`${path}.new`, path);
    await expect(files.authorizeApp(tdx)).rejects.toMatchObject({ code: 'NOT_REGISTERED' });
  });

  it('refuses a version whose keys have leaked, even if it is still listed', async () => {
    const leak = { appEpoch: 0, composeHashes: [tdx.composeHash] };
    write({ ...policy, apps: { [tdx.appId]: { ...app, currentAppEpoch: 1, leak } } });
    await expect(files.authorizeApp(tdx)).rejects.toThrow('this version had keys that leaked');
  });

  it('takes a permission back at once, whatever else is wrong with the file', async () => {
    write(policy);
    await files.authorizeApp(tdx);
    write({ ...policy, apps: {}, allowedTcbStatuses: 'all' });
    await expect(files.authorizeApp(tdx)).rejects.toMatchObject({ code: 'BACKEND_ANSWER_INVALID' });
  });
});

describe('a mistake in the policy file', () => {
  const other = { ...tdx, appId: 'cd'.repeat(20) };

  it.each([
    ['a bad hash', { composeHashes: [tdx.composeHash, 'xyz'] }, 'composeHashes.1: must be hex'],
    ['a mistyped key, which would allow any device', { ...app, device: ['00'.repeat(32)] }, 'device'],
    ['devices that are no list', { ...app, devices: 'any' }, 'devices'],
    ['no entry at all', null, ''],
  ])('refuses the application it is in, and nobody else: %s', async (_name, entry, place) => {
    write({ ...policy, apps: { [other.appId]: entry, [tdx.appId]: app } });
    expect(await files.authorizeApp(tdx)).toMatchObject({ gatewayAppId: 'gw' });
    await expect(files.authorizeApp(other)).rejects.toMatchObject({ code: 'BACKEND_ANSWER_INVALID' });
    await expect(files.exists(other.appId, 'a')).rejects.toMatchObject({ code: 'BACKEND_ANSWER_INVALID' });
    const told = String(logged.find(({ level }) => level === 'warn')?.fields['error']);
    expect(told).toContain(`${path}: apps.${other.appId}`);
    expect(told).toContain(place);
  });

  it('refuses an application that is there twice, as what it says depends on who reads it', async () => {
    write({
      ...policy,
      apps: { [other.appId]: app, [`0x${other.appId}`]: { ...app, composeHashes: [] }, [tdx.appId]: app },
    });
    await files.authorizeApp(tdx);
    await expect(files.authorizeApp(other)).rejects.toMatchObject({ code: 'BACKEND_ANSWER_INVALID' });
  });

  it('in a list that others depend on allows nothing, and takes nothing from the others', async () => {
    write({
      ...policy,
      osImages: ['image', tdx.osImageHash],
      kms: { mrAggregated: [7, tdx.mrAggregated], allowAnyDevice: true },
    });
    await files.authorizeApp(tdx);
    await files.authorizeKms(tdx);
    expect(String(logged.findLast(({ level }) => level === 'warn')?.fields['error'])).toMatch(
      /osImages\.0: must be hex[^;]*; kms\.mrAggregated\.0: must be hex[^;]*$/,
    );
  });

  it('never turns a list of devices into any device', async () => {
    write({
      ...policy,
      kms: { mrAggregated: [tdx.mrAggregated], devices: ['mistyped'] },
      apps: { [tdx.appId]: { ...app, devices: ['mistyped'] } },
    });
    await expect(files.authorizeKms(tdx)).rejects.toEqual(
      refused('NOT_REGISTERED', 'KMS is not allowed to boot on this device'),
    );
    await expect(files.authorizeApp(tdx)).rejects.toMatchObject({ code: 'BACKEND_ANSWER_INVALID' });
  });

  it('in the table of KMSs refuses those at once, and does not concern applications', async () => {
    write(policy);
    await files.authorizeKms(tdx);
    write({ ...policy, kms: { mrAgregated: [] }, apps: { ...policy.apps, [other.appId]: app } });
    await expect(files.authorizeKms(tdx)).rejects.toMatchObject({ code: 'BACKEND_ANSWER_INVALID' });
    await files.authorizeApp(other);
  });
});

describe('a policy file that cannot be used', () => {
  const broken: readonly (readonly [string, string, () => void])[] = [
    ['half written', 'BACKEND_ANSWER_INVALID', () => write(JSON.stringify(policy).slice(0, 99))],
    ['empty', 'BACKEND_ANSWER_INVALID', () => write('')],
    ['something else', 'BACKEND_ANSWER_INVALID', () => write('[]')],
    ['with a mistyped key of its own', 'BACKEND_ANSWER_INVALID', () => write({ ...policy, osImage: [] })],
    ['gone', 'BACKEND_UNAVAILABLE', () => rmSync(path)],
    [
      'a pipe nobody writes to',
      'BACKEND_UNAVAILABLE',
      () => {
        rmSync(path);
        execFileSync('mkfifo', [path]);
      },
    ],
  ];

  it.each(broken)('allows nothing two seconds after its earlier content was seen: %s', async (_name, code, breakIt) => {
    write(policy);
    await files.authorizeApp(tdx);
    breakIt();
    time += 2_000;
    await expect(files.authorizeApp(tdx)).rejects.toMatchObject({ code });
    await expect(files.authorizeKms(tdx)).rejects.toMatchObject({ code });
    rmSync(path, { force: true });
    write(policy);
    await files.authorizeApp(tdx);
  });

  it('allows nothing at once where it is whole', async () => {
    write(policy);
    await files.authorizeApp(tdx);
    write({ ...policy, note: 'revoked' });
    await expect(files.authorizeApp(tdx)).rejects.toMatchObject({ code: 'BACKEND_ANSWER_INVALID' });
  });

  it('may be written in place, but gains no time by being edited into another mistake', async () => {
    write(policy);
    await files.authorizeApp(tdx);
    time += 60 * MINUTE;
    watched.check();
    write('');
    await files.authorizeApp(tdx);
    time += 1_999;
    write('{"osImages"');
    await files.authorizeApp(tdx);
    time += 1;
    await expect(files.authorizeApp(tdx)).rejects.toMatchObject({ code: 'BACKEND_ANSWER_INVALID' });
  });

  it('is said when it begins, every minute, and when it ends', () => {
    write(policy);
    watched.check();
    expect(messages()).toEqual(['info: the policy file has changed']);
    write('{');
    for (const wait of [2_000, 1, 59_998, 1]) {
      time += wait;
      watched.check();
    }
    expect(messages()).toEqual(Array(2).fill('warn: the policy file cannot be used: what depends on it is refused'));
    expect(watched.missingSeconds).toBe(60);
    write(policy);
    watched.check();
    expect(messages()).toEqual(['info: the policy file can be used again']);
    expect(watched.missingSeconds).toBe(0);
  });

  it('is said at start when it is not there, and counts as soon as it is', async () => {
    watched.check();
    expect(logged).toMatchObject([
      {
        level: 'warn',
        message: 'the policy file cannot be used: what depends on it is refused',
        fields: { path, error: expect.stringContaining('ENOENT') },
      },
    ]);
    await expect(files.authorizeApp(tdx)).rejects.toMatchObject({ code: 'BACKEND_UNAVAILABLE' });
    write(policy);
    await files.authorizeApp(tdx);
  });
});

describe('a change of the policy file', () => {
  const changes = (): unknown =>
    logged.splice(0).find(({ message }) => message.endsWith('has changed'))?.fields['changes'];

  it('is logged with what is new and what is gone', () => {
    write(policy);
    watched.check();
    changes();
    write({
      ...policy,
      gatewayAppId: 'other',
      apps: {
        [tdx.appId]: { composeHashes: ['c1'], allowAnyDevice: true, declaredKeys: [] },
        [`0x${'EE'.repeat(20)}`]: { composeHashes: ['c2'] },
      },
    });
    watched.check();
    const [known, added] = [`apps.${tdx.appId}`, `apps.${'ee'.repeat(20)}`];
    expect(changes()).toEqual([
      '- gatewayAppId gw',
      `- ${known}.composeHashes ${tdx.composeHash}`,
      `- ${known}.devices ${tdx.deviceId}`,
      '+ gatewayAppId other',
      `+ ${known}.composeHashes c1`,
      `+ ${known}.allowAnyDevice true`,
      `+ ${known}.declaredKeys`,
      `+ ${added}`,
      `+ ${added}.composeHashes c2`,
    ]);
  });

  it('is logged in at most 33 lines', () => {
    write({ osImages: Array.from({ length: 1000 }, (_, index) => index.toString(16)) });
    watched.check();
    const lines = changes() as string[];
    expect([lines.length, lines.at(-1)]).toEqual([33, 'and 969 more']);
  });
});
