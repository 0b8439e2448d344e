// NVIDIA devices that the development platform does not simulate: switches, protected PCIe, other chips and layouts.
import { sign } from 'node:crypto';
import type { DeviceEvidence } from '../../../src/attestation/gpu/evidence.ts';
import { readOpaqueData } from '../../../src/attestation/gpu/opaque-data.ts';
import { FIELD } from '../../../src/attestation/gpu/report-fields.ts';
import { parseReport } from '../../../src/attestation/gpu/report.ts';
import { developmentChain, developmentFwid, GPU_ISSUERS } from '../../../src/simulator/gpu/gpu-pki.ts';
import { developmentMeasurement } from '../../../src/simulator/gpu/gpu-report.ts';
import { SEED } from '../development-kms.ts';
import { u16 } from './firmware-logs.ts';
import { sampleGpu } from './sample-gpu.ts';

export interface DeviceOptions {
  readonly model?: string;
  /** Opaque fields that differ from those of `sampleGpu`. */
  readonly fields?: Readonly<Record<number, Uint8Array>>;
  readonly versioned?: boolean;
  /** Index of a measurement that is reported as zeros. */
  readonly zeroed?: number;
}

const pdi = (id: number): Uint8Array => Uint8Array.of(1, 2, 3, 4, 5, 6, 7, id);

/** A device under the roots of `sampleGpu`, with a report over the same nonce. */
export function device(
  id: number,
  { model = 'GH100 A01 GSP', fields = {}, versioned = false, zeroed }: DeviceOptions = {},
): DeviceEvidence {
  const { key, certificates } = developmentChain(SEED, [
    { commonName: `${model} FMC LF`, label: 'device', serial: Uint8Array.of(0x41, id), fwid: developmentFwid(SEED) },
    { commonName: `${model} BROM`, label: 'boot-rom', serial: Uint8Array.of(0x41, ...pdi(id)) },
    ...GPU_ISSUERS,
  ]);
  const sample = parseReport(sampleGpu.evidence.report);
  const usual = Object.fromEntries(
    [...readOpaqueData(sample.opaque).fields].map(([field, { value }]) => [field, value]),
  );
  const valueType = versioned ? [u16(0)] : [];
  const opaque = Buffer.concat([
    Buffer.from(versioned ? 'NVDAOD\0\0\u0001\0\0\0' : ''),
    ...Object.entries<Uint8Array>({ ...usual, ...fields }).map(([field, value]) =>
      Buffer.concat([u16(Number(field)), ...valueType, u16(value.length), value]),
    ),
  ]);
  const signed = Buffer.concat([sample.signed.subarray(0, -sample.opaque.length - 2), u16(opaque.length), opaque]);
  if (zeroed !== undefined) signed.set(new Uint8Array(48), signed.indexOf(developmentMeasurement(zeroed)));
  const signature = sign('sha384', signed, { key: key.privateKey, dsaEncoding: 'ieee-p1363' });
  return { report: Buffer.concat([signed, signature]), certificates };
}

/** Eight GPUs and four switches that name each other, with ids from `first` on. */
export function protectedPcieMachine(first = 0): Record<'gpus' | 'switches', DeviceEvidence[]> {
  const ids = Array.from({ length: 12 }, (_, i) => first + i);
  const [gpus, switches] = [ids.slice(0, 8), ids.slice(8)];
  const ofGpu = {
    [FIELD.protectedPcie]: Uint8Array.of(0xaa),
    [FIELD.switches]: Buffer.concat(switches.map((id) => pdi(id).toReversed())),
  };
  const ofSwitch = { [FIELD.vbiosVersion]: Buffer.from('96.10.55.00.01'), [FIELD.gpus]: Buffer.concat(gpus.map(pdi)) };
  return {
    gpus: gpus.map((id) => device(id, { fields: ofGpu })),
    switches: switches.map((id) =>
      device(id, { model: 'LS_10 A01 FSP', fields: { ...ofSwitch, [FIELD.switches]: pdi(id) } }),
    ),
  };
}
