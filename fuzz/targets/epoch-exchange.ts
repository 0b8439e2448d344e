import { readResponse, recordsIn } from '../../src/kms/replicas/exchange-messages.ts';
import type { RootEpoch } from '../../src/kms/keys/root-keys.ts';
import { JsonFields } from '../../src/lib/encoding/json-fields.ts';
import { FormatError } from '../../src/lib/errors/format-error.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { textOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

/** A MAC needs no other part of a root. */
const ROOT = { k256: { scalar: new Uint8Array(32).fill(7) } } as RootEpoch;
const REQUEST_MAC = new Uint8Array(32);
/** What `seed-leak` says, the only input with a genuine MAC. */
const WRITTEN = JSON.stringify([1, false, [['11'.repeat(20), { appEpoch: 2, leak: { appEpoch: 1, versions: [] } }]]]);

/** Responses of a replica's peer, which anybody on the way can change. */
export const target: Target = {
  maxLength: 1 << 12,
  refusals: new Set(['FORMAT_INVALID']),
  dictionary: ['"has_more":true', '"has_leak":false', '"apps":[]', 'null', '1e400'].map((text) => Buffer.from(text)),
  mutators: [mutateJson],
  run: (input) => {
    const fields = JsonFields.parse(textOf(input), 'response', null, (detail) => new FormatError(detail));
    const response = readResponse(fields, ROOT, REQUEST_MAC);
    const said = JSON.stringify([
      response.position,
      response.hasMore,
      recordsIn([...response.apps, ...response.found]),
    ]);
    check(
      said === WRITTEN && response.unlistedPolicy.length === 0,
      'nothing is accepted but what a holder of the root wrote',
    );
  },
};
