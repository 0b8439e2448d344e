import { expect, it } from 'vitest';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.ts';
import type { AdmissionRequest } from '../../../src/kms/admission/admit.ts';
import type { KeyEpochs } from '../../../src/kms/authorization/app-authorizer.ts';
import { assertSafeCurrentKeys } from '../../../src/kms/epochs/compromised-keys.ts';
import { assertBootUnderNewestEpoch } from '../../../src/kms/epochs/contract-boot.ts';
import { grantEpochs } from '../../../src/kms/epochs/grant-epochs.ts';
import { assertNotReplayed } from '../../../src/kms/epochs/replayed-evidence.ts';
import { hasLeakMark, withLeakMark } from '../../../src/kms/keys/leak-mark.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { MACHINE } from '../../support/chain/machines.ts';
import { app, bootOf, nitro, outcomeOf, snp, tdx, verified } from '../../support/kms/callers.ts';
import { afterLeakAt, registryOf, rootOf, rootsOf } from '../../support/kms/held-roots.ts';

const providerOf = (letter: string) => ({ name: 'kms', id: hex(rootOf(letter).rootCaKey.spki) }) as const;
const under = (letter: string, appEpoch?: number) => ({
  app: { ...bootOf(app), keyProvider: providerOf(letter), appEpoch },
});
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
  'a machine of app epoch 0': await verified(tdx(under('C', 0))),
  'a machine of app epoch 1': await verified(tdx(under('C', 1))),
  'an AMD guest of app epoch 0': await verified(snp(under('C', 0))),
  'an AMD guest of app epoch 1': await verified(snp(under('C', 1))),
  'an enclave': enclave,
  'an enclave that claims root 0': withEvents(enclave, eventsOf(a)),
  'an enclave that claims root 1': withEvents(enclave, eventsOf(b)),
};
type Row = [keyof typeof CALLERS, Partial<AdmissionRequest> & { proven?: KeyEpochs }, string];

const CERTIFICATE = { operation: 'app_get_cert' } as const;
const BOUND = { sessionBound: true };
const SAFE_PROOF = { proven: { rootEpoch: 2, appEpoch: 1 } };
const [LEAKED, NOT_BOUND] = ['AppraisalError KEYS_LEAKED', 'AppraisalError SESSION_NOT_BOUND'];

function outcome(caller: Row[0], more: Row[1], keyring: Keyring, leakedAppEpoch?: number): Promise<string> {
  const request = { verified: CALLERS[caller], vmConfig: '', view: 'runtime', operation: 'app_get_key' } as const;
  const decision = { gatewayAppId: '', epochs: registryOf('ABC', 2), leakedAppEpoch };
  const rules = { keyring, served: { oldestRootEpoch: 2 }, isOwn: () => false };
  const asked = { ...request, ...more };
  return outcomeOf(async () => {
    const grant = { decision, keyring, granted: grantEpochs(asked, MACHINE, decision, rules) };
    assertSafeCurrentKeys(asked, grant, () => more.proven ?? null);
    assertNotReplayed(asked, grant);
  });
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
  ['a machine of root 1', {}, 'accepted'],
  ['a machine of another KMS', {}, NOT_BOUND],
  ['a machine of another KMS', BOUND, 'accepted'],
  ['a boot flow at its disk', { epochs: { rootEpoch: 1 } }, 'accepted'],
  ['an AMD guest that pins root 0', {}, LEAKED],
  ['an AMD guest that pins root 1', {}, 'accepted'],
  ['an AMD guest that only claims root 1', {}, NOT_BOUND],
  ['an enclave', CERTIFICATE, NOT_BOUND],
  ['an enclave', BOUND, 'accepted'],
  ['an enclave', { ...BOUND, shownRoot: 0 }, LEAKED],
  ['an enclave', { ...BOUND, shownRoot: 0, epochs: { rootEpoch: 0 }, ...SAFE_PROOF }, LEAKED],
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
  ...(['a machine of app epoch 0', 'an AMD guest of app epoch 0'] as const).flatMap((caller): Row[] => [
    [caller, { ...BOUND, ...SAFE_PROOF }, LEAKED],
    [caller, { ...BOUND, ...CERTIFICATE }, LEAKED],
  ]),
  ['a machine of app epoch 1', BOUND, 'accepted'],
  ['an AMD guest of app epoch 1', {}, 'accepted'],
  ['a boot flow at its disk', { epochs: { appEpoch: 1 } }, 'accepted'],
  ['a boot flow at its disk', { epochs: { rootEpoch: 1 } }, 'accepted'],
  ['an AMD guest that pins root 1', {}, 'accepted'],
])('after app epoch 0 has leaked, %s with %j is %s', async (caller, more, expected) => {
  expect(await outcome(caller, more, planned, 0)).toBe(expected);
});

