import { describe, expect, it } from 'vitest';
import { admit, type AdmissionRequest, type ReleaseRules } from '../../../src/kms/admission/admit.ts';
import type { Authorization } from '../../../src/kms/authorization/app-authorizer.ts';
import { IMAGE } from '../../support/development-kms.ts';
import {
  debugNitro,
  gcp,
  type Machine,
  naming,
  nitro,
  type Operator,
  otherImage,
  outcomeOf,
  rulesOf,
  snp,
  tcb,
  tdx,
  verified,
} from '../../support/kms/callers.ts';
import { registryOf } from '../../support/kms/held-roots.ts';

type Row = [caller: string, outcome: string, asked: string, evidence: Machine, operator?: Operator];

const debugTdx = tdx({ tdAttributes: Uint8Array.of(1, 0, 0, 0x10, 0, 0, 0, 0) });
const debugSnp = snp({ policy: 0xb0000n });
const openGate: Operator = { sevSnpKeyRelease: true };
const anyStatus: Operator = { appraisal: { acceptedTcbStatuses: ['UpToDate', 'OutOfDate', 'Revoked'] } };

async function decide(evidence: Machine, operator: Operator, request: Partial<AdmissionRequest> = {}): Promise<string> {
  const { rules, asked } = rulesOf(operator);
  const outcome = await outcomeOf(async () =>
    admit(
      { verified: await verified(evidence), vmConfig: '', view: 'runtime', operation: 'app_get_key', ...request },
      rules,
    ),
  );
  return `${outcome}, asked: ${asked.join(', ') || 'nobody'}`;
}

describe('who may have keys', () => {
  it.each<Row>([
    // What each platform takes where the policy says yes.
    ['TDX', 'accepted', 'policy, images', tdx()],
    ['TDX on GCP', 'accepted', 'policy, images', gcp()],
    ['Nitro Enclave', 'accepted', 'policy', nitro()],
    ['SEV-SNP', 'AppraisalError RELEASE_GATE_CLOSED', 'nobody', snp()],
    ['SEV-SNP with sev_snp_key_release', 'accepted', 'policy, images', snp(), openGate],
    // In debug mode the host reads the memory.
    ['TDX in debug mode', 'AppraisalError DEBUG_MODE', 'nobody', debugTdx],
    ['Nitro Enclave in debug mode', 'AppraisalError DEBUG_MODE', 'nobody', debugNitro()],
    ['SEV-SNP in debug mode', 'AppraisalError DEBUG_MODE', 'nobody', debugSnp, openGate],
    // Firmware and microcode.
    ['old TCB', 'AppraisalError TCB_STATUS_NOT_ACCEPTED', 'nobody', tdx(tcb('OutOfDate'))],
    ['old TCB, accepted', 'accepted', 'policy, images', tdx(tcb('OutOfDate')), anyStatus],
    ['advisory', 'AppraisalError ADVISORY_NOT_ACCEPTED', 'nobody', tdx(tcb('OutOfDate', 'INTEL-SA-1')), anyStatus],
    ['revoked TCB, accepted', 'VerificationError TCB_REVOKED', 'nobody', tdx(tcb('Revoked')), anyStatus],
    // The policy.
    ['not listed', 'PolicyError NOT_REGISTERED', 'policy', tdx(), { app: 'no' }],
    ['policy does not answer', 'PolicyError BACKEND_UNAVAILABLE', 'policy', tdx(), { app: 'no answer' }],
    // The image, which until here is the caller's word.
    ['unknown image', 'AppraisalError IMAGE_NOT_VERIFIABLE', 'policy, images', tdx(naming(otherImage))],
    [
      'not the image it names',
      'AppraisalError IMAGE_HASH_MISMATCH',
      'policy, images',
      tdx({ ...naming(IMAGE), imageHash: otherImage }),
    ],
    ['unknown image, none verified', 'accepted', 'policy', tdx(naming(otherImage)), { imagesUnverified: true }],
  ])('%s: %s, asked: %s', async (_caller, outcome, asked, evidence, operator = {}) => {
    expect(await decide(evidence, operator)).toBe(`${outcome}, asked: ${asked}`);
  });

  it('a KMS is judged by the same rules, and the policy asked about it as a KMS', async () => {
    expect(await decide(tdx(), { app: 'no' }, { operation: 'kms_import_keys' })).toBe(
      'accepted, asked: policy on kms, images',
    );
    expect(await decide(snp(), {}, { operation: 'kms_import_keys' })).toBe(
      'AppraisalError RELEASE_GATE_CLOSED, asked: nobody',
    );
  });

  it("verifies the image by the request's VM configuration, where the evidence has none", async () => {
    const { attest, ...machine } = gcp();
    const { config: vmConfig } = (await attest(new Uint8Array(64))).stack;
    const bare: Machine = {
      ...machine,
      attest: async (data) =>
        attest(data).then((evidence) => ({ ...evidence, stack: { ...evidence.stack, config: '' } })),
    };
    expect(await decide(bare, {}, { vmConfig })).toBe('accepted, asked: policy, images');
  });

  it('an unreadable VM configuration is the fault of the request that brings it, else of the evidence', async () => {
    const vmConfig = '{"os_image_hash":"zz"}';
    expect(await decide(tdx(), {}, { vmConfig })).toBe('ServiceError INVALID_ARGUMENT, asked: nobody');
    expect(await decide(tdx({ vmConfig }), {})).toBe('VerificationError VM_CONFIG_MALFORMED, asked: nobody');
  });
});

