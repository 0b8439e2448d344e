// Sites behind upstream's dstack-ingress.
import { createHash } from 'node:crypto';
import { appendFileSync, copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { DstackClient } from '../../../sdk/typescript/src/index.ts';
import type { VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { verifyUrl } from '../../../src/verifier/library.ts';
import { libraryOptions, startMachine, type VerifiableMachine, verify } from '../../support/cli/machines.ts';
import { call } from '../../support/running-agent.ts';
import { addAttestation, attestList, NOT_FOUND, publish, serveIngress } from '../../support/verifier/ingress.ts';
import { identityOf, type Reply, statementOf } from '../../support/verifier/sites.ts';
import { ANYWHERE } from '../../support/verifier/one-check.ts';
import { findIngress } from '../../../src/attestation/verdict/ingress.ts';

const [OWN, OTHER, PROXY] = [identityOf('site'), identityOf('other domain'), identityOf('proxy')];
const FILE = 'cert-app.example.com.pem';
const [PUBLISHED, NOT_LISTED] = [
  ['accepted', 'key-of-ingress'],
  ['CONNECTION_NOT_ATTESTED', 'key-not-listed'],
];
const BOTH = ['certificate-key', 'ingress'];

const sha256 = (data: string | Uint8Array): string => createHash('sha256').update(data).digest('hex');
const expecting = (machine: VerifiableMachine, ...accept: string[]) => ({
  accept: ['simulated', ...accept],
  compose: machine.composeFile,
  osImage: machine.osImage,
  platform: ANYWHERE.platforms,
  gcpProject: ANYWHERE.gcpProjects,
});
const answering = (machine: VerifiableMachine) => (challenge: string) =>
  new DstackClient(machine.agent.directory.dstackSock).answerChallenge(challenge);

async function outcome(machine: VerifiableMachine, url: string, options: Partial<VerifyCommandOptions> = {}) {
  const { accepted, code, checks } = JSON.parse(
    (await verify(machine, url, { ...expecting(machine, ...BOTH), ...options, json: true })).lines.join(''),
  );
  return [accepted ? 'accepted' : code, checks.find(({ name }: { name: string }) => name === 'connection')?.value];
}

it('says what the files prove, and a verdict needs both names', async () => {
  const machine = await startMachine('tdx');
  const { url } = await serveIngress(OWN, await publish(machine, { [FILE]: OWN }));
  const { status, lines } = await verify(machine, url, expecting(machine, ...BOTH));
  expect([status, lines[0]]).toEqual([0, expect.stringMatching(/files of dstack-ingress.*challenge not checked/)]);
  expect(lines.join('\n')).toMatch(/not checked +challenge .*made earlier[^]*warning +connection .*can forge that/);
  expect((await verify(machine, url, expecting(machine))).lines.at(-1)).toContain(`--accept ${BOTH.join()}.`);
  for (const [options, code] of [
    [expecting(machine, 'ingress'), 'EXPECTATION_MISSING'],
    [expecting(machine, 'certificate-key', 'forwarded'), 'CONNECTION_NOT_ATTESTED'],
    [expecting(machine, ...BOTH), 'accepted'],
    [{ ...expecting(machine, ...BOTH), connection: true }, 'accepted'],
  ] as const)
    expect(await outcome(machine, url, options)).toEqual([code, 'key-of-ingress']);

  const expected = { composeHash: sha256(readFileSync(machine.composeFile)), osImageHash: machine.osImage };
  const options = { ...libraryOptions(machine), accept: ['simulated', ...BOTH] };
  expect((await verifyUrl(url, expected, options)).tlsKey?.spki).toBe(hex(OWN.spki));
  await expect(verifyUrl(url, { ...expected, composeHash: sha256('') }, options)).rejects.toMatchObject({
    code: 'COMPOSE_HASH_MISMATCH',
  });
});

it('finds the files whatever the application makes of an unknown path, but not while it fails', async () => {
  const machine = await startMachine('tdx');
  const folder = await publish(machine, { [FILE]: OWN });
  const behind = async (reply: Reply | null) => (await serveIngress(OWN, folder, () => reply)).url;
  for (const reply of [[200, '<!doctype html>'], { hello: 1 }, [302, ''], [400, ''], [401, ''], [405, '']] as const)
    expect(await outcome(machine, await behind(reply))).toEqual(PUBLISHED);
  for (const reply of [[500, ''], [503, ''], null] as const) {
    const url = await behind(reply);
    expect(await outcome(machine, url)).toEqual(['UNAVAILABLE', undefined]);
    for (const path of ['/evidences/', '/evidences']) expect(await outcome(machine, url + path)).toEqual(PUBLISHED);
  }
});

it("reads the first versions' folder, and finds a wildcard among many domains", async () => {
  const machine = await startMachine('tdx');
  const many = Object.fromEntries(Array.from({ length: 40 }, (_, at) => [`cert-${at}.example.com.pem`, OTHER]));
  // Its wildcard comes last in the list, as the host of this test is 127.0.0.1.
  const early = Object.fromEntries(Object.keys(many).map((name) => [name.replace('-', '-*.0.0.0'), OTHER]));
  for (const files of [
    { 'cert.pem': OWN },
    { ...many, 'cert-127.0.0.1.pem': OWN },
    { ...early, 'cert-*.0.0.1.pem': OWN },
  ]) {
    const { url, requests } = await serveIngress(OWN, await publish(machine, files));
    expect([await outcome(machine, url), requests.length]).toEqual([PUBLISHED, 5]);
  }
  const { url, requests } = await serveIngress(OWN, await publish(machine, many));
  expect([await outcome(machine, url), requests.length]).toEqual([NOT_LISTED, 8]);
});

it('refuses each broken link from the quote to the key', async () => {
  const machine = await startMachine('tdx');
  const changed = async (change: (at: (name: string) => string) => unknown, files = { [FILE]: { cert: OWN.cert } }) => {
    const folder = await publish(machine, files);
    await change((name) => join(folder, name));
    return outcome(machine, (await serveIngress(PROXY, folder)).url);
  };
  expect(await changed(() => null)).toEqual(NOT_LISTED);
  expect(await changed((at) => writeFileSync(at(FILE), PROXY.cert))).toEqual(NOT_LISTED);
  expect(await changed(() => null, { [FILE]: { cert: OWN.cert + PROXY.cert } })).toEqual(NOT_LISTED);
  const relisted = await changed((at) => {
    writeFileSync(at('cert-proxy.pem'), PROXY.cert);
    appendFileSync(at('sha256sum.txt'), `${sha256(PROXY.cert)}  cert-proxy.pem\n`);
  });
  expect(relisted).toEqual(['REPORT_DATA_MISMATCH', undefined]);
  for (const name of [FILE, 'quote.json'])
    expect(await changed((at) => rmSync(at(name)))).toEqual(['UNAVAILABLE', undefined]);
  for (const content of ['', '{"error":"Service not found"}'])
    expect(await changed((at) => writeFileSync(at('quote.json'), content))).toEqual(['INPUT_UNREADABLE', undefined]);
});

it('requests no name that could leave the folder', async () => {
  const machine = await startMachine('tdx');
  const folder = await publish(machine, { [FILE]: OWN });
  for (const name of ['cert-/../../a.pem', 'cert-%2f..%2fa.pem', 'cert-\\..\\a.pem', 'cert-?a.pem', '../cert.pem']) {
    writeFileSync(join(folder, 'sha256sum.txt'), `${sha256(OWN.cert)}  ${name}\n`);
    await attestList(machine, folder);
    const { url, requests } = await serveIngress(OWN, folder);
    expect(await outcome(machine, url)).toEqual(['INPUT_UNREADABLE', undefined]);
    expect(requests.slice(1).map(({ target }) => target)).toEqual(['/evidences/sha256sum.txt']);
  }
});

it('takes neither a challenge nor a tagged quote for a list', async () => {
  const machine = await startMachine('tdx');
  const folder = await publish(machine, { [FILE]: PROXY });
  const [list, quote] = [join(folder, 'sha256sum.txt'), join(folder, 'quote.json')];
  const { url } = await serveIngress(PROXY, folder);
  const line = readFileSync(list, 'utf8');
  for (const challenge of [sha256(line), sha256(line).padEnd(128, '0')]) {
    writeFileSync(quote, JSON.stringify(await answering(machine)(challenge)));
    expect(await outcome(machine, url)).toEqual(['REPORT_DATA_MISMATCH', undefined]);
  }
  const message = { report_data: Buffer.from(`\n${line}`).toString('hex'), hash_algorithm: 'sha256' };
  const { json } = await call(machine.agent.directory.tappdSock, 'http://localhost/prpc/Tappd.TdxQuote?json', message);
  writeFileSync(quote, JSON.stringify(json));
  writeFileSync(list, `app-data:\n${line}`);
  // The hardware has signed this very file.
  expect((await verify(machine, quote, { reportData: sha256(readFileSync(list)) })).status).toBe(0);
  expect(await outcome(machine, url)).toEqual(['INPUT_UNREADABLE', undefined]);
});

it.each(['tdx', 'gcp-tdx'] as const)('on %s, fresh evidence of the same machine needs one name', async (platform) => {
  const [machine, other] = [await startMachine(platform), await startMachine(platform, {}, 0, { name: 'other' })];
  const folder = await publish(machine, { [FILE]: OWN });
  const { url, requests } = await serveIngress(OWN, folder, answering(machine));
  expect([await outcome(machine, url, expecting(machine, 'forwarded')), requests.length]).toEqual([
    ['accepted', 'key-not-attested'],
    1,
  ]);
  const demanded = expecting(machine, 'ingress');
  const refused = (found: string) => ['CONNECTION_NOT_ATTESTED', found];
  expect(await outcome(machine, url, demanded)).toEqual(PUBLISHED);
  expect(await outcome(machine, url, expecting(machine))).toEqual(refused('key-of-ingress'));

  const ofProxy = async (files: string, application = answering(machine) as (challenge: string) => Promise<object>) =>
    outcome(machine, (await serveIngress(PROXY, files, application)).url, demanded);
  expect(await ofProxy(folder)).toEqual(NOT_LISTED);
  const forged = await publish(other, { [FILE]: PROXY });
  expect(await ofProxy(forged)).toEqual(refused('other-machine'));
  copyFileSync(join(folder, 'quote.json'), join(forged, 'quote.json'));
  expect(await ofProxy(forged)).toEqual(refused('key-refused'));
  // The machine's own statement counts for more than the files.
  await attestList(machine, forged);
  expect(await ofProxy(forged, (challenge) => statementOf(machine, challenge, [OWN]))).toEqual(NOT_LISTED);
});

it("on GCP, the files of an older ingress lack the vTPM's quote, so no image passes", async () => {
  const machine = await startMachine('gcp-tdx');
  const { url } = await serveIngress(OWN, await publish(machine, { [FILE]: OWN }), () => NOT_FOUND);
  const { status, lines } = await verify(machine, url, expecting(machine, ...BOTH));
  expect([status, lines[0]]).toEqual([1, expect.stringContaining('vTPM')]);
});

it.each(['tdx', 'gcp-tdx', 'sev-snp'] as const)('on %s, prefers attestation.json', async (platform) => {
  const machine = await startMachine(platform);
  const folder = await publish(machine, { [FILE]: OWN });
  await addAttestation(machine, folder);
  if (platform === 'sev-snp') rmSync(join(folder, 'quote.json'));
  const accepting = (...names: string[]) => expecting(machine, 'unchecked-firmware', ...names);
  const [alone, fresh] = [await serveIngress(OWN, folder), await serveIngress(OWN, folder, answering(machine))];
  expect(await outcome(machine, alone.url, accepting(...BOTH))).toEqual(PUBLISHED);
  expect(await outcome(machine, fresh.url, accepting('ingress'))).toEqual(PUBLISHED);
  expect([...alone.requests, ...fresh.requests].map(({ target }) => target)).not.toContain('/evidences/quote.json');
  expect(await outcome(machine, (await serveIngress(PROXY, folder)).url, accepting(...BOTH))).toEqual(NOT_LISTED);
  appendFileSync(join(folder, 'sha256sum.txt'), `${sha256(PROXY.cert)}  cert-proxy.pem\n`);
  expect(await outcome(machine, alone.url, accepting(...BOTH))).toEqual(['REPORT_DATA_MISMATCH', undefined]);
});

it('reads quote.json where attestation.json has no evidence', async () => {
  const machine = await startMachine('tdx');
  const folder = await publish(machine, { [FILE]: OWN });
  writeFileSync(join(folder, 'attestation.json'), '{"error":"Service not found"}');
  expect(await outcome(machine, (await serveIngress(OWN, folder)).url)).toEqual(PUBLISHED);
});

it('reads no more of a list or a certificate than either may have', async () => {
  const machine = await startMachine('tdx');
  const folder = await publish(machine, { [FILE]: { cert: OWN.cert.padEnd(65_537, '\n') } });
  const { url } = await serveIngress(OWN, folder);
  const ask = () => verifyUrl(url, { osImageHash: machine.osImage }, libraryOptions(machine));
  await expect(ask()).rejects.toThrow(/65536 bytes/);

  const limits: Record<string, number> = {};
  await findIngress(new URL(`${url}/evidences/`), async ({ pathname }, maxBytes) => {
    limits[pathname] = maxBytes;
    return { status: 404, body: new Uint8Array(), certificate: null };
  });
  expect(limits).toEqual({ '/evidences/sha256sum.txt': 65_536 });
});
