import { appraiseFirmware, certificateStates } from '../../../src/attestation/gpu/appraise.ts';
import { type VerifiedChain, verifyChain } from '../../../src/attestation/gpu/chain.ts';
import { compareMeasurements } from '../../../src/attestation/gpu/compare.ts';
import { type GenuineDevice, verifyDevice } from '../../../src/attestation/gpu/device.ts';
import { type DeviceEvidence, parseGpuBundle } from '../../../src/attestation/gpu/evidence.ts';
import { certifiedFirmware } from '../../../src/attestation/gpu/fwid.ts';
import { readOpaqueData } from '../../../src/attestation/gpu/opaque-data.ts';
import type { GpuQuestion } from '../../../src/attestation/gpu/options.ts';
import { GpuMemory } from '../../../src/attestation/gpu/questions.ts';
import { type VerifiedReference, verifyReference } from '../../../src/attestation/gpu/reference.ts';
import { parseReport, readMeasurements } from '../../../src/attestation/gpu/report.ts';
import { FIELD, fieldValue, smallInteger, text, vbiosVersion } from '../../../src/attestation/gpu/report-fields.ts';
import { checkSet } from '../../../src/attestation/gpu/topology.ts';
import { CertificateMemory } from '../../../src/attestation/certificate-memory.ts';
import { parseOcspResponse } from '../../../src/lib/x509/ocsp.ts';
import { isP384Signature } from '../../../src/lib/x509/p384-signature.ts';
import { commonNameOf } from '../../../src/lib/x509/common-name.ts';
import { hex, unhex } from '../vectors.ts';
import { type GpuCase, gpuChain, gpuRoots, gpuVector, seconds } from './gpu-vectors.ts';

/** For checks in which no time matters: certificates of devices do not expire. */
const ANY_TIME = 1_790_812_800;

/**
 * Does what a case describes, with the steps of the verifier: recorded reference measurements and reports are not of the
 * same day, so that most cases need two times.
 * @returns the result in the words of the vectors
 * @throws VerificationError
 */
export function runGpuCase(each: GpuCase): unknown {
  return RUNS[each.check](each);
}

const RUNS: Readonly<Record<GpuCase['check'], (each: GpuCase) => unknown>> = {
  device(each) {
    const evidence = { report: read(each, each.report), certificates: gpuChain(read(each, each.chain)) };
    return claims(open(each, evidence, each.nonce), each);
  },
  set(each) {
    const devices = (each.files ?? []).flatMap((file, i) =>
      entries(each, file).map((evidence) => open(each, evidence, each.nonce ?? each.nonces?.[i])),
    );
    checkSet(devices, null);
    return { devices: devices.map((device) => claims(device, each)) };
  },
  rim(each) {
    const { version, product, edition, digest, measurements } = reference(each);
    const alternatives = [...measurements].filter(([, { length }]) => length > 1);
    return {
      version,
      product,
      edition,
      digest,
      active: [...measurements.keys()],
      alternatives: Object.fromEntries(alternatives.map(([index, { length }]) => [index, length])),
    };
  },
  compare(each) {
    const report = parseReport(read(each, each.report));
    const found = reference(each);
    const measured = { measurements: readMeasurements(report), data: readOpaqueData(report.opaque) };
    const { mismatched } = compareMeasurements(measured, [found]);
    return { version: found.version, listed: found.measurements.size, mismatched };
  },
  chain(each) {
    const [leaf, bootRom] = chainOf(each).certificates;
    if (leaf === undefined || bootRom === undefined) throw new Error('no certificates');
    const { fwid, flags } = certifiedFirmware(leaf);
    return {
      hwModel: commonNameOf(bootRom.subjectRaw),
      ueid: BigInt(`0x${hex(leaf.serial)}`).toString(),
      fwid: hex(fwid),
      tcbFlags: hex(flags ?? new Uint8Array()),
    };
  },
  signature(each) {
    const { signed, signature } = parseReport(read(each, each.report));
    return isP384Signature(chainOf(each).leafKey, signed, signature) ? { signed: signed.length } : null;
  },
  parse(each) {
    const report = parseReport(read(each, each.report));
    const data = readOpaqueData(report.opaque);
    const model = { kind: 'gpu', chip: 'GH100', name: '' } as const;
    return {
      layout: data.layout,
      opaqueVersion: data.version,
      blocks: readMeasurements(report).size,
      driverVersion: text(data, FIELD.driverVersion, /^/),
      vbiosVersion: vbiosVersion(model, data),
      fwid: hex(fieldValue(data, FIELD.fwid) ?? new Uint8Array()),
      featureFlag: smallInteger(data, FIELD.featureFlag),
      nonce: hex(report.nonce),
      valueTypes: Object.fromEntries([...data.fields].map(([id, { valueType }]) => [id, valueType])),
    };
  },
};

