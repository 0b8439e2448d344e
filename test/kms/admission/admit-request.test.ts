// What a caller presents beside its evidence, and what the policy and the observers learn of it.
import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { NO_KNOWN_IMAGES } from '../../../src/attestation/appraisal/known-images.ts';
import {
  type BootInfo,
  bootInfo,
  bootInfoJson,
  withLegacyDeviceId,
} from '../../../src/attestation/evidence/boot-info.ts';
import { MAX_SENT_BOOT_RECORD } from '../../../src/attestation/gpu/boot-record.ts';
import { admit, type AdmissionRequest, admitSource, type ReleaseRules } from '../../../src/kms/admission/admit.ts';
import type { Authorization } from '../../../src/kms/authorization/app-authorizer.ts';
import { explainOutage } from '../../../src/kms/authorization/denial.ts';
import { AppraisalError } from '../../../src/lib/errors/appraisal-error.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';
import { bootRecordOf, gpuEvent, machineWith, testGpus } from '../../support/attestation/gpu-machine.ts';
import { SMALL_IMAGE } from '../../support/images/small-image.ts';
import { tdxLiteGuest } from '../../support/images/small-image-guests.ts';
import { debugNitro, nitro, outcomeOf, rulesOf, snp, tcb, tdx, verified } from '../../support/kms/callers.ts';
import { registryOf } from '../../support/kms/held-roots.ts';
import { refusedWith } from '../../support/refused-with.ts';

const caller = { verified: await verified(tdx()), vmConfig: '', view: 'runtime', operation: 'app_get_key' } as const;
const enclave = await verified(nitro());
const { rules } = rulesOf({});

function deciding(decide: (info: BootInfo) => Partial<Authorization>, hasEpochs = false): ReleaseRules {
  const authorize = async (info: BootInfo) => ({ gatewayAppId: '', ...decide(info) });
  const policy = { authorizeApp: authorize, authorizeKms: authorize, hasEpochs: async () => hasEpochs };
  return { ...rules, authorizer: { ...rules.authorizer, ...policy } };
}

function throwing(error: Error, hasEpochs = false): ReleaseRules {
  return deciding(() => {
    throw error;
  }, hasEpochs);
}

async function seenByPolicy(request: Partial<AdmissionRequest>): Promise<BootInfo | undefined> {
  let seen: BootInfo | undefined;
  await admit(
    { ...caller, ...request },
    { ...deciding((info) => ((seen = info), {})), images: null, insecureKeysWithoutProof: true },
  );
  return seen;
}

function refusalText(request: Partial<AdmissionRequest>, by: ReleaseRules): Promise<string> {
  return admit({ ...caller, ...request }, by).then(() => 'accepted', messageChain);
}

it.each(['runtime', 'boot-time'] as const)('the policy sees the measurements of the view %s', async (view) => {
  expect(await seenByPolicy({ view })).toEqual(bootInfo(caller.verified, { view }));
});

it('an application gets the epochs of the decision', async () => {
  const rotated = deciding(() => ({ epochs: registryOf('A', 3) }));
  expect((await admit(caller, rotated)).keyEpochs).toEqual({ rootEpoch: 0, appEpoch: 3 });
});

it("a request's VM configuration is blamed for its own fault, and not for one of the evidence", async () => {
  await expect(seenByPolicy({ vmConfig: '{"os_image_hash":"zz"}' })).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
    cause: { code: 'VM_CONFIG_MALFORMED' },
  });
  const { attestation } = caller.verified;
  const nameless = {
    ...caller.verified,
    attestation: { ...attestation, stack: { ...attestation.stack, runtimeEvents: [] } },
  };
  await expect(seenByPolicy({ verified: nameless, vmConfig: '{}' })).rejects.toMatchObject({ code: 'APP_ID_INVALID' });
});

