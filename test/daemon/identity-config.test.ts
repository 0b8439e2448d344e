import { expect, it } from 'vitest';
import { agentIdentityTable, kmsIdentityTable } from '../../src/daemon/config/identity-config.ts';

it.each(['https://kms.example.com:8000', 'https://bucket.s3.amazonaws.com/prod', 'https://[::1]:1'])(
  '%s can be an issuer',
  (issuer) => expect(kmsIdentityTable.parse({ issuer })).toMatchObject({ issuer, tokenLifetime: 300 }),
);

it.each([
  ['', 'must be an https URL'],
  ['kms.example.com', 'must be an https URL'],
  ['http://kms.example.com', 'must be an https URL'],
  ['https://kms.example.com/.well-known/openid-configuration', 'without /.well-known'],
  ...['/', ':443', '?a', '#a', ' '].map((end) => [
    `https://kms.example.com${end}`,
    'written as https://kms.example.com',
  ]),
  ['https://user:secret@KMS.example.com', 'written as https://kms.example.com'],
])('%j cannot', (issuer, reason) => {
  expect(kmsIdentityTable.safeParse({ issuer }).error?.message).toContain(reason);
});

const file = (path: string, audience = 'a') => ({ audience, file: path });

it.each([
  [[file('/run/a'), file('/run/../run/a', 'b')], 'twice'],
  [[file('/run/a/')], 'must name a file'],
  [[file('/run/a', '')], 'ASCII characters'],
])('%j are no token files', (tokens, reason) => {
  expect(agentIdentityTable.safeParse({ tokens }).error?.message).toContain(reason);
});