function read({ change }: GpuCase, file = ''): Uint8Array {
  const bytes = gpuVector(file);
  if (change?.file === file) bytes[change.offset] = (bytes[change.offset] ?? 0) ^ change.xor;
  return bytes;
}

function chainOf(each: GpuCase): VerifiedChain {
  const now = each.at === undefined ? ANY_TIME : seconds(each.at);
  const options = { root: gpuRoots.device, now, memory: new CertificateMemory() };
  return verifyChain(gpuChain(read(each, each.chain)), 5, options);
}

function reference(each: GpuCase): VerifiedReference {
  const options = { root: gpuRoots.reference, now: seconds(each.at), memory: new CertificateMemory() };
  return verifyReference(read(each, each.rim), options);
}

function entries({ drop, repeat }: GpuCase, file: string): readonly DeviceEvidence[] {
  const all = parseGpuBundle(gpuVector(file));
  const again = repeat?.file === file ? all.slice(repeat.index, repeat.index + 1) : [];
  return [...all.filter((_, i) => drop?.file !== file || i !== drop.index), ...again];
}

function open(each: GpuCase, evidence: DeviceEvidence, nonce = ''): GenuineDevice {
  return verifyDevice(evidence, {
    root: gpuRoots.device,
    now: seconds(each.at),
    nonce: unhex(nonce),
    allowTrailingZeros: each.trailingZeros ?? false,
    memory: new CertificateMemory(),
  });
}

/** The claims of a device in the form of the vectors, which leave out what does not apply. */
function claims(device: GenuineDevice, each: GpuCase): unknown {
  const memory = new GpuMemory();
  const answer = (question: GpuQuestion): Uint8Array | null => answerOf(each, device, question);
  const keys = certificateStates(device.certificates.slice(1), { answer, memory, now: seconds(each.at) });
  const now = seconds(each.rimAt ?? each.at);
  const { measurements, revocation } = appraiseFirmware(device, {
    answer,
    memory,
    now,
    referenceRoot: gpuRoots.reference,
  });
  const { referenceDigests, ...compared } = measurements;
  const { driverVersion, featureFlag, protectedPcie, ...common } = device.claims;
  return {
    ...common,
    ...(common.kind === 'gpu' ? { driverVersion, featureFlag, protectedPcie } : {}),
    rimIds: Object.fromEntries(device.references.map(({ part, id }) => [part, id])),
    measurements:
      measurements.result === 'unchecked' ? { result: 'unchecked' } : { ...compared, rimDigests: referenceDigests },
    revocation: keys === 'good' ? revocation : keys,
  };
}

/** Files of reference measurements stand in the order in which a device names them. */
function answerOf(each: GpuCase, device: GenuineDevice, { kind, key, request }: GpuQuestion): Uint8Array | null {
  const file =
    kind === 'reference'
      ? each.rims?.[device.references.findIndex(({ id }) => id === key)]
      : each.ocsp?.find((name) =>
          hex(request ?? new Uint8Array()).includes(hex(parseOcspResponse(gpuVector(name)).certificateId)),
        );
  return file === undefined ? null : read(each, file);
}