describe('a launch ticket', () => {
  const TICKET = 't'.repeat(32);
  const hashOf = (text: string): string => createHash('sha256').update(text).digest('hex');

  it.each([
    ['app_get_key', 'dstack-launch-ticket/v1:'],
    ['app_get_cert', 'dstack-launch-ticket/v1:'],
    ['kms_import_keys', 'dstack-kms-launch-ticket/v1:'],
  ] as const)('reaches the policy for %s as the hash of %s and the ticket', async (operation, prefix) => {
    for (const launchTicket of [TICKET, 'é'.repeat(512)])
      expect((await seenByPolicy({ operation, launchTicket }))?.launchTicketHash).toBe(hashOf(prefix + launchTicket));
    expect(await seenByPolicy({ operation })).not.toHaveProperty('launchTicketHash');
  });

  it.each([
    ['too short', 't'.repeat(31)],
    ['too long', `${'é'.repeat(512)}t`],
    ['followed by a line feed', `${TICKET}\n`],
  ])('is refused when it is %s', async (_, launchTicket) => {
    await expect(seenByPolicy({ launchTicket })).rejects.toEqual(refusedWith('INVALID_ARGUMENT', 'launch_ticket must'));
  });

  it('is called missing only where the policy wants one and the machine has none', async () => {
    const wantsTicket = throwing(new PolicyError('NOT_REGISTERED', 'Invalid launch ticket'));
    expect(await refusalText({}, wantsTicket)).toContain('no launch ticket was presented; launch_ticket of the system');
    expect(await refusalText({ operation: 'kms_import_keys' }, wantsTicket)).toContain('core.join_ticket_file');
    expect(await refusalText({ launchTicket: TICKET }, wantsTicket)).toBe('Boot denied: Invalid launch ticket');
    expect(await refusalText({}, throwing(new PolicyError('NOT_REGISTERED', 'no')))).toBe('Boot denied: no');
  });
});

describe('the boot record of GPUs', async () => {
  const gpus = testGpus(1);
  const [record, debugged] = [bootRecordOf(gpus), bootRecordOf(gpus, { dbgstat: 'enabled' })];
  const machine = await verified(machineWith([gpuEvent(record, 1)]));
  const MEASURED = { count: 1, ccMode: 'on', isProtected: true };
  const gpusSeen = async (gpuBootRecord: Uint8Array | undefined, of = machine) =>
    (await seenByPolicy({ verified: of, gpuBootRecord }))?.gpus;

  it('gives the policy their versions if the machine has measured it', async () => {
    const devices = [expect.objectContaining({ driverVersion: expect.any(String) })];
    expect(await gpusSeen(record)).toEqual({ ...MEASURED, devices });
  });

  it.each([
    ['missing', undefined],
    ['empty', new Uint8Array()],
    ['not the measured one', bootRecordOf(gpus, { 'x-nvidia-gpu-driver-version': '999.0' })],
    ['of the largest size', new Uint8Array(MAX_SENT_BOOT_RECORD)],
  ])('gives no versions when it is %s', async (_, shown) => {
    expect(await gpusSeen(shown)).toEqual(MEASURED);
  });

  it('gives no versions of a GPU in debug mode', async () => {
    expect(await gpusSeen(debugged, await verified(machineWith([gpuEvent(debugged, 1)])))).toEqual(MEASURED);
  });

  it('is refused when it is too large, unless the machine has measured no GPU', async () => {
    const large = new Uint8Array(MAX_SENT_BOOT_RECORD + 1);
    await expect(gpusSeen(large)).rejects.toEqual(refusedWith('INVALID_ARGUMENT', 'gpu_boot_record has'));
    expect(await gpusSeen(large, caller.verified)).toBeUndefined();
  });
});

it('a token needs each of its audiences on the list of the policy, if that has one', async () => {
  const outcome = (tokenAudiences: string[] | undefined, audiences?: string[]) =>
    refusalText(
      { operation: 'app_get_cert', audiences },
      deciding(() => ({ tokenAudiences })),
    );
  expect(await outcome(['a', 'b'], ['b', 'a'])).toBe('accepted');
  expect(await outcome(undefined, ['c'])).toBe('accepted');
  expect(await outcome([])).toBe('accepted');
  expect(await outcome(['a', 'b'], ['a', 'c'])).toBe("audience c is not in the application's tokenAudiences");
});

it('a policy that demands a bound session does so for applications only', async () => {
  const binding = deciding(() => ({ requireSessionBinding: true }));
  expect(await refusalText({ operation: 'app_get_cert' }, binding)).toContain('requires session binding');
  expect(await refusalText({ operation: 'kms_import_keys' }, binding)).toBe('accepted');
});

it('the KMS that roots are taken from is judged as a KMS', async () => {
  const source = { ...caller, operation: 'kms_export_keys' } as const;
  expect((await admitSource(source, rulesOf({ app: 'no' }).rules)).keyEpochs).toEqual({ rootEpoch: 0, appEpoch: 0 });
  await expect(admitSource(source, rulesOf({ kms: 'no' }).rules)).rejects.toThrow('Boot denied');
});

