import { GetTlsKeyArgsSchema, SignRequestSchema } from '../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { SignCertRequestSchema } from '../../gen/dstack/kms/v1/kms_pb.ts';
import { decodePrpcBinary } from '../../src/http/prpc/decode-request.ts';
import { decodePrpcJson } from '../../src/http/prpc/decode-json.ts';
import { decodePrpcQuery } from '../../src/http/prpc/decode-query.ts';
import { encodePrpcJson } from '../../src/http/prpc/encode-json.ts';
import { withOwnNumbers } from '../../src/http/prpc/upstream-numbers.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { anyOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set(['INVALID_ARGUMENT']);
/** Together they contain every kind of field that requests use. */
const schemas = [GetTlsKeyArgsSchema, SignRequestSchema, SignCertRequestSchema] as const;

/** Requests in the prpc dialect: JSON bodies, protobuf bodies and queries. */
export const target: Target = {
  maxLength: 1 << 12,
  refusals,
  dictionary: [
    '"\\ud800"',
    '1e999',
    '[[[[',
    'alt_names[0]=a',
    '&usage_ra_tls=true',
    '%f0%9f',
    '18446744073709551616',
  ].map((text) => Buffer.from(text)),
  mutators: [mutateJson],
  run: (input) =>
    anyOf(
      refusals,
      schemas.flatMap((schema) => [
        () => {
          const written = encodePrpcJson(schema, decodePrpcJson(schema, input));
          check(
            encodePrpcJson(schema, decodePrpcJson(schema, written)) === written,
            'a message survives its JSON form',
          );
        },
        () => void decodePrpcBinary(schema, input),
        () => void decodePrpcBinary(schema, withOwnNumbers(input, [[1000, 1]])),
        () => void decodePrpcQuery(schema, Buffer.from(input).toString('latin1')),
      ]),
    ),
};
