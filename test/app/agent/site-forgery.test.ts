// Whoever gets the statement of a site attested can name a TLS key of his own in it.
import { join } from 'node:path';
import { type DescField, ScalarType } from '@bufbuild/protobuf';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { tdReportOf } from '../../../src/attestation/tdx/quote.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { QuoteService } from '../../../src/attester/quote-service.ts';
import { GUEST_METHODS } from '../../../src/guest-agent/handlers/socket-groups.ts';
import { challengeReportData } from '../../../src/lib/crypto/report-data.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { ChallengeTree, SITE_MARK, siteReportData } from '../../../src/lib/crypto/site-statement.ts';
import { bytes, hex } from '../../support/agent-fixture.ts';
import { agentDirectory, call, onSocket, startAgent } from '../../support/running-agent.ts';

const CHALLENGE = hex(SITE_MARK) + '07'.repeat(24);
const KEY = new Uint8Array(32).fill(0xa1);
const { root } = new ChallengeTree([bytes(CHALLENGE)]);
const STATEMENT = hex(siteReportData([KEY], root));
const CONTENT = hex(sha256(KEY)) + hex(root);
const VALUES = [STATEMENT, CONTENT, Buffer.from('dstack-site-v1:').toString('hex') + CONTENT, CHALLENGE];

/** Each value in each field of bytes or text: alone, beside a challenge, and in all fields at once. */
function bodiesFor(all: readonly DescField[]): Record<string, string>[] {
  const fields = all.filter(
    ({ fieldKind, scalar }) => fieldKind === 'scalar' && (scalar === ScalarType.BYTES || scalar === ScalarType.STRING),
  );
  const challenges = fields.filter(({ name }) => name.endsWith('challenge'));
  const besides = [{}, ...challenges.flatMap(({ name }) => [{ [name]: CHALLENGE }, { [name]: hex(root) }])];
  return VALUES.flatMap((value) => [
    ...fields.flatMap(({ name }) => besides.map((beside) => ({ ...beside, [name]: value }))),
    ...(fields.length > 1 ? [Object.fromEntries(fields.map(({ name }) => [name, value]))] : []),
  ]);
}

/** The calls on a socket with these methods after which the device was asked for the statement. */
async function forgeries(methods: readonly string[], machine: string): Promise<string[]> {
  const path = join(agentDirectory().path, 'limited.sock');
  const sockets = [{ address: `unix:${path}`, methods }];
  await startAgent({}, { default: { core: { simulator: { machine, gpus: machine === 'tdx' ? 1 : 0 } } }, sockets });
  const ask = vi.spyOn(QuoteService.prototype, 'ask');
  onTestFinished(() => ask.mockRestore());
  const found = new Set<string>();
  const attempt = async (url: string, body: object | null): Promise<void> => {
    ask.mockClear();
    await call(path, `http://localhost${url}`, body).catch(() => 'not JSON');
    // A key has the kind of request, the number of events, and then the report data or user data.
    const isStatement = ({ key }: { key: string }): boolean => key.split(' ')[2] === STATEMENT;
    if (ask.mock.calls.some(([request, options]) => isStatement(request) || options?.requester?.strangers === 'site'))
      found.add(url.replace(/\?.*/, '?'));
  };
  for (const [service, mounts] of [
    [GuestAgent, ['', '/v0']],
    [DstackGuest, ['/v1']],
  ] as const)
    for (const { name, input } of service.methods)
      for (const body of bodiesFor(input.fields)) {
        for (const mount of mounts) await attempt(`${mount}/${name}`, body);
        if (service === GuestAgent) await attempt(`/${name}?${new URLSearchParams(body)}`, null);
      }
  await attempt(`/attestation?challenge=${CHALLENGE}`, null);
  await attempt('/prpc/Worker.GetEvidence', { challenge: CHALLENGE });
  await attempt('/prpc/Tappd.RawQuote', { report_data: STATEMENT });
  return [...found];
}

describe.each(['tdx', 'nitro-enclave'])('on %s', { timeout: 120_000 }, (machine) => {
  it.each([
    ['the group challenge', ['challenge']],
    ['the group evidence', ['insecure-evidence']],
    ['every method but GetKey', ['insecure-evidence', ...GUEST_METHODS.filter((name) => name !== 'GetKey')]],
  ])('a socket with %s gets no statement attested', async (_, methods) => {
    expect(await forgeries(methods, machine)).toEqual([]);
  });

  it('the same calls succeed on a socket with GetKey', async () => {
    const expected = ['/Attest', '/v1/Attest', machine === 'tdx' ? '/GetQuote?' : '/GetAttestation?'];
    expect(await forgeries(['GetKey', 'insecure-evidence'], machine)).toEqual(expect.arrayContaining(expected));
  });
});

it('the field challenge keeps its own tag for a site challenge', async () => {
  const agent = await startAgent();
  const tagged = hex(challengeReportData(bytes(CHALLENGE)));
  for (const path of ['/Attest', '/v0/Attest', '/v1/Attest']) {
    const { json } = await onSocket(agent, path, { challenge: CHALLENGE });
    expect(hex(decodeAttestation(bytes(String(json['attestation']))).stack.reportData)).toBe(tagged);
  }
  expect((await onSocket(agent, '/GetQuote', { challenge: CHALLENGE })).json['report_data']).toBe(tagged);
});

it('TdxQuote refuses the bytes of a statement wherever the prefix ends, and nothing else under that prefix', async () => {
  const { directory } = await startAgent();
  const tdxQuote = async (body: object) =>
    (await call(directory.tappdSock, 'http://localhost/prpc/Tappd.TdxQuote', body)).json;
  for (const body of [
    { prefix: 'dstack-site-v1', report_data: CONTENT },
    { prefix: 'dstack-site-v1', report_data: CONTENT, hash_algorithm: 'sha512' },
    { prefix: 'dstack-site-v1:', report_data: CONTENT.slice(2) },
    { prefix: 'dstack-site-v1:é', report_data: CONTENT.slice(6) },
  ])
    expect(await tdxQuote(body)).toMatchObject({ code: 'INVALID_ARGUMENT' });
  for (const body of [
    { prefix: 'dstack-site-v1', report_data: CONTENT.slice(2) },
    { prefix: 'dstack-site-v1', report_data: `${CONTENT}00` },
    { prefix: 'dstack-site-v1', report_data: CONTENT, hash_algorithm: 'sha3-512' },
    { prefix: 'dstack-site-v', report_data: CONTENT },
  ])
    expect(hex(tdReportOf(bytes(String((await tdxQuote(body))['quote']))).reportData)).not.toBe(STATEMENT);
});