const STILL_BOOTING = ['a boot flow', 'a boot flow at its disk'];

it.each([
  ['root', afterLeak, undefined, { rootEpoch: 0, appEpoch: 1 }, / root 0$/],
  ['app', planned, 0, { rootEpoch: 2, appEpoch: 0 }, / app epoch 0$/],
])(
  'keys of a leaked %s epoch go only to a running machine that proves safe keys',
  async (_, keyring, leaked, epochs, ofLeakedKeys) => {
    for (const caller of Object.keys(CALLERS) as Row[0][]) {
      const ask = (more: Row[1]) => outcome(caller, { ...BOUND, epochs, ...more }, keyring, leaked);
      const isAllowed = !STILL_BOOTING.includes(caller) && !ofLeakedKeys.test(caller);
      expect(await ask(SAFE_PROOF), caller).toBe(isAllowed ? 'accepted' : LEAKED);
      for (const more of [{}, { proven: epochs }, { ...SAFE_PROOF, ...CERTIFICATE }])
        expect(await ask(more), caller).toBe(LEAKED);
    }
  },
);

it('the mark of a leak is that of the specification', () => {
  const scalar = withLeakMark(Buffer.alloc(32, 0x44));
  expect(hex(scalar)).toBe(`${'44'.repeat(24)}56abf5200e917c10`);
  expect([hasLeakMark(scalar), hasLeakMark(Buffer.alloc(32, 0x44))]).toEqual([true, false]);
});

const PINNED = 'AppraisalError APP_EPOCH_PINNED';

it.each<[Row[0], listedIn: number[], hasProof: boolean, string]>([
  ['a boot flow', [0], false, 'accepted'],
  ['a boot flow', [0, 1], false, PINNED],
  ['a boot flow', [0, 2], false, PINNED],
  ['an AMD guest of app epoch 0', [0, 2], false, PINNED],
  ['an AMD guest of app epoch 0', [0, 2], true, 'accepted'],
  ['an AMD guest of app epoch 1', [0, 2], false, 'accepted'],
  ['a boot flow at its disk', [0, 2], false, 'accepted'],
  ['a machine of app epoch 1', [0, 2], true, 'accepted'],
])('under a contract, %s that is listed in %j (proof: %j) and asks for app epoch 0 is %s', async (...row) => {
  const [caller, listedIn, hasProof, expected] = row;
  const request = { verified: CALLERS[caller], operation: 'app_get_key', isForBoot: true } as const;
  const decision = { gatewayAppId: '', epochs: { ...registryOf('ABC', 2), appEpoch: 2 } };
  const grant = { decision, keyring: planned, granted: { rootEpoch: 2, appEpoch: 0 } };
  const contract = {
    kind: 'monotonic',
    unconfirmedRoot: async () => undefined,
    omitsVersion: async (_: unknown, epoch: number) => !listedIn.includes(epoch),
  } as const;
  const ask = () => assertBootUnderNewestEpoch(request, MACHINE, grant, contract, () => hasProof);
  expect(await outcomeOf(ask)).toBe(expected);
});