describe('an admission', async () => {
  const caller = { verified: await verified(tdx()), vmConfig: '', view: 'runtime', operation: 'app_get_key' } as const;
  const { rules } = rulesOf({});
  const answering = (decision: Partial<Authorization>): ReleaseRules => {
    const authorize = async () => ({ gatewayAppId: '', ...decision });
    return { ...rules, authorizer: { ...rules.authorizer, authorizeApp: authorize, authorizeKms: authorize } };
  };

  it('takes a session for unbound unless told otherwise', async () => {
    const binding = answering({ requireSessionBinding: true });
    expect(await outcomeOf(() => admit(caller, binding))).toBe('AppraisalError SESSION_NOT_BOUND');
    expect(await outcomeOf(() => admit({ ...caller, sessionBound: true }, binding))).toBe('accepted');
  });

  it("needs AMD's revocation list where that is required, and for SEV-SNP only", async () => {
    const machine = await verified(snp());
    const outcome = (revocationChecked: boolean, requireSnpRevocationList: boolean, from = machine) => {
      const platform = { ...from.platform, revocationChecked };
      const strict = { ...rules, sevSnpKeyRelease: true, requireSnpRevocationList };
      return outcomeOf(() => admit({ ...caller, verified: { ...from, platform } }, strict));
    };
    expect(await outcome(false, true)).toBe('CollateralError COLLATERAL_UNAVAILABLE');
    for (const other of [outcome(true, true), outcome(false, false), outcome(false, true, caller.verified)])
      expect(await other).toBe('accepted');
  });

  it('tells the audit log whether the image was checked, and the current root of a KMS', async () => {
    const acceptedUnchecked = () => expect.unreachable();
    expect(await admit(caller, { ...rules, acceptedUnchecked })).toMatchObject({ imageChecked: true, unchecked: [] });
    expect(await admit(caller, { ...rules, images: null })).toMatchObject({ imageChecked: false, unchecked: [] });
    const kms = await admit({ ...caller, operation: 'kms_import_keys' }, answering({ epochs: registryOf('AB', 3) }));
    expect(kms.keyEpochs).toEqual({ rootEpoch: 1, appEpoch: 0 });
  });

  it.each([
    ['no', 1],
    ['no answer', 0],
  ] as const)('lists a refusal when the policy says %s: %i times', async (app, times) => {
    let listed = 0;
    await expect(admit(caller, { ...rulesOf({ app }).rules, refused: () => void listed++ })).rejects.toThrow();
    expect(listed).toBe(times);
  });
});

it.each([
  ['app-id', 19, 'VerificationError APP_ID_INVALID'],
  ['app-id', 21, 'VerificationError APP_ID_INVALID'],
  ['instance-id', 0, 'accepted'],
  ['instance-id', 19, 'VerificationError APP_INFO_INVALID'],
  ['instance-id', 20, 'accepted'],
  ['instance-id', 21, 'VerificationError APP_INFO_INVALID'],
  ['compose-hash', 31, 'VerificationError APP_INFO_INVALID'],
  ['compose-hash', 32, 'accepted'],
  ['compose-hash', 33, 'VerificationError APP_INFO_INVALID'],
])('a measured %s of %i bytes: %s', async (name, bytes, outcome) => {
  const genuine = await verified(tdx());
  const { stack } = genuine.attestation;
  const runtimeEvents = stack.runtimeEvents.map((event) =>
    event.event === name ? { ...event, payload: Buffer.alloc(bytes, 1) } : event,
  );
  const attestation = { ...genuine.attestation, stack: { ...stack, runtimeEvents } };
  expect(await decide(tdx(), {}, { verified: { ...genuine, attestation } })).toBe(
    `${outcome}, asked: ${outcome === 'accepted' ? 'policy, images' : 'nobody'}`,
  );
});
