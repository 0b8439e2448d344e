// The statement of a site, over real TLS connections and with a real agent.
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { DstackClient } from '../../../sdk/typescript/src/index.ts';
import type { VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import { ChallengeTree } from '../../../src/lib/crypto/site-statement.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { judgeEvidence, verifyUrl } from '../../../src/verifier/library.ts';
import { SEED } from '../../support/agent-directory.ts';
import { libraryOptions, PLATFORMS, startMachine, type VerifiableMachine, verify } from '../../support/cli/machines.ts';
import { call, clock } from '../../support/running-agent.ts';
import { startTestVerifier } from '../../support/verifier/running-verifier.ts';
import { identityOf, serveTls, siteChallenge, statementOf } from '../../support/verifier/sites.ts';

const [OWN, RENEWED, PROXY] = [identityOf('site'), identityOf('renewed'), identityOf('proxy')];

const clientOf = ({ agent }: VerifiableMachine) => new DstackClient(agent.directory.dstackSock);
const siteOf = (machine: VerifiableMachine) => serveTls(OWN, (challenge) => statementOf(machine, challenge, [OWN]));
const from = async (url: string, { search }: URL) => (await call(null, `${url}/attestation${search}`)).json;
/** Waits out the limits of the agent's port, as a patient stranger does. */
const fromAgent = (machine: VerifiableMachine, challenge: string) =>
  vi.waitFor(
    async () => {
      const { status, json } = await call(null, `${machine.url}/attestation?challenge=${challenge}`);
      expect(status).toBe(200);
      return json;
    },
    { timeout: 20_000 },
  );
const expecting = (machine: VerifiableMachine, ...accept: string[]) => ({
  accept: ['simulated', ...accept],
  compose: machine.composeFile,
  osImage: machine.osImage,
});

/** The code of the refusal or "accepted", and the value of the check `connection`. */
async function outcome(machine: VerifiableMachine, url: string, options: Partial<VerifyCommandOptions> = {}) {
  const { accepted, code, checks } = JSON.parse(
    (await verify(machine, url, { ...options, json: true })).lines.join(''),
  );
  return [accepted ? 'accepted' : code, checks.find(({ name }: { name: string }) => name === 'connection')?.value];
}

it.each(PLATFORMS)('on %s, a listed key passes, after one request', async (platform) => {
  const machine = await startMachine(platform);
  const site = await serveTls(OWN, (challenge) => statementOf(machine, challenge, [RENEWED, OWN]));
  const { status, lines } = await verify(machine, site.url);
  expect([status, site.requests.length]).toEqual([0, 1]);
  expect(lines.join('\n')).toMatch(/passed +challenge[^]*passed +connection +the machine names its TLS key/);
});

it('verifyUrl gives the key of the very connection, and resumes no session', async () => {
  const machine = await startMachine('tdx');
  const site = await siteOf(machine);
  const composeHash = createHash('sha256').update(readFileSync(machine.composeFile)).digest();
  const expected = { composeHash, osImageHash: machine.osImage, connection: true };
  const ask = () => verifyUrl(site.url, expected, { ...libraryOptions(machine), accept: ['simulated'] });
  expect((await ask()).tlsKey).toEqual({ spki: hex(OWN.spki), pin: `sha256//${OWN.keyHash.toString('base64')}` });
  site.use(PROXY);
  await expect(ask()).rejects.toMatchObject({ code: 'CONNECTION_NOT_ATTESTED' });
  expect(site.requests.map(({ isResumed }) => isResumed)).toEqual([false, false]);
});

it('a proxy that forwards to the site is accepted only by name', async () => {
  const machine = await startMachine('tdx');
  const site = await siteOf(machine);
  const { url } = await serveTls(PROXY, (_, asked) => from(site.url, asked));
  const refused = ['CONNECTION_NOT_ATTESTED', 'key-not-listed'];
  expect((await verify(machine, url, expecting(machine, 'forwarded'))).lines[0]).toContain(
    'the TLS key is not one that the machine names',
  );
  expect(await outcome(machine, url, expecting(machine))).toEqual(refused);
  expect(await outcome(machine, url, expecting(machine, 'forwarded'))).toEqual(['accepted', 'key-not-listed']);
  expect(await outcome(machine, url, { ...expecting(machine, 'forwarded'), connection: true })).toEqual(refused);
});

it('a proxy gains nothing from a response that names no key', async () => {
  const machine = await startMachine('tdx');
  const site = await siteOf(machine);
  const both = await serveTls(OWN, (challenge) =>
    challenge.length === 64 ? clientOf(machine).answerChallenge(challenge) : statementOf(machine, challenge, [OWN]),
  );
  const stripped = async (url: string, asked: URL) => ({ ...(await from(url, asked)), site: null });
  for (const answer of [
    (challenge: string) => fromAgent(machine, challenge),
    (challenge: string) => statementOf(machine, challenge, []),
    (_: string, asked: URL) => stripped(both.url, asked),
  ]) {
    const { url } = await serveTls(PROXY, answer);
    expect(await outcome(machine, url)).toEqual(['CONNECTION_NOT_ATTESTED', 'key-not-attested']);
    expect(await outcome(machine, url, expecting(machine, 'forwarded'))).toEqual(['accepted', 'key-not-attested']);
  }
  const { url } = await serveTls(PROXY, (_, asked) => stripped(site.url, asked));
  expect(await outcome(machine, url)).toEqual(['REPORT_DATA_MISMATCH', undefined]);
});

it('a changed, misdirected or recorded statement is refused, and not asked for again', async () => {
  const machine = await startMachine('tdx');
  const recorded = await statementOf(machine, siteChallenge(), [PROXY]);
  const changed = (change: (site: typeof recorded.site) => object) => async (challenge: string) => {
    const answer = await statementOf(machine, challenge, [OWN]);
    return { ...answer, site: { ...answer.site, ...change(answer.site) } };
  };
  for (const answer of [
    () => recorded,
    async (challenge: string) => ({ ...recorded, site: (await statementOf(machine, challenge, [PROXY])).site }),
    changed(({ keys }) => ({ keys: [...keys, hex(PROXY.keyHash)] })),
    changed(() => ({ keys: [] })),
    changed(() => ({ index: 3 })),
    changed(({ path }) => ({ path: path.slice(1) })),
    changed(({ path }) => ({ path: [...path, path[0]] })),
    // With `site`, the answer of section 2 is a wrong one.
    async (challenge: string) => ({ ...(await clientOf(machine).answerChallenge(challenge)), site: recorded.site }),
  ]) {
    const { url, requests } = await serveTls(PROXY, answer);
    expect([await outcome(machine, url), requests.length]).toEqual([['REPORT_DATA_MISMATCH', undefined], 1]);
  }
});

it('a key that a stranger has had attested as a challenge is refused', async () => {
  const machine = await startMachine('tdx');
  const socket = machine.agent.directory.dstackSock;
  for (const endpoint of [
    (challenge: string) => fromAgent(machine, challenge),
    (challenge: string) => clientOf(machine).answerChallenge(challenge),
    async (challenge: string) => (await call(socket, 'http://localhost/Attest', { challenge })).json,
    async (challenge: string) => (await call(socket, 'http://localhost/GetQuote', { challenge })).json,
  ]) {
    const { url } = await serveTls(PROXY, async (challenge) => {
      const { root } = new ChallengeTree([Buffer.from(challenge, 'hex')]);
      const digest = createHash('sha256').update(PROXY.keyHash).digest();
      const site = { keys: [hex(PROXY.keyHash)], size: 1, index: 0, path: [] };
      return { ...(await endpoint(hex(digest) + hex(root))), site };
    });
    expect(await outcome(machine, url)).toEqual(['REPORT_DATA_MISMATCH', undefined]);
  }
});

it('a certificate with evidence passes, whatever the list has', async () => {
  const machine = await startMachine('tdx');
  const { json } = await call(machine.agent.directory.dstackSock, 'http://localhost/GetTlsKey', {
    subject: 'app',
    usage_ra_tls: true,
    usage_server_auth: true,
  });
  const identity = { key: String(json['key']), cert: (json['certificate_chain'] as string[]).join('\n') };
  for (const named of [[], [OWN]]) {
    const { url } = await serveTls(identity, (challenge) => statementOf(machine, challenge, named));
    expect(await outcome(machine, url)).toEqual(['accepted', 'same-machine']);
  }
});

it('a site without the statement is asked a second time only if it needs 32 bytes', async () => {
  const machine = await startMachine('tdx');
  const released = (challenge: string) => clientOf(machine).answerChallenge(challenge);
  const demanding = (status: number) => (challenge: string) =>
    challenge.length === 64 ? released(challenge) : ([status, 'the challenge is not 32 bytes'] as const);
  const onlyEvidence = async (challenge: string) =>
    challenge.length === 64 ? released(challenge) : { ...(await statementOf(machine, challenge, [])), site: undefined };
  for (const [answer, lengths] of [
    [released, [40]],
    [async (challenge: string) => ({ ...(await released(challenge)), site: 'Frankfurt' }), [40]],
    [async (challenge: string) => ({ ...(await released(challenge)), site: { name: 'shop' } }), [40]],
    ...[400, 422, 500].map((status) => [demanding(status), [40, 32]] as const),
    [onlyEvidence, [40, 32]],
  ] as const) {
    const { url, requests } = await serveTls(OWN, answer);
    expect(await outcome(machine, url, expecting(machine, 'forwarded'))).toEqual(['accepted', 'key-not-attested']);
    expect(requests.map(({ challenge }) => challenge.length / 2)).toEqual(lengths);
  }
});

it('with GPUs, a second request gets the statement, which must be of the same machine', async () => {
  const [machine, other] = [await startMachine('tdx', {}, 1), await startMachine('tdx', {}, 1, { name: 'other' })];
  const withGpus = async (challenge: string) => {
    const message = { gpu_challenge: challenge, include_boottime_gpu_evidence: true };
    return (await call(machine.agent.directory.dstackSock, 'http://localhost/v1/Attest', message)).json;
  };
  const serve = (stating: VerifiableMachine, named = [OWN], challengeOf = (given: string) => given) =>
    serveTls(OWN, (challenge, asked) =>
      asked.searchParams.has('gpus') ? withGpus(challenge) : statementOf(stating, challengeOf(challenge), named),
    );
  const judged = async ({ url }: { url: string }) => outcome(machine, url, { gpus: '1' });
  const site = await serve(machine);
  expect(await outcome(machine, site.url, { ...expecting(machine, 'forwarded'), gpus: '1' })).toEqual([
    'accepted',
    'key-not-attested',
  ]);
  expect(await judged(site)).toEqual(['accepted', 'same-machine']);
  expect(site.requests.map(({ challenge }) => challenge.length / 2)).toEqual([32, 32, 40]);
  for (const [refused, found] of [
    [await serve(other), 'other-machine'],
    [await serve(machine, [RENEWED]), 'key-not-listed'],
    [await serve(machine, []), 'key-not-attested'],
    [await serve(machine, [OWN], siteChallenge), 'key-refused'],
  ] as const)
    expect(await judged(refused)).toEqual(['CONNECTION_NOT_ATTESTED', found]);

  const failing = (status: number) =>
    serveTls(OWN, (challenge, asked) => (asked.searchParams.has('gpus') ? withGpus(challenge) : [status, 'no']));
  expect(await judged(await failing(400))).toEqual(['CONNECTION_NOT_ATTESTED', 'key-not-attested']);
  expect(await judged(await failing(502))).toEqual(['UNAVAILABLE', undefined]);

  for (const [first, second] of [
    [PROXY, OWN],
    [OWN, PROXY],
  ] as const) {
    const changing = await serveTls(first, (_, asked) => (changing.use(second), from(site.url, asked)), 'close');
    expect(await judged(changing)).toEqual(['CONNECTION_NOT_ATTESTED', 'key-not-listed']);
  }
  // As behind a balancer, where a second connection would reach another instance.
  const balanced = await serveTls(OWN, (_, asked) => (balanced.use(RENEWED), from(site.url, asked)));
  expect(await judged(balanced)).toEqual(['accepted', 'same-machine']);
});

it('the library and the service take a saved statement with the certificate of its connection', async () => {
  const machine = await startMachine('tdx');
  const challenge = siteChallenge();
  const evidence = Buffer.from(JSON.stringify(await statementOf(machine, challenge, [OWN])));
  const { client } = await startTestVerifier({
    clock,
    roots: developmentRoots(Buffer.from(SEED, 'hex')),
    collateral: readFileSync(machine.trust.collateral ?? '', 'utf8'),
    measurements: JSON.parse(readFileSync(machine.trust.knownMeasurements ?? '', 'utf8')),
  });
  for (const [{ cert: serverCertificate }, asked, code] of [
    [OWN, { challenge }, ''],
    [PROXY, { challenge }, 'CONNECTION_NOT_ATTESTED'],
    [OWN, { challenge: siteChallenge() }, 'REPORT_DATA_MISMATCH'],
    [OWN, {}, 'CONNECTION_NOT_ATTESTED'],
  ] as const) {
    const expected = { ...asked, osImageHash: machine.osImage };
    const accept = ['simulated', 'recording', 'any-application'];
    const judged = await judgeEvidence(evidence, { ...libraryOptions(machine), expected, accept, serverCertificate });
    const served = await client.verify({ evidence, ...expected, accept, serverCertificate });
    const key = code === '' ? hex(OWN.spki) : undefined;
    expect([judged.refusal?.code ?? '', judged.tlsKey?.spki]).toEqual([code, key]);
    expect([served.code, served.tlsKey?.spki]).toEqual([code, key]);
  }
});

it('a saved statement is fresh only for its own challenge', async () => {
  const machine = await startMachine('tdx');
  const [challenge, file] = [siteChallenge(), join(machine.agent.directory.path, 'answer.json')];
  writeFileSync(file, JSON.stringify(await statementOf(machine, challenge, [OWN])));
  const text = async (options: object) => (await verify(machine, file, options)).lines.join('\n');
  expect(await text({ challenge })).toMatch(/passed +challenge/);
  expect(await text({ challenge: siteChallenge() })).toMatch(/^REFUSED REPORT_DATA_MISMATCH.*the proof in "site"/);
  expect(await text({})).toMatch(/^SIMULATED.*challenge not checked/);
  expect(await text(expecting(machine))).toMatch(/^REFUSED EXPECTATION_MISSING/);
});
