import { describe, expect, it } from 'vitest';
import { BootstrapResponseSchema } from '../../../gen/dstack/kms/v1/onboard_pb.ts';
import { unverifiedAppInfo } from '../../../src/attestation/evidence/measurements.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { bootstrapResponse } from '../../../src/kms/handlers/bootstrap-response.ts';
import { encodePrpcJson } from '../../../src/http/prpc/encode-json.ts';
import { bootstrapInfoJson, parseBootstrapInfo } from '../../../src/kms/keys/bootstrap-info.ts';
import { vectorText } from '../../support/recorded-kms.ts';
import { hex, unhex } from '../../support/vectors.ts';

describe('bootstrap-info.json', () => {
  const text = vectorText('kms/dir/bootstrap-info.json');

  it('is read and written as the existing KMS has it', () => {
    const info = parseBootstrapInfo(text);
    expect(info === null ? null : bootstrapInfoJson(info)).toBe(text);
  });

  it('is what Bootstrap answered; ours has the same keys, then two of its own', () => {
    const info = parseBootstrapInfo(text);
    if (info === null) throw new Error('unreadable');
    const answer = JSON.parse(encodePrpcJson(BootstrapResponseSchema, bootstrapResponse(info))) as Record<
      string,
      unknown
    >;
    const recorded = JSON.parse(text) as Record<string, unknown>;
    expect(Object.keys(answer)).toEqual([...Object.keys(recorded), 'publicKey', 'measurement']);
    expect(answer).toMatchObject(recorded);
  });

  it('gains the measurement that has to be registered', () => {
    const { mrAggregated } = unverifiedAppInfo(decodeAttestation(unhex(JSON.parse(text).attestation)), {
      view: 'runtime',
    });
    expect(Buffer.from(parseBootstrapInfo(text)?.measurement ?? []).toString('hex')).toBe(hex(mrAggregated));
  });

  it.each([
    '',
    'null',
    '[]',
    '{}',
    '{"ca_pubkey":"0","k256_pubkey":"","attestation":""}',
    '{"ca_pubkey":1,"k256_pubkey":"","attestation":""}',
  ])('is nothing when it says %s', (bad) => {
    expect(parseBootstrapInfo(bad)).toBeNull();
  });

  it('has no measurement when its attestation is undecodable', () => {
    expect(parseBootstrapInfo('{"ca_pubkey":"00","k256_pubkey":"00","attestation":"ff"}')?.measurement).toEqual(
      new Uint8Array(),
    );
  });
});
