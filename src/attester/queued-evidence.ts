import type { AttestInTurn, EvidenceSource, NsmRequest } from '../attestation/evidence/evidence-source.ts';
import { hex } from '../lib/encoding/hex.ts';
import type { QuoteService } from './quote-service.ts';

/**
 * Sends every request for evidence through the quote service. An abort ends the caller's wait, not an operation that
 * has begun: the device is busy with it either way.
 */
export function queuedEvidence(source: EvidenceSource, service: QuoteService): EvidenceSource {
  const { variant, development, nsmDocument, emitEvent } = source;
  // Part of the sharing key: a request made after an event must not get evidence begun before it.
  let generation = 0;
  return {
    variant,
    development,
    async attest(reportData, options) {
      const bound = Uint8Array.from(reportData);
      return service.ask({ key: `attest ${generation} ${hex(bound)}`, task: () => source.attest(bound) }, options);
    },
    nsmDocument:
      nsmDocument === null
        ? null
        : async (request, options) => {
            const own = copyOf(request);
            return service.ask({ key: `nsm ${generation} ${nsmKey(own)}`, task: () => nsmDocument(own) }, options);
          },
    emitEvent:
      emitEvent === null
        ? null
        : async (event, payload, admit) => {
            try {
              await emitEvent(event, payload, admit);
            } finally {
              // Also after a failure: the register may have been extended before it.
              generation++;
            }
          },
  };
}

/** These requests share no operation, since nothing tells whether two will be the same. */
export function attestingInTurn(source: EvidenceSource, service: QuoteService): AttestInTurn {
  let requests = 0;
  return (reportData, options) =>
    service.ask({ key: `in turn ${++requests}`, task: () => source.attest(reportData()) }, options);
}

function copyOf({ userData, nonce, publicKey }: NsmRequest): NsmRequest {
  const copy = (field: Uint8Array | null): Uint8Array | null => (field === null ? null : Uint8Array.from(field));
  return { userData: copy(userData), nonce: copy(nonce), publicKey: copy(publicKey) };
}

/** Absent and empty fields give different keys. */
function nsmKey({ userData, nonce, publicKey }: NsmRequest): string {
  return [userData, nonce, publicKey].map((field) => (field === null ? '-' : hex(field))).join(' ');
}
