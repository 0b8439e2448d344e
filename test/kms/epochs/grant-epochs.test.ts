import { expect, it } from 'vitest';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.js';
import type { AdmissionRequest } from '../../../src/kms/admission/admit.js';
import { grantEpochs } from '../../../src/kms/epochs/grant-epochs.js';
import { hasLeakMark, withLeakMark } from '../../../src/kms/keys/leak-mark.js';
import { Keyring } from '../../../src/kms/keys/keyring.js';
import { hex } from '../../../src/lib/encoding/hex.js';
import { MACHINE } from '../../support/chain/machines.js';
import { app, bootOf, nitro, outcomeOf, snp, tdx, verified } from '../../support/kms/callers.js';
import { afterLeakAt, registryOf, rootOf, rootsOf } from '../../support/kms/held-roots.js';

const providerOf = (letter: string) => ({ name: 'kms', id: hex(rootOf(letter).rootCaKey.spki) }) as const;
const under = (letter: string) => ({ app: { ...bootOf(app), keyProvider: providerOf(letter) } });
const eventsOf = ({ attestation }: VerifiedAttestation) => attestation.stack.runtimeEvents;
const withEvents = (machine: VerifiedAttestation, runtimeEvents: ReturnType<typeof eventsOf>) => ({
  ...machine,
  attestation: { ...machine.attestation, stack: { ...machine.attestation.stack, runtimeEvents } },
});

const [booting, enclave] = [await verified(tdx({ app: bootOf(app) })), await verified(nitro())];
const [a, b, c] = [await verified(tdx(under('A'))), await verified(tdx(under('B'))), await verified(tdx(under('C')))];
const CALLERS = {
  'a boot flow': booting,
  'a machine without a provider': withEvents(booting, [...eventsOf(booting), ...eventsOf(a).slice(-1)]),
  'a machine of root 0': a,
  'a machine of root 1': b,
  'a machine of root 2': c,
  'a machine of another KMS': await verified(tdx(under('X'))),
  'a boot flow at its disk': withEvents(c, eventsOf(c).slice(0, -1)),
  'an AMD guest that pins root 0': await verified(snp(under('A'))),
  'an AMD guest that pins root 1': await verified(snp(under('B'))),
  'an AMD guest that only claims root 1': withEvents(await verified(snp()), eventsOf(b)),
  'an enclave': enclave,
  'an enclave that claims root 0': withEvents(enclave, eventsOf(a)),
  'an enclave that claims root 1': withEvents(enclave, eventsOf(b)),
};
type Row = [keyof typeof CALLERS, Partial<AdmissionRequest>, string];

const CERTIFICATE = { operation: 'app_get_cert' } as const;
const BOUND = { sessionBound: true };
const [LEAKED, NOT_BOUND] = ['AppraisalError KEYS_LEAKED', 'AppraisalError SESSION_NOT_BOUND'];

function outcome(caller: Row[0], more: Row[1], keyring: Keyring, leakedAppEpoch?: number): Promise<string> {
  const request = { verified: CALLERS[caller], vmConfig: '', view: 'runtime', operation: 'app_get_key' } as const;
  const decision = { gatewayAppId: '', epochs: registryOf('ABC', 2), leakedAppEpoch };
  const rules = { keyring, served: { oldestRootEpoch: 2 }, isOwn: () => false };
  return outcomeOf(async () => grantEpochs({ ...request, ...more }, MACHINE, decision, rules));
}

it('a certificate from early in the boot hides no leaked root that the bound machine has booted under', async () => {
  const boundTo = (boundMachine: typeof a) => outcome('a boot flow', { ...BOUND, boundMachine }, afterLeak);
  expect([await boundTo(a), await boundTo(b)]).toEqual([LEAKED, 'accepted']);
});

const planned = new Keyring(rootsOf('ABC'), 2);
const afterLeak = new Keyring(afterLeakAt('ABC', 1), 2);

const WITHOUT_ROOT = [
  'a boot flow',
  'a machine without a provider',
  'a machine of another KMS',
  'an AMD guest that only claims root 1',
  'an enclave',
  'an enclave that claims root 1',
] as const;

