import type { RandomSource } from '../engine/target.ts';

/** A request in a form that HTTP/1.1 and HTTP/2 can both carry. */
export interface WireCall {
  readonly method: string;
  readonly path: string;
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly body: Uint8Array;
}

/**
 * Methods of all services, each with a message that reaches its handler. Left out are EmitEvent, whose events are
 * stored for good, and Onboard, which connects to an address in the request.
 */
const MESSAGES: readonly (readonly [service: string, method: string, message: string])[] = [
  ['dstack.guestagent.v1.GuestAgent', 'GetKey', '{"path":"a","purpose":"b","algorithm":"ed25519"}'],
  [
    'dstack.guestagent.v1.GuestAgent',
    'GetTlsKey',
    '{"subject":"a","alt_names":["localhost"],"usage_server_auth":true}',
  ],
  ['dstack.guestagent.v1.GuestAgent', 'GetQuote', '{"report_data":"00ff"}'],
  ['dstack.guestagent.v1.GuestAgent', 'Sign', '{"algorithm":"secp256k1","data":"00"}'],
  [
    'dstack.guestagent.v1.GuestAgent',
    'Verify',
    '{"algorithm":"ed25519","data":"00","signature":"00","public_key":"00"}',
  ],
  ['dstack.guestagent.v1.GuestAgent', 'Info', '{}'],
  ['dstack.guestagent.v1.Worker', 'Version', '{}'],
  ['dstack.guestagent.v1.Worker', 'GetAttestationForAppKey', '{"algorithm":"ed25519"}'],
  ['dstack.guest.v1.DstackGuest', 'GetKey', '{"domain":"a","algorithm":"secp256k1"}'],
  ['dstack.guest.v1.DstackGuest', 'Attest', '{"report_data":"00","include_boottime_gpu_evidence":true}'],
  ['dstack.guest.v1.Worker', 'Health', '{}'],
  ['dstack.kms.v1.KMS', 'GetMeta', '{}'],
  ['dstack.kms.v1.KMS', 'GetTempCaCert', '{}'],
  ['dstack.kms.v1.KMS', 'GetAppKey', '{"api_version":1,"vm_config":"{}"}'],
  ['dstack.kms.v1.KMS', 'GetAppEnvEncryptPubKey', '{"app_id":"0000000000000000000000000000000000000000"}'],
  ['dstack.kms.v1.KMS', 'GetSealedEnvPubKey', '{"app_id":"0000000000000000000000000000000000000000"}'],
  ['dstack.kms.v1.KMS', 'SignCert', '{"api_version":2,"csr":"00","signature":"00","vm_config":"{}"}'],
  ['dstack.kms.v1.Onboard', 'GetAttestationInfo', '{}'],
  ['dstack.kms.v1.Onboard', 'Bootstrap', '{"domain":"localhost"}'],
  ['grpc.health.v1.Health', 'Check', '{}'],
  ['grpc.health.v1.Health', 'Watch', '{}'],
  ['grpc.reflection.v1.ServerReflection', 'ServerReflectionInfo', '{"list_services":""}'],
];

const URLS = [
  '/health',
  '/metrics',
  '/GetQuote?report_data=00',
  '/attestation',
  '/GetAttestation',
  '/finish',
  '/',
  '/prpc/',
  '/prpc/Worker.Info?json',
  '*',
  '//',
  '/%00%ff',
];

const TYPES = [
  'application/json',
  'application/json; charset=utf-8',
  'application/proto',
  'application/octet-stream',
  'application/connect+json',
  'application/grpc',
  'application/grpc+proto',
  'application/grpc-web+proto',
  'application/grpc-web-text',
  'text/plain',
  'application/x-www-form-urlencoded',
];

/**
 * gRPC message prefixes: correct, too long, or wrongly marked as compressed. Then the ends of streams in gRPC-Web and
 * Connect.
 */
const ENVELOPES = ['0000000000', '0000000002', '00ffffffff', '0100000002', '8000000000', '0200000002'].map((hex) =>
  Buffer.from(hex, 'hex'),
);

const ODD_HEADERS: readonly (readonly [string, string])[] = [
  ['connect-protocol-version', '1'],
  ['connect-protocol-version', '9'],
  ['connect-timeout-ms', '1'],
  ['connect-timeout-ms', '-1'],
  ['grpc-timeout', '1n'],
  ['grpc-timeout', '99999999H'],
  ['grpc-encoding', 'gzip'],
  ['content-encoding', 'gzip'],
  ['content-encoding', 'br'],
  ['accept-encoding', 'gzip, br'],
  ['connect-accept-encoding', 'gzip'],
  ['accept', 'application/octet-stream'],
  ['expect', '100-continue'],
  ['expect', 'nothing'],
  ['te', 'trailers'],
  ['connection', 'close'],
  ['connection', 'keep-alive, upgrade'],
  ['content-length', '0'],
  ['content-length', '5'],
  ['content-length', '99999999'],
  ['content-length', '-1'],
  ['cookie', 'a=b; c=d'],
  ['origin', 'https://elsewhere.example'],
  ['sec-fetch-site', 'cross-site'],
  ['x-empty', ''],
];

/** A request to one of the services; half of them are exactly as clients send them. */
export function anyCall(random: RandomSource): WireCall {
  const [service, method, message] = random.pick(MESSAGES);
  const odd = random.below(2) === 0;
  const type = odd ? random.pick(TYPES) : 'application/json';
  const path = random.pick([
    `/${service}/${method}`,
    `/${method}`,
    `/v1/${method}`,
    `/prpc/${method}`,
    `/prpc/${method}?json`,
    ...(odd ? [random.pick(URLS)] : []),
  ]);
  return {
    method: odd ? random.pick(['POST', 'GET', 'HEAD', 'PUT', 'OPTIONS', 'CONNECT', 'TRACE']) : 'POST',
    path,
    headers: [
      ['content-type', type],
      ...(odd ? Array.from({ length: random.below(4) }, () => random.pick(ODD_HEADERS)) : []),
    ],
    body: odd ? bodyOf(message, type, random) : Buffer.from(message),
  };
}

function bodyOf(message: string, type: string, random: RandomSource): Uint8Array {
  const body = Buffer.from(
    random.pick([
      message,
      message,
      '',
      '{',
      '[]',
      message.slice(0, -1),
      message.repeat(random.below(200)),
      '\u0000'.repeat(random.below(70_000)),
    ]),
  );
  return type.includes('grpc') || type.includes('connect+') ? Buffer.concat([random.pick(ENVELOPES), body]) : body;
}
