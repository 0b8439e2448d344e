// Stand-ins for the token services of AWS and Google Cloud, after their API references. They share no code with the KMS, and
// know nothing of it but the issuer's URL. They allow clocks no difference. Their credentials claim to last a
// second, so that a test sees renewals.
import { createPublicKey, randomUUID, verify, type webcrypto } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { onTestFinished } from 'vitest';

export interface Provider {
  readonly issuer: string;
  readonly audience: string;
  /** The document at a URL. */
  readonly get: (url: string) => string;
}

interface Claims {
  readonly [name: string]: unknown;
  readonly sub: string;
  readonly iat: number;
  readonly exp: number;
  readonly jti: string;
}

interface Discovery {
  readonly response_types_supported: string[];
  readonly subject_types_supported: string[];
  readonly id_token_signing_alg_values_supported: string[];
  readonly claims_supported: string[];
}

interface Statement {
  readonly Effect: string;
  readonly Action: string;
  readonly Principal: { readonly Federated: string };
  readonly Condition: { readonly StringEquals: Record<string, string> };
}

type Reply = [status: number, type: string, body: string];

class Refusal extends Error {
  readonly kind: 'invalid' | 'expired' | 'denied';

  constructor(kind: Refusal['kind'], message: string) {
    super(message);
    this.kind = kind;
  }
}

function need(condition: unknown, what: string, kind: Refusal['kind'] = 'invalid'): asserts condition {
  if (!condition) throw new Refusal(kind, `expected ${what}`);
}

const decode = (part = '') => JSON.parse(Buffer.from(part, 'base64url').toString());

function discover({ issuer, get }: Provider): {
  document: Discovery;
  keys: (webcrypto.JsonWebKey & { kid?: string })[];
} {
  const document = JSON.parse(get(`${issuer}/.well-known/openid-configuration`));
  need(issuer.startsWith('https://') && document.issuer === issuer, 'the https issuer that was registered');
  return { document, keys: JSON.parse(get(document.jwks_uri)).keys };
}

/** The checks that both services make. */
function verifyToken(token: string, provider: Provider): Claims {
  need(/^[\w-]+\.[\w-]+\.[\w-]+$/.test(token), 'a JWT and nothing else');
  const [header, payload, signature = ''] = token.split('.');
  const { alg, kid } = decode(header);
  const { document, keys } = discover(provider);
  need(alg === 'ES256' && document.id_token_signing_alg_values_supported.includes(alg), 'an announced algorithm');
  const jwk = keys.find((key) => kid !== undefined && key.kid === kid);
  need(jwk?.['use'] === 'sig' && jwk.crv === 'P-256', 'the kid of a published signing key');
  const key = { key: createPublicKey({ key: jwk, format: 'jwk' }), dsaEncoding: 'ieee-p1363' } as const;
  need(verify('sha256', Buffer.from(`${header}.${payload}`), key, Buffer.from(signature, 'base64url')), 'a signature');
  const claims: Claims = decode(payload);
  need(claims['iss'] === provider.issuer && typeof claims.sub === 'string', 'iss and sub');
  need(Number.isInteger(claims.iat) && Number.isInteger(claims.exp), 'whole seconds');
  need(claims.iat <= Date.now() / 1000, 'iat in the past');
  need(claims.exp > Date.now() / 1000, 'exp in the future', 'expired');
  need([claims['aud']].flat().includes(provider.audience), 'a registered audience');
  return claims;
}

