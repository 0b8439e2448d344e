import { createHash } from 'node:crypto';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { perObject } from '../../lib/async/per-object.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import { ocspRequest, type StatusRequest } from '../../lib/x509/ocsp-request.ts';
import { type CertificateStatus, parseOcspResponse, verifyCertificateStatus } from '../../lib/x509/ocsp.ts';
import { assertAllWithin, earliestEnd, type TimeWindow } from '../../lib/x509/time-window.ts';
import { CertificateMemory } from '../certificate-memory.ts';
import type { AnswerValidity, GpuQuestion } from './options.ts';
import { type VerifiedReference, verifyReference } from './reference.ts';

/**
 * Results of verifying signed documents, by everything they were verified from. A valid signature stays valid for ever;
 * validity in time is checked again at every use. Nothing is kept for documents that were refused.
 */
class Remembered<V extends { readonly windows: readonly TimeWindow[] }> {
  readonly #known: BoundedMap<V>;

  constructor(capacity: number) {
    this.#known = new BoundedMap({ capacity, maxKeyLength: 64 });
  }

  /**
   * @param inputs everything that `verify` depends on, but the time
   * @param now unix seconds
   * @throws VerificationError as `verify`, or when the document is no longer valid
   */
  get(inputs: readonly Uint8Array[], now: number, verify: () => V): V {
    const hash = createHash('sha256');
    for (const input of inputs) hash.update(`${input.length}:`).update(input);
    const key = hex(hash.digest());
    const known = this.#known.get(key);
    if (known !== undefined) {
      assertAllWithin(known.windows, now);
      return known;
    }
    const verified = verify();
    this.#known.set(key, verified);
    return verified;
  }
}

/** Signatures verified earlier; validity in time is checked at every use. */
export class GpuMemory {
  readonly certificates = new CertificateMemory();
  readonly references = new Remembered<VerifiedReference>(32);
  readonly statuses = new Remembered<CertificateStatus>(256);
}

/** Trust anchors for signers of reference measurements, DER. */
export interface ReferenceRoots {
  readonly referenceRoot: Uint8Array;
  readonly extraRoots?: readonly Uint8Array[];
}

/** Asks for the reference measurements published under `id`. */
export class ReferenceQuestion implements GpuQuestion {
  readonly kind = 'reference';
  readonly key: string;
  readonly request = null;
  readonly chain = [];
  readonly #root: Uint8Array;
  readonly #extraRoots: readonly Uint8Array[];
  readonly #memory: GpuMemory;

  constructor(id: string, { referenceRoot, extraRoots = [] }: ReferenceRoots, memory: GpuMemory) {
    this.key = id;
    this.#root = referenceRoot;
    this.#extraRoots = extraRoots;
    this.#memory = memory;
  }

  /** @throws VerificationError as `verifyReference` */
  read(answer: Uint8Array, now: number): VerifiedReference {
    const roots = { root: this.#root, extraRoots: this.#extraRoots };
    return this.#memory.references.get([answer, this.#root, ...this.#extraRoots], now, () =>
      verifyReference(answer, { ...roots, now, memory: this.#memory.certificates }),
    );
  }

  verify(answer: Uint8Array, now: number): AnswerValidity {
    return { issuedAt: null, endsAt: earliestEnd(this.read(answer, now).windows) };
  }
}

/** Asks whether a certificate has been revoked. */
export class CertificateQuestion implements GpuQuestion {
  readonly kind = 'status';
  readonly key: string;
  readonly request: Uint8Array;
  readonly chain: readonly Uint8Array[];
  readonly #about: StatusRequest;
  readonly #memory: GpuMemory;

  constructor(about: StatusRequest, chain: readonly Uint8Array[], memory: GpuMemory) {
    this.chain = chain;
    this.request = ocspRequest(about);
    this.key = hex(createHash('sha256').update(this.request).digest());
    this.#about = about;
    this.#memory = memory;
  }

  /** @throws VerificationError as `verifyCertificateStatus` */
  read(answer: Uint8Array, now: number): CertificateStatus {
    const { certificate, issuer } = this.#about;
    return this.#memory.statuses.get([answer, certificate.raw, issuer.raw], now, () =>
      verifyCertificateStatus(answer, this.#about, now),
    );
  }

  verify(answer: Uint8Array, now: number): AnswerValidity {
    const { issuedAt, windows } = this.read(answer, now);
    return { issuedAt, endsAt: earliestEnd(windows) };
  }

  validFrom(answer: Uint8Array): number {
    const { window, signer } = parseOcspResponse(answer);
    return Math.max(window.from, signer?.notBefore ?? 0);
  }
}

/** A question about each certificate of a chain but the root, which is last. */
export function certificateQuestions(chain: readonly Certificate[], memory: GpuMemory): CertificateQuestion[] {
  const ders = chain.map(({ raw }) => raw);
  return chain
    .slice(0, -1)
    .map(
      (certificate, i) =>
        new CertificateQuestion({ certificate, issuer: chain[i + 1] ?? certificate }, ders.slice(i), memory),
    );
}

/** The memory that belongs to an object of the caller's. */
export const memoryOf = perObject((_owner: object) => new GpuMemory());