describe('a refusal, in the words of upstream dstack', async () => {
  const [debugged, old] = [await verified(debugNitro()), await verified(tdx(tcb('OutOfDate')))];

  it.each([
    [new PolicyError('NOT_REGISTERED', 'no'), false, 'Boot denied: no'],
    [new PolicyError('NOT_REGISTERED', 'no'), true, 'Authorization denied: no'],
    [new AppraisalError('GPU_NOT_ATTESTED', 'no'), true, 'Authorization denied: no'],
    [new PolicyError('BACKEND_CHAIN_UNAVAILABLE', 'away'), true, 'Boot denied: away'],
    [new PolicyError('BACKEND_UNAVAILABLE', 'away'), true, 'away'],
  ])('by %s, with epochs: %s', async (error, hasEpochs, text) => {
    expect(await refusalText({}, throwing(error, hasEpochs))).toBe(text);
  });

  it('of an enclave in debug mode or with another image is one of the image, and that of an old TCB is not', async () => {
    const IMAGE_CONTEXT = /^Failed to verify os image hash/;
    expect(await refusalText({ verified: debugged }, rules)).toMatch(IMAGE_CONTEXT);
    const vmConfig = JSON.stringify({ os_image_hash: 'ee'.repeat(32) });
    expect(await refusalText({ verified: enclave, vmConfig }, rules)).toMatch(IMAGE_CONTEXT);
    expect(await refusalText({ verified: old }, rules)).toMatch(/^TCB/);
  });

  it.each([
    [new PolicyError('BACKEND_UNAVAILABLE', 'at a private address'), 'no policy'],
    [new PolicyError('BACKEND_ANSWER_INVALID', 'from a private address'), 'no policy'],
    [new PolicyError('NOT_REGISTERED', 'not listed'), 'not listed'],
    [new TypeError('a fault'), 'a fault'],
  ])('of a public call by %s says: %s', (error, message) => {
    const cause = message === error.message ? {} : { code: 'INTERNAL_ERROR', cause: error };
    expect(() => explainOutage('no policy')(error)).toThrow(expect.objectContaining({ message, ...cause }));
  });
});

describe('the observers', async () => {
  const guest = await verified(snp());
  const withOtherTables = await verified(tdxLiteGuest(SMALL_IMAGE, { tables: new Uint8Array(48) }));

  it('learn what was accepted without a check, and need not exist', async () => {
    const request = { ...caller, verified: withOtherTables };
    const { osImageHash } = bootInfo(withOtherTables, { view: 'runtime' });
    const lenient = { ...rules, images: { ...NO_KNOWN_IMAGES, insecureAnyAcpiTables: new Set([osImageHash]) } };
    expect((await admit(request, lenient)).unchecked).toEqual(['acpi-tables']);
    const told: unknown[] = [];
    await admit(request, { ...lenient, acceptedUnchecked: (_machine, unchecked) => void told.push(unchecked) });
    expect(told).toEqual([['acpi-tables']]);
  });

  it('learn of an accepted machine, and as what it was accepted', async () => {
    const told: string[] = [];
    const observed: ReleaseRules = { ...rules, accepted: (_verified, as) => void told.push(as) };
    await admit(caller, observed);
    await admit({ ...caller, operation: 'kms_import_keys' }, observed);
    expect(told).toEqual(['app', 'kms']);
  });

  it("learn for which product line AMD's list was missing", async () => {
    if (guest.platform.kind !== 'sev-snp') throw new Error('not SEV-SNP');
    const told: unknown[] = [];
    const strict = { ...rules, sevSnpKeyRelease: true, requireSnpRevocationList: true };
    for (const cpuId of [{ family: 0x19, model: 1, stepping: 1 }, null]) {
      const platform = { ...guest.platform, revocationChecked: false, report: { ...guest.platform.report, cpuId } };
      const request = { ...caller, verified: { ...guest, platform } };
      await outcomeOf(() => admit(request, { ...strict, amdListSeen: (...seen) => void told.push(seen) }));
    }
    expect(told).toEqual([
      [expect.stringMatching(/milan/i), false],
      ['an unnamed product line', false],
    ]);
  });
});

it("another party's policy service is told none of our own fields, and the older device id where it lists those", async () => {
  const info = await seenByPolicy({ verified: enclave });
  const other = await seenByPolicy({});
  if (info === undefined || other === undefined) throw new Error('the policy was not asked');
  const { legacyDeviceId, ...common } = info;
  expect(bootInfoJson({ ...info, gcpProject: '7' })).toEqual({ ...common, attestationMode: 'dstack-nitro-enclave' });
  expect(legacyDeviceId).toMatch(/^[0-9a-f]{64}$/);
  expect(withLegacyDeviceId(info)).toEqual({ ...common, deviceId: legacyDeviceId });
  expect(withLegacyDeviceId(other)).toEqual(other);
});
