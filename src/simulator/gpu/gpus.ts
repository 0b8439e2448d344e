import { randomBytes } from 'node:crypto';
import type { GpuReading, GpuSource } from '../../attestation/evidence/gpu-source.ts';
import { bootRecordEvidence } from '../../attestation/gpu/boot-record.ts';
import type { GpuAnswers, GpuQuestion } from '../../attestation/gpu/options.ts';
import { certificateQuestions, GpuMemory, ReferenceQuestion } from '../../attestation/gpu/questions.ts';
import { recordedGpuAnswer } from '../../attestation/gpu/recorded-answers.ts';
import type { RecordedAnswer } from '../../attestation/recording.ts';
import type { GpuRoots } from '../../attestation/roots/nvidia-roots.ts';
import { encodeBundle, nvidiaEvidence } from '../../attester/gpu/nvidia-bundle.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { ocspRequest } from '../../lib/x509/ocsp-request.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import {
  type DevelopmentChain,
  developmentFwid,
  developmentGpuChain,
  developmentGpuRoots,
  developmentReferenceChain,
} from './gpu-pki.ts';
import { signReference } from './gpu-reference.ts';
import { DEVELOPMENT_DRIVER, DEVELOPMENT_VBIOS, signGpuReport } from './gpu-report.ts';
import { type DevelopmentStatus, signStatus } from './gpu-status.ts';
import { seededBytes } from '../seeded-keys.ts';

/** Reference measurements by their id. */
const LISTED: Readonly<Record<string, { readonly version: string; readonly indices: readonly number[] }>> = {
  [`NV_GPU_DRIVER_GH100_${DEVELOPMENT_DRIVER}`]: { version: DEVELOPMENT_DRIVER, indices: range(20, 64) },
  NV_GPU_VBIOS_1010_0200_882_96009F0001: { version: DEVELOPMENT_VBIOS, indices: range(0, 20) },
};

export interface DevelopmentGpuOptions {
  /** 32 bytes. */
  readonly seed: Uint8Array;
  readonly count: number;
  /** Unix seconds. */
  readonly clock: () => number;
  /** What the issuer of a certificate says about it, by its serial number in hex (default good). */
  readonly statusOf?: (serial: string) => DevelopmentStatus;
  /** Days for which that is valid (default 1, like NVIDIA's). */
  readonly statusDays?: number;
}

/** Imitated H100 GPUs, with everything that NVIDIA would publish about them, signed under a seeded PKI. */
export interface DevelopmentGpus {
  readonly roots: GpuRoots;
  /** Evidence over 32 bytes, as `AttestGpu` returns it. */
  collect(nonce: Uint8Array): Uint8Array;
  readonly boot: GpuBoot;
  /** Both, for a guest agent. */
  readonly source: GpuSource;
  readonly answers: GpuAnswers;
  /** All answers that a verdict on them needs, for a file of collateral. */
  recording(): readonly RecordedAnswer[];
}

/** @throws TypeError unless `seed` is 32 bytes */
export function createDevelopmentGpus({
  seed,
  count,
  clock,
  statusOf = () => 'good',
  statusDays = 1,
}: DevelopmentGpuOptions): DevelopmentGpus {
  const chains = range(0, count).map((index) => developmentGpuChain(seed, index));
  const signer = developmentReferenceChain(seed);
  const issued = [...chains, signer].flatMap((chain) => chain.issued);
  const fwid = developmentFwid(seed);
  const roots = developmentGpuRoots(seed);
  const boot = gpuBoot(chains);
  const collect = (nonce: Uint8Array): Uint8Array =>
    encodeBundle(
      nonce,
      chains.map(({ key, certificates }) => ({
        arch: 'HOPPER',
        report: signGpuReport(key, nonce, randomBytes(32), fwid),
        certificates: Buffer.from(certificates.map(certificatePem).join('')),
      })),
    );
  const answerTo = ({ key, request }: GpuQuestion): Uint8Array => {
    const listed = LISTED[key];
    if (listed !== undefined) return signReference(signer, listed);
    const asked = issued.find((candidate) => request !== null && hex(ocspRequest(candidate)) === hex(request));
    if (asked === undefined) throw new CollateralError('COLLATERAL_UNAVAILABLE', `nothing is published under ${key}`);
    return signStatus(asked, statusOf(hex(asked.certificate.serial)), clock(), statusDays);
  };
  return {
    roots,
    collect,
    boot,
    source: {
      collect: async (nonce) => [nvidiaEvidence(collect(nonce))],
      bootRecord: async () => bootRecordEvidence(boot.record, 'on'),
      figures: async () => ({
        gpus: range(0, count).map((index) => idleGpu(seed, index)),
        ccReady: true,
        ccEnabled: true,
      }),
    },
    answers: { lookUp: async (question) => answerTo(question) },
    recording() {
      const memory = new GpuMemory();
      const questions = [
        ...Object.keys(LISTED).map((id) => new ReferenceQuestion(id, { referenceRoot: roots.reference }, memory)),
        // NVIDIA says nothing about the first certificate of a device, which the device makes itself.
        ...[signer.certificates, ...chains.map(({ certificates }) => certificates.slice(1))].flatMap((chain) =>
          certificateQuestions(chain.map(parseCertificate), memory),
        ),
      ];
      const distinct = new Map(questions.map((question) => [question.key, question]));
      return [...distinct.values()].map((question) => recordedGpuAnswer(question, answerTo(question)));
    },
  };
}

/** The load of an H100 with 80 GB that has no work. */
function idleGpu(seed: Uint8Array, index: number): GpuReading {
  const id = hex(seededBytes(seed, `gpu-uuid-${index}`, 16));
  const memoryBytes = 81_559 * 2 ** 20;
  return {
    index,
    uuid: `GPU-${id.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')}`,
    pciBusId: `00000000:${hex(Uint8Array.of(index + 1)).toUpperCase()}:00.0`,
    utilizationGpu: 0,
    utilizationMemory: 0,
    memoryTotalBytes: memoryBytes,
    memoryUsedBytes: 0,
    memoryFreeBytes: memoryBytes,
    temperatureC: 32,
    powerUsageMw: 70_000,
    errors: [],
  };
}

function range(from: number, until: number): readonly number[] {
  return Array.from({ length: until - from }, (_, i) => from + i);
}

/** The result of attesting GPUs at boot (notes/gpu-evidence.md sections 1.3 and 1.4). */
interface GpuBoot {
  /** As `nvattest` writes it, with the claims that verifiers read. */
  readonly record: Uint8Array;
  /** Payload of the event `gpu-attestation`. */
  readonly event: Uint8Array;
}

function gpuBoot(gpus: readonly DevelopmentChain[]): GpuBoot {
  const claims = gpus.map(({ certificates: [leaf = new Uint8Array()] }) => ({
    measres: 'success',
    secboot: true,
    dbgstat: 'disabled',
    ueid: BigInt(`0x${hex(parseCertificate(leaf).serial)}`).toString(),
    'x-nvidia-device-type': 'gpu',
    'x-nvidia-gpu-driver-version': DEVELOPMENT_DRIVER,
    'x-nvidia-gpu-vbios-version': DEVELOPMENT_VBIOS,
  }));
  const record = Buffer.from(`${JSON.stringify({ claims, detached_eat: [], result_code: 0, result_message: 'Ok' })}\n`);
  const state = { version: 2, provider: 'nvidia', devices: gpus.length, cc_mode: 'on', devtools: false };
  return { record, event: Buffer.from(JSON.stringify({ ...state, evidence_sha256: hex(sha256(record)) })) };
}