it.each<Row>([
  ['a boot flow', {}, 'accepted'],
  ['a machine without a provider', {}, NOT_BOUND],
  ['a machine of root 0', {}, LEAKED],
  ['a machine of root 0', BOUND, LEAKED],
  ['a machine of root 0', { ...CERTIFICATE, ...BOUND, trustedRoot: 1 }, LEAKED],
  ['a machine of root 1', CERTIFICATE, 'accepted'],
  ['a machine of root 0', { epochs: { rootEpoch: 1 } }, LEAKED],
  ['a machine of root 0', { epochs: { rootEpoch: 0 } }, 'accepted'],
  ['a machine of root 1', {}, 'accepted'],
  ['a machine of root 2', { epochs: { rootEpoch: 0 } }, 'accepted'],
  ['a machine of another KMS', {}, NOT_BOUND],
  ['a machine of another KMS', BOUND, 'accepted'],
  ['a boot flow at its disk', { epochs: { rootEpoch: 0 } }, LEAKED],
  ['a boot flow at its disk', { epochs: { rootEpoch: 1 } }, 'accepted'],
  ['an AMD guest that pins root 0', {}, LEAKED],
  ['an AMD guest that pins root 1', {}, 'accepted'],
  ['an AMD guest that only claims root 1', {}, NOT_BOUND],
  ['an enclave', CERTIFICATE, NOT_BOUND],
  ['an enclave', BOUND, 'accepted'],
  ['an enclave', { ...BOUND, shownRoot: 0 }, LEAKED],
  ['an enclave', { ...BOUND, shownRoot: 0, epochs: { rootEpoch: 0 } }, 'accepted'],
  ...WITHOUT_ROOT.flatMap((caller): Row[] => [
    [caller, { ...CERTIFICATE, ...BOUND, trustedRoot: 0 }, LEAKED],
    [caller, { ...CERTIFICATE, ...BOUND }, LEAKED],
    [caller, { ...CERTIFICATE, trustedRoot: 1 }, NOT_BOUND],
    [caller, { ...CERTIFICATE, ...BOUND, trustedRoot: 1 }, 'accepted'],
  ]),
  ['an enclave that claims root 0', BOUND, LEAKED],
  ['an enclave that claims root 1', {}, NOT_BOUND],
  ['an enclave that claims root 1', BOUND, 'accepted'],
])('after root 0 has leaked, %s with %j is %s', async (caller, more, expected) => {
  expect(await outcome(caller, more, afterLeak)).toBe(expected);
  expect(await outcome(caller, more, planned)).toBe('accepted');
});

it.each<Row>([
  ['a boot flow', {}, 'accepted'],
  ['a machine of root 2', {}, NOT_BOUND],
  ['a machine of root 1', { epochs: { rootEpoch: 1 } }, NOT_BOUND],
  ['a machine of root 2', { epochs: { rootEpoch: 0, appEpoch: 1 } }, NOT_BOUND],
  ['a machine of root 2', BOUND, 'accepted'],
  ['a machine of root 2', CERTIFICATE, 'accepted'],
  ['a machine of root 2', { epochs: { appEpoch: 0 } }, 'accepted'],
  ['a boot flow at its disk', { epochs: { appEpoch: 0 } }, LEAKED],
  ['a boot flow at its disk', { epochs: { appEpoch: 1 } }, 'accepted'],
  ['a boot flow at its disk', { epochs: { rootEpoch: 1 } }, 'accepted'],
  ['an AMD guest that pins root 1', {}, 'accepted'],
])('after app epoch 0 has leaked, %s with %j is %s', async (caller, more, expected) => {
  expect(await outcome(caller, more, planned, 0)).toBe(expected);
});

it('the mark of a leak is that of the specification', () => {
  const scalar = withLeakMark(Buffer.alloc(32, 0x44));
  expect(hex(scalar)).toBe(`${'44'.repeat(24)}56abf5200e917c10`);
  expect([hasLeakMark(scalar), hasLeakMark(Buffer.alloc(32, 0x44))]).toEqual([true, false]);
});

it.each<[Row[1], string]>([
  [{ epochs: { rootEpoch: 2, appEpoch: 2 } }, 'accepted'],
  [{ epochs: { rootEpoch: 3 } }, 'ServiceError INVALID_ARGUMENT'],
  [{ epochs: { appEpoch: 3 } }, 'ServiceError INVALID_ARGUMENT'],
  [{ isForBoot: true, shownRoot: 1 }, 'AppraisalError ROOT_NOT_SHOWN'],
])('while both current epochs are 2, a boot flow with %j is %s', async (more, expected) => {
  expect(await outcome('a boot flow', more, planned)).toBe(expected);
});
