import type { EvidenceSource } from '../../attestation/evidence/evidence-source.js';
import { getNsmDocument } from '../nsm-document.js';
import type { PlainRoute } from '../../http/rest/plain-route.js';
import { evidenceOptions } from '../../http/evidence-options.js';
import { base64Text, jsonAnswer } from '../../http/rest/json-answer.js';
import { checkEncoding, checkParameters, queryBytes, wantsHex } from './query.js';

const PARAMETERS = ['user_data', 'nonce', 'public_key', 'encoding'];

/** `GET /GetAttestation` (spec/api.md section 1.2); `?encoding=hex` is the prpc door's. */
export function getAttestationUrl(evidence: EvidenceSource): PlainRoute {
  return {
    procedure: 'plain/GetAttestation',
    verb: 'GET',
    path: '/GetAttestation',
    parameters: PARAMETERS,
    declines: wantsHex,
    async handle({ query, call }) {
      checkParameters(query, PARAMETERS);
      checkEncoding(query);
      const bytes = (name: string): Uint8Array => queryBytes(query, name) ?? new Uint8Array();
      const given = { userData: bytes('user_data'), nonce: bytes('nonce'), publicKey: bytes('public_key') };
      return jsonAnswer({
        document: base64Text(await getNsmDocument(evidence, given, evidenceOptions(call))),
      });
    },
  };
}