async function serve(
  handle: (form: URLSearchParams, headers: IncomingHttpHeaders) => Reply,
  refuse: (why: Refusal) => Reply,
) {
  const server = createServer(async (request, response) => {
    const form = new URLSearchParams(await text(request));
    let reply: Reply;
    try {
      reply = handle(form, request.headers);
    } catch (error) {
      reply = refuse(error instanceof Refusal ? error : new Refusal('invalid', String(error)));
    }
    response.writeHead(reply[0], { 'content-type': reply[1] }).end(reply[2]);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const xml = (members: object): string =>
  Object.entries(members)
    .map(([name, value]) => `<${name}>${typeof value === 'object' ? xml(value) : value}</${name}>`)
    .join('');

const AWS_ERRORS = {
  invalid: [400, 'InvalidIdentityToken'],
  expired: [400, 'ExpiredTokenException'],
  denied: [403, 'AccessDenied'],
} as const;

/** IAM's prerequisites for a provider. */
function checkForIam(provider: Provider): void {
  const { port, search } = new URL(provider.issuer);
  need(port === '' && search === '', 'an issuer without port or query');
  const { document, keys } = discover(provider);
  need(document.response_types_supported.includes('id_token'), 'response_types_supported');
  need(document.subject_types_supported.includes('public'), 'subject_types_supported');
  for (const claim of ['aud', 'iat', 'iss', 'sub']) need(document.claims_supported.includes(claim), claim);
  need(keys.length <= 100, 'at most 100 keys');
}

/** One role. `GetCallerIdentity` gives the `jti` of the token that got the credentials as `UserId`. @returns its URL */
export function startAwsSts(provider: Provider, roleArn: string, trustPolicy: string): Promise<string> {
  checkForIam(provider);
  const name = provider.issuer.slice('https://'.length);
  const sessions = new Map<unknown, string>();

  function assumeRole(form: URLSearchParams): object {
    need(/^[\w+=,.@-]{2,64}$/.test(form.get('RoleSessionName') ?? ''), 'a RoleSessionName');
    const token = form.get('WebIdentityToken') ?? '';
    need(token.length <= 20_000, 'at most 20,000 characters');
    const { sub, aud, jti } = verifyToken(token, provider);
    need([aud].flat().length === 1 && sub.length >= 6 && sub.length <= 255, 'one audience, and a sub of 6 to 255');
    // No other claim of ours is a condition key.
    const context = { [`${name}:sub`]: sub, [`${name}:aud`]: provider.audience };
    const allows = ({ Effect, Action, Principal, Condition }: Statement): boolean =>
      Effect === 'Allow' &&
      Action === 'sts:AssumeRoleWithWebIdentity' &&
      Principal.Federated === roleArn.replace(/role\/.*/, `oidc-provider/${name}`) &&
      Object.entries(Condition.StringEquals).every(([key, value]) => context[key] === value);
    need(form.get('RoleArn') === roleArn && JSON.parse(trustPolicy).Statement.some(allows), 'trust', 'denied');
    const SessionToken = randomUUID();
    sessions.set(SessionToken, jti);
    const Expiration = new Date(Date.now() + 1000).toISOString();
    return { Credentials: { AccessKeyId: 'ASIASTANDIN', SecretAccessKey: 'stand-in', SessionToken, Expiration } };
  }

  return serve(
    (form, headers) => {
      const action = form.get('Action');
      const UserId = sessions.get(headers['x-amz-security-token']);
      need(form.get('Version') === '2011-06-15', 'the version of the API');
      need(action === 'AssumeRoleWithWebIdentity' || UserId !== undefined, 'credentials from here', 'denied');
      const result = action === 'GetCallerIdentity' ? { UserId } : assumeRole(form);
      return [200, 'text/xml', xml({ [`${action}Response`]: { [`${action}Result`]: result } })];
    },
    ({ kind, message }) => {
      const [status, Code] = AWS_ERRORS[kind];
      return [status, 'text/xml', xml({ ErrorResponse: { Error: { Type: 'Sender', Code, Message: message } } })];
    },
  );
}

/** One provider of a pool. The access token is the `jti` of the token that got it. @returns its URL */
export function startGoogleSts(provider: Provider, resource: string, condition: (claims: Claims) => boolean) {
  const uploadable = ['kty', 'alg', 'use', 'kid', 'n', 'e', 'x', 'y', 'crv'];
  for (const member of discover(provider).keys.flatMap(Object.keys)) need(uploadable.includes(member), `no ${member}`);
  const ACCESS_TOKEN = 'urn:ietf:params:oauth:token-type:access_token';
  return serve(
    (form) => {
      need(form.get('grant_type') === 'urn:ietf:params:oauth:grant-type:token-exchange', 'a token exchange');
      need(form.get('audience') === resource && form.has('scope'), "the provider's name, and a scope");
      need(form.get('requested_token_type') === ACCESS_TOKEN, 'requested_token_type');
      need(form.get('subject_token_type') === 'urn:ietf:params:oauth:token-type:jwt', 'subject_token_type');
      const claims = verifyToken(form.get('subject_token') ?? '', provider);
      need(claims.exp - claims.iat < 48 * 3600, 'a lifetime below 48 hours');
      need(Buffer.byteLength(claims.sub) <= 127, 'at most 127 bytes in google.subject');
      need(condition(claims), 'the attribute condition to hold', 'denied');
      const body = { access_token: claims.jti, issued_token_type: ACCESS_TOKEN, token_type: 'Bearer', expires_in: 1 };
      return [200, 'application/json', JSON.stringify(body)];
    },
    ({ kind, message }) => {
      const error = kind === 'denied' ? 'unauthorized_client' : 'invalid_grant';
      return [400, 'application/json', JSON.stringify({ error, error_description: message })];
    },
  );
}
