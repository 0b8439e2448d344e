// A twin differs from a machine in one fact. It holds the machine's TLS key, and answers the challenge of either side.
import { randomBytes } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { judge } from '../../../src/attestation/appraisal/appraise.ts';
import { ANY_TCB, STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import type { RuntimeEvent } from '../../../src/attestation/evidence/attestation.ts';
import type { AttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { shownBootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { measuredEvents } from '../../../src/attestation/evidence/measured-events.ts';
import { machineDifference } from '../../../src/attestation/evidence/same-machine.ts';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.ts';
import { isSent } from '../../../src/attestation/ra-tls/sent-evidence.ts';
import { cpuidText, judgeFirmware, levelsOf } from '../../../src/attestation/sev-snp/firmware.ts';
import { bindKmsSession } from '../../../src/client/kms-session.ts';
import { SessionBindings } from '../../../src/kms/admission/session-binding.ts';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { JsonFields } from '../../../src/lib/encoding/json-fields.ts';
import { issueTempCa } from '../../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { machineNamed, PLATFORMS } from '../../support/any-platform.ts';
import { clock, NOW } from '../../support/development-kms.ts';
import { app, outcomeOf, snp, tdx, verified } from '../../support/kms/callers.ts';

const appraisal = { ...STRICT_POLICY, ...ANY_TCB, insecureAllowDebug: true };
const [OURS, THEIRS] = [0, 1].map(() => issueTempCa(randomP256Key(randomBytes), defaultValidity(NOW))) as [
  Uint8Array,
  Uint8Array,
];
const EXPORTER = new Uint8Array(32);
const NO_DEVICE = { attest: () => Promise.reject(new Error('not needed')) };

/** Tries binding at the KMS and at the client. @param now the certificate's evidence as it would be verified now */
async function binds(certified: VerifiedAttestation, fresh: VerifiedAttestation, now = certified): Promise<boolean[]> {
  const verifier: AttestationVerifier = { verify: async (evidence) => (isSent(evidence) ? fresh : now) };
  const common = { evidence: NO_DEVICE, verifier, appraisal, random: randomBytes };
  const authorizer = { sevSnpTcbRequirements: async () => null };
  const kms = new SessionBindings({ ...common, authorizer, required: true, maxAgeSeconds: 600, clock });
  const session = { peerCertificate: THEIRS, ownCertificate: () => OURS, exporter: () => EXPORTER };
  kms.challenge(session);
  const socket = { getPeerCertificate: () => ({ raw: OURS }), exportKeyingMaterial: () => EXPORTER };
  const call = async () => new JsonFields({ attestation: '00' }, 'response', (detail) => new Error(detail));
  const client = { socket: socket as unknown as TLSSocket, server: certified, clientSpki: null, call };
  const outcomes = [
    await outcomeOf(() => kms.bind(session, certified, { attestation: EXPORTER, sender: '' })),
    await outcomeOf(() => bindKmsSession({ ...client, callUnproved: call, signal: AbortSignal.any([]) }, common)),
  ];
  return outcomes.map((outcome) => outcome === 'accepted');
}

const event = (name: string, text = ''): RuntimeEvent => ({ event: name, payload: Buffer.from(text), version: 2 });
const LATE_BOOT = [
  event('os-image-hash', 'image'),
  event('key-provider', '{"name":"kms","id":"aa"}'),
  event('storage-fs', 'zfs'),
  event('storage-encrypted', '1'),
  event('system-ready'),
];

function withEvents(machine: VerifiedAttestation, ...more: readonly RuntimeEvent[]): VerifiedAttestation {
  const { stack } = machine.attestation;
  const runtimeEvents = [...stack.runtimeEvents, ...more];
  return { ...machine, attestation: { ...machine.attestation, stack: { ...stack, runtimeEvents } } };
}

type Path = readonly (string | number)[];

/** Every value in `node`, so that a new fact is tried without a change here. */
function pathsIn(node: unknown, path: Path = []): readonly Path[] {
  if (node instanceof Uint8Array || typeof node !== 'object') return [path];
  const entries = node instanceof Map ? [...node] : Object.entries(node ?? {});
  return entries.length === 0 ? [path] : entries.flatMap(([key, value]) => pathsIn(value, [...path, key]));
}

function changed(node: unknown, [key, ...rest]: Path, dice: number): unknown {
  if (key !== undefined) {
    if (node instanceof Map) return new Map(node).set(key, changed(node.get(key), rest, dice));
    const value = changed((node as Record<string, unknown>)[key], rest, dice);
    return Array.isArray(node) ? node.with(Number(key), value) : { ...(node as object), [key]: value };
  }
  if (node instanceof Uint8Array)
    return node.length === 0 ? Uint8Array.of(1) : node.map((byte, at) => (at === dice % node.length ? byte ^ 1 : byte));
  if (node === 'UpToDate') return ANY_TCB.acceptedTcbStatuses.slice(1).at(dice % 5);
  if (typeof node === 'string') return node.startsWith('{') ? `{"os_image_hash":"${'ab'.repeat(32)}"}` : `x${node}`;
  if (typeof node === 'bigint') return node ^ (1n << BigInt(dice % 25));
  if (typeof node === 'number') return node + 1;
  return Array.isArray(node) ? ['INTEL-SA-00001'] : node === null ? null : !node;
}

/** All that a policy, a minimum for SEV-SNP at the level of `of`, and an appraisal can tell about `machine`. */
function seen(machine: VerifiedAttestation, of: VerifiedAttestation): unknown {
  const [ours, theirs] = [of.platform, machine.platform];
  const cpuId = ours.kind === 'sev-snp' ? ours.report.cpuId : null;
  const minimum = ours.kind === 'sev-snp' &&
    cpuId && [{ cpuid: cpuidText(cpuId), ...levelsOf(cpuId, ours.report.reportedTcb) }];
  const own = ['tcb-evaluation-number', ...(minimum ? ['tcb-status'] : [])];
  return [
    { ...shownBootInfo(machine, { view: 'runtime' }), ...(minimum && { tcbStatus: '' }) },
    measuredEvents(machine),
    judge(machine, appraisal).claims.filter(({ name }) => !own.includes(name)),
    theirs.kind === 'sev-snp' && [theirs.revocationChecked, judgeFirmware(theirs.report, minimum || null).tcbStatus],
    'document' in theirs && theirs.document.moduleId,
  ];
}

/** Verification ties these to other values, which are changed too: the events, and `hostData`. */
const FOLLOWS = /^platform\.(kind|mrConfig\..*|report\.rtmrs\.3|(tpm|document)\.pcrs\.14)$|^attestation\.platform/;

describe.each(PLATFORMS)('on %s', async (name) => {
  const booting = await verified(machineNamed(name, app));
  // A twin can be worse only where the machine is good.
  const checked = booting.platform.kind === 'sev-snp' ? { revocationChecked: true } : {};
  const early = { ...booting, platform: { ...booting.platform, ...checked } };
  const machine = withEvents(early, ...LATE_BOOT, event('of the application', 'a'));

  it('no twin that a policy could tell from the machine binds a session, on either side', async () => {
    const paths = pathsIn(machine).filter((path) => !FOLLOWS.test(path.join('.')));
    const refused = new Set<string>();
    const property = fc.property(fc.nat(), async (dice) => {
      for (const path of paths) {
        const twin = changed(machine, path, dice) as VerifiedAttestation;
        const isAlike = JSON.stringify(seen(twin, machine)) === JSON.stringify(seen(machine, machine));
        if (isAlike) continue;
        expect(await binds(machine, twin), path.join('.')).toEqual([false, false]);
        refused.add(path.join('.'));
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 8, endOnFailure: true });
    expect(refused.size).toBeGreaterThan(8);
  });

  it('the machine binds with a certificate from any earlier moment of its boot, but not from a later one', async () => {
    for (let count = 0; count <= LATE_BOOT.length; count++)
      expect(await binds(withEvents(early, ...LATE_BOOT.slice(0, count)), machine)).toEqual([true, true]);
    expect(await binds(machine, withEvents(machine, event('key-provider', 'of an application')))).toEqual([true, true]);
    expect(await binds(machine, early)).toEqual([false, false]);
  });
});

describe("Intel's rating", async () => {
  const machine = await verified(tdx());
  const rated = (tcbStatus: string, ...advisoryIds: string[]) => ({ ...machine, tcbStatus, advisoryIds });
  const outdated = rated('OutOfDate', 'A');

  it.each([
    ['is better now', outdated, machine, true],
    ['asks for a relaunch after an update', outdated, rated('TDRelaunchAdvised', 'A'), true],
    ['is worse now', machine, outdated, false],
    ['has one more advisory now', outdated, rated('OutOfDate', 'A', 'B'), false],
    ['is another one, which a policy need not list', outdated, rated('SWHardeningNeeded'), false],
  ])('%s', async (_, certified, fresh, isBound) => {
    expect(await binds(certified, fresh)).toEqual([isBound, isBound]);
  });

  it('has fallen for the same firmware since the certificate was verified', async () => {
    expect(await binds(machine, outdated, outdated)).toEqual([true, true]);
  });

  it('of the key counts in a verdict', () => {
    expect(machineDifference(outdated, machine, 'verdict')).toBeNull();
    expect(machineDifference(rated('SWHardeningNeeded'), outdated, 'verdict')).toMatchObject({ isFirmware: true });
  });
});

it('an SEV-SNP guest binds after its firmware was updated, and not after it went back', async () => {
  const machine = await verified(snp());
  if (machine.platform.kind !== 'sev-snp') throw new Error('not SEV-SNP');
  const { report } = machine.platform;
  const platform = {
    ...machine.platform,
    report: { ...report, currentTcb: report.currentTcb.map((level) => level + 1) },
  };
  const updated = { ...machine, platform, tcbStatus: 'OutOfDate' };
  expect(await binds(machine, updated)).toEqual([true, true]);
  expect(await binds(updated, machine)).toEqual([false, false]);
});
