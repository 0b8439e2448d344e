import { parseDeviceChain } from '../../../src/attestation/gpu/evidence.ts';
import type { GpuQuestion } from '../../../src/attestation/gpu/options.ts';
import { nvidiaRoots } from '../../../src/attestation/roots/nvidia-roots.ts';
import { parseOcspResponse } from '../../../src/lib/x509/ocsp.ts';
import { capture, captureJson } from '../conformance.ts';
import { hex, unhex } from '../vectors.ts';
import type { SampleGpu } from './sample-gpu.ts';

/** A check of the capture gpu/cases.json; its README explains the fields. */
export interface GpuCase {
  readonly name: string;
  readonly check: 'device' | 'set' | 'rim' | 'compare' | 'chain' | 'signature' | 'parse';
  readonly report?: string;
  readonly chain?: string;
  readonly nonce?: string;
  readonly nonces?: readonly string[];
  readonly at?: string;
  readonly rim?: string;
  readonly rims?: readonly string[];
  readonly rimAt?: string;
  readonly ocsp?: readonly string[];
  readonly files?: readonly string[];
  readonly trailingZeros?: boolean;
  readonly drop?: { readonly file: string; readonly index: number };
  readonly repeat?: { readonly file: string; readonly index: number };
  readonly change?: { readonly file: string; readonly offset: number; readonly xor: number };
  readonly expect: { readonly ok: unknown } | { readonly refused: string };
}

export const gpuCases = captureJson<readonly GpuCase[]>('gpu/cases.json');
export const gpuRoots = nvidiaRoots();

/** DER of a device's certificates, its own first. */
export function gpuChain(pem: Uint8Array): readonly Uint8Array[] {
  return parseDeviceChain(Buffer.from(pem).toString('latin1'));
}

export const gpuVector = (file: string): Uint8Array => capture(`gpu/${file}`);

/** Unix seconds. */
export const seconds = (time: string | undefined): number => Date.parse(time ?? '') / 1000;

const H100_NONCE = unhex('931d8dd0add203ac3d8b4fbde75e115278eefcdceac5b87671a748f32364dfcb');

/** A single H100 with nearly all that NVIDIA published about it. */
export const h100: SampleGpu = {
  evidence: { report: gpuVector('h100-550/report.bin'), certificates: gpuChain(gpuVector('h100-550/chain.pem')) },
  nonce: H100_NONCE,
  bundle: h100Bundle(),
  roots: gpuRoots,
  answer: h100Answer,
  /** When the OCSP answers about the GPU were valid. Those about reference measurements are two months younger. */
  at: seconds('2025-08-21T12:00:00Z'),
};

/** Its evidence as `AttestGpu` returns it. */
function h100Bundle(): string {
  const [evidence, certificate] = ['report.bin', 'chain.pem'].map((file) =>
    Buffer.from(gpuVector(`h100-550/${file}`)).toString('base64'),
  );
  return JSON.stringify([{ arch: 'HOPPER', nonce: hex(H100_NONCE), evidence, certificate }]);
}

const references: Readonly<Record<string, string>> = {
  'NV_GPU_DRIVER_GH100_550.90.07': 'driver-rim.xml',
  NV_GPU_VBIOS_1010_0200_882_96009F0001: 'vbios-rim.xml',
};

/** The recorded answer to a question about it at that time; null for those about signers of reference measurements. */
function h100Answer({ key, request }: GpuQuestion): Uint8Array | null {
  const reference = references[key];
  if (reference !== undefined) return gpuVector(`h100-550/${reference}`);
  const statuses = [1, 2, 3].map((i) => gpuVector(`h100-550/ocsp-device-${i}.der`));
  const asked = hex(request ?? new Uint8Array());
  return statuses.find((status) => asked.includes(hex(parseOcspResponse(status).certificateId))) ?? null;
}
