import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { RuntimeEvent } from '../../../src/attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { gpuBindingReportData, gpuNonce } from '../../../src/attestation/gpu/binding.ts';
import { parseGpuBundle } from '../../../src/attestation/gpu/evidence.ts';
import type { GpuAnswers, GpuQuestion } from '../../../src/attestation/gpu/options.ts';
import { judgeGpus } from '../../../src/attestation/gpu/verify.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { createDevelopmentGpus, type DevelopmentGpus } from '../../../src/simulator/gpu/gpus.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { createDevelopmentTdx } from '../../../src/simulator/tdx/tdx-platform.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { clock, IMAGE, SEED } from '../development-kms.ts';

export const CHALLENGE = sha256('challenge of a verifier');
export const APP_ID = 'a0'.repeat(20);
export const COMPOSE = '{"name":"inference"}';
export const COMPOSE_HASH = hex(sha256(COMPOSE));

/** Imitated GPUs of the test seed. */
export const testGpus = (count: number, seed: Uint8Array = SEED): DevelopmentGpus =>
  createDevelopmentGpus({ seed, count, clock });

/** Their boot record, with other claims about each GPU. */
export function bootRecordOf({ boot }: DevelopmentGpus, changes: object = {}): Uint8Array {
  const record = JSON.parse(Buffer.from(boot.record).toString()) as { readonly claims: readonly object[] };
  for (const claims of record.claims) Object.assign(claims, changes);
  return Buffer.from(`${JSON.stringify(record)}\n`);
}

/** The event that a machine measures about that record. */
export function gpuEvent(record: Uint8Array, devices: number, changes: object = {}): RuntimeEvent {
  const event = { version: 2, provider: 'nvidia', devices, cc_mode: 'on', devtools: false };
  const payload = Buffer.from(JSON.stringify({ ...event, evidence_sha256: hex(sha256(record)), ...changes }));
  return { event: 'gpu-attestation', payload, version: 1 };
}

/** A TDX machine of the test seed that measured these events before it asked for keys. */
export function machineWith(events: readonly RuntimeEvent[]): EvidenceSource {
  const own = (event: string, payload = ''): RuntimeEvent => ({
    event,
    payload: Buffer.from(payload, 'hex'),
    version: 1,
  });
  const identity = [own('app-id', APP_ID), own('compose-hash', COMPOSE_HASH), own('instance-id', '10'.repeat(20))];
  const all = [own('system-preparing'), ...identity, own('boot-mr-done'), ...events, own('system-ready')];
  return createDevelopmentTdx({ seed: SEED, clock, app: { events: all }, imageHash: IMAGE, vmConfig: null });
}

/** Evidence of a machine that vouches for bundles. */
export async function vouched(
  machine: EvidenceSource,
  bundles: readonly Uint8Array[],
  challenge = CHALLENGE,
): Promise<Uint8Array> {
  return encodeAttestation(await machine.attest(gpuBindingReportData(challenge, undefined, bundles)));
}

/** The answer of a guest agent that was asked for GPUs too. */
export async function answerWithGpus(
  machine: EvidenceSource,
  gpus: DevelopmentGpus,
  { record, challenge = CHALLENGE }: { readonly record: Uint8Array; readonly challenge?: Uint8Array },
): Promise<string> {
  const bundle = collect(gpus, challenge);
  const json = (evidence: Uint8Array): object => ({ vendor: 'nvidia', format: '…', evidence: hex(evidence) });
  return JSON.stringify({
    attestation: hex(await vouched(machine, [bundle], challenge)),
    challenge: hex(challenge),
    gpu_evidence: [json(bundle)],
    boottime_gpu_evidence: [json(record)],
  });
}

export const collect = (gpus: DevelopmentGpus, challenge = CHALLENGE): Uint8Array => gpus.collect(gpuNonce(challenge));

/** What a verdict on these GPUs asks for, and what NVIDIA's services would answer; also if that refuses them. */
export async function gpuQuestionsOf(gpus: DevelopmentGpus): Promise<(readonly [GpuQuestion, Uint8Array])[]> {
  const asked: (readonly [GpuQuestion, Uint8Array])[] = [];
  const nonce = new Uint8Array(32);
  const answers: GpuAnswers = {
    async lookUp(question) {
      const answer = await gpus.answers.lookUp(question);
      asked.push([question, answer]);
      return answer;
    },
  };
  await judgeGpus(parseGpuBundle(gpus.collect(nonce)), { now: clock(), nonce, roots: gpus.roots, answers }).catch(
    (error: unknown) => {
      if (!(error instanceof VerificationError)) throw error;
    },
  );
  return asked;
}

/** Writes the evidence of a machine with two GPUs, and all that is needed to judge it. */
export async function writeMachineWithGpus(folder: string): Promise<void> {
  const gpus = testGpus(2);
  const record = bootRecordOf(gpus);
  const files = {
    'answer.json': await answerWithGpus(machineWith([gpuEvent(record, 2)]), gpus, { record }),
    'challenge.bin': CHALLENGE,
    'both.json': recordingJson([...vendorAnswers(SEED, { now: clock() }), ...gpus.recording()]),
    'tdx.der': developmentRoots(SEED).tdx,
    'device.der': gpus.roots.device,
    'reference.der': gpus.roots.reference,
  };
  for (const [name, content] of Object.entries(files)) await writeFile(join(folder, name), content);
}
