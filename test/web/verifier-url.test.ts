// The page's main action: an address, an expect file and a button.
import { createHash } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import { INTEL_SGX_ROOT_CA } from '../../src/attestation/roots/intel-sgx-root-ca.ts';
import { createDevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { SEED } from '../support/agent-directory.ts';
import { needChromium, type Page, serve, withPage } from '../support/chromium.ts';
import { cleanups } from '../support/cleanups.ts';
import { startMachine } from '../support/cli/machines.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { click, copied, enter, expectAccessible, text } from '../support/looking.ts';
import { runShown } from '../support/shown-command.ts';
import { buildVerifierPage, choose, pressVerify } from '../support/verifier-page.ts';
import { identityOf, serveTls, siteChallenge, statementOf } from '../support/verifier/sites.ts';

const sha256 = (data: string | Uint8Array): Buffer => createHash('sha256').update(data).digest();

/** A TDX machine, an application on it that allows reads from other sites, and the built page. */
async function startApplication() {
  const machine = await startMachine('tdx');
  const { path: folder, dstackSock } = machine.agent.directory;
  const client = new DstackClient(dstackSock);
  const server = await startFakeServer();
  cleanups.push(() => server.close());
  const requests: IncomingMessage['headers'][] = [];
  const app = { url: server.url, requests, held: Promise.resolve(), status: 200 };
  server.respond = async ({ url = '', headers }, response) => {
    requests.push(headers);
    await app.held;
    const answer = await client.answerChallenge(new URL(url, server.url).searchParams.get('challenge'));
    response.writeHead(app.status, { 'access-control-allow-origin': '*' });
    response.end(app.status === 200 ? JSON.stringify(answer) : '<b>down</b>');
  };
  const composeHashes = [sha256(readFileSync(machine.composeFile)).toString('hex')];
  writeFileSync(
    join(folder, 'expect.json'),
    JSON.stringify({ version: 1, composeHashes, osImages: [machine.osImage] }),
  );
  const fill = async (page: Page, url: string): Promise<void> => {
    await enter(page, 'url', url);
    await choose(page, 'expect', [join(folder, 'expect.json')]);
    await choose(page, 'collateral', [String(machine.trust.collateral)]);
    await choose(page, 'measurements', [String(machine.trust.knownMeasurements)]);
  };
  return { machine, folder, app, fill, file: await buildVerifierPage(join(folder, 'site')) };
}

/** The built page with the simulator's root in place of Intel's, so that simulated hardware stands for real. */
function trustingTheSimulator(file: string): string {
  const root = Buffer.from(createDevelopmentTdxPki(Buffer.from(SEED, 'hex')).root).toString('base64');
  const html = readFileSync(new URL(file), 'utf8').replaceAll(INTEL_SGX_ROOT_CA, root);
  const [, script = ''] = /<script type="module">([^]*)<\/script>/.exec(html) ?? [];
  return html.replace(/script-src '[^']*'/, `script-src 'sha256-${sha256(script).toString('base64')}'`);
}

/** Lines of the headline on a phone. */
async function headlineLines(page: Page): Promise<number> {
  await page.send('Emulation.setDeviceMetricsOverride', {
    width: 375,
    height: 800,
    deviceScaleFactor: 1,
    mobile: true,
  });
  return page.evaluate(`{
    const headline = document.getElementById('headline');
    Math.round(headline.offsetHeight / Number.parseFloat(getComputedStyle(headline).lineHeight));
  }`);
}

test('from a static host: one request on the click, and a verdict that lasts as long as its inputs', async (context) => {
  needChromium(context);
  const { folder, app, fill, file } = await startApplication();
  const site = await serve({ '/verify/': ['text/html', trustingTheSimulator(file)] });
  cleanups.push(() => site.close());
  await withPage(`${site.origin}/verify/`, join(folder, 'browser'), async (page) => {
    await expectAccessible(page, 'verifier-empty');
    expect((await pressVerify(page)).summary).toBe('Enter the address of the application.');
    await page.send('Network.setCookie', { name: 'session', value: 'secret', url: app.url });
    await fill(page, app.url);
    expect(app.requests).toEqual([]);

    expect(await pressVerify(page)).toMatchObject({
      state: 'accepted',
      headline: 'Genuine, and the application you expect',
      summary: 'GENUINE, application and operating system as expected, connection not checked',
      notes: expect.stringContaining('A browser cannot check that its connection'),
      rows: { challenge: expect.stringMatching(/^Passed/), connection: expect.stringMatching(/^Not checked/) },
    });
    expect(app.requests).toHaveLength(1);
    expect(Object.keys(app.requests[0] ?? {}).filter((name) => /cookie|referer/.test(name))).toEqual([]);
    expect(await headlineLines(page)).toBeLessThanOrEqual(2);
    await expectAccessible(page, 'verifier-green');

    await page.evaluate("document.querySelector('#expect + button').click()");
    expect(await page.evaluate('document.body.innerText')).not.toMatch(/Genuine|Passed|Instance id/);
    expect((await pressVerify(page)).headline).toBe('Refused: too little to compare with');
    expect(await page.evaluate("document.getElementById('verdict').offsetHeight"), 'on a phone').toBeLessThan(667);
    expect(await page.evaluate("document.getElementById('accept').checkVisibility()")).toBe(true);
    await expectAccessible(page, 'verifier-refused');
    await enter(page, 'accept', 'any-application, any-os-image');
    expect(await pressVerify(page)).toMatchObject({
      state: 'unproven',
      headline: 'Genuine hardware, unknown application',
    });

    app.status = 503;
    expect(await pressVerify(page)).toMatchObject({
      headline: 'No verdict: the server gave no evidence',
      summary: expect.stringContaining('status 503, <b>down</b>'),
    });

    // A response to earlier inputs is not shown.
    const gate = new EventEmitter();
    Object.assign(app, { status: 200, held: once(gate, 'open') });
    const before = app.requests.length;
    await click(page, 'verify');
    await expect.poll(() => app.requests.length).toBe(before + 1);
    await enter(page, 'url', `${app.url}/other`);
    gate.emit('open');
    await page.evaluate('new Promise((resolve) => setTimeout(resolve, 1000))');
    expect(await page.evaluate("['verdict', 'by-hand'].map((id) => document.getElementById(id).hidden)")).toEqual([
      true,
      true,
    ]);
  });
}, 180_000);

test('the page checks the statement of a site, and says that it cannot see the certificate', async (context) => {
  needChromium(context);
  const { machine, folder, fill, file } = await startApplication();
  const own = identityOf('site');
  const recorded = await statementOf(machine, siteChallenge(), [own]);
  const [site, replay] = [
    await serveTls(own, (challenge) => statementOf(machine, challenge, [own])),
    await serveTls(own, () => recorded),
  ];
  const host = await serve({ '/': ['text/html', trustingTheSimulator(file)] });
  cleanups.push(() => host.close());
  await withPage(`${host.origin}/`, join(folder, 'browser'), async (page) => {
    await fill(page, site.url);
    expect(await pressVerify(page)).toMatchObject({
      summary: 'GENUINE, application and operating system as expected, connection not checked',
      rows: {
        challenge: expect.stringMatching(/^Passed/),
        connection: expect.stringMatching(/^Not checked.*does not see the server's TLS key.*were not compared/s),
      },
    });
    expect(site.requests.map(({ challenge }) => challenge.length / 2)).toEqual([40]);
    await expectAccessible(page, 'verifier-site');
    await enter(page, 'url', replay.url);
    expect((await pressVerify(page)).headline).toBe('Refused: challenge not accepted');
  });
}, 180_000);

test('from disk: simulated hardware is refused unless it is accepted by name, and is never green', async (context) => {
  needChromium(context);
  const { machine, folder, app, fill, file } = await startApplication();
  await withPage(file, join(folder, 'browser'), async (page) => {
    await fill(page, app.url);
    await choose(page, 'roots', machine.trust.roots);
    expect((await pressVerify(page)).headline).toBe('Refused: simulated hardware');
    await enter(page, 'accept', 'OutOfDate, simulated');
    expect(await pressVerify(page)).toMatchObject({ state: 'unproven', summary: expect.stringMatching(/^SIMULATED/) });
    expect(await headlineLines(page)).toBeLessThanOrEqual(2);
    await expectAccessible(page, 'verifier-simulated');
  });
}, 180_000);

test('where the browser may not read the address, the visitor fetches evidence for the challenge of the page', async (context) => {
  needChromium(context);
  const { machine, folder, fill, file } = await startApplication();
  await withPage(file, join(folder, 'browser'), async (page) => {
    // The agent's own listener allows no reads from other sites.
    await fill(page, machine.url);
    await choose(page, 'roots', machine.trust.roots);
    await enter(page, 'accept', 'simulated');
    expect((await pressVerify(page)).headline).toBe('');
    expect(await text(page, 'by-hand')).toContain('Access-Control-Allow-Origin: *');
    await expectAccessible(page, 'verifier-by-hand');
    const command = await copied(page, 'curl');
    expect(command).toContain(await page.evaluate("document.getElementById('by-hand-link').href"));
    // The link may be open already, so a second click keeps its challenge.
    await pressVerify(page);
    expect(await copied(page, 'curl')).toBe(command);

    const response = (await runShown(`${command} 2>/dev/null`, folder)).replace(/^0 /, '');
    await enter(page, 'response', response);
    expect((await pressVerify(page)).rows).toMatchObject({
      challenge: expect.stringMatching(/^Passed/),
      connection: expect.stringContaining("does not see the server's TLS key"),
    });

    // The next request has a new challenge, which the old response does not answer.
    expect((await pressVerify(page)).headline).toBe('');
    expect(await copied(page, 'curl')).not.toBe(command);
    await enter(page, 'response', response);
    expect((await pressVerify(page)).headline).toBe('Refused: challenge not accepted');
  });
}, 180_000);

test('its advice fits the files that are chosen, and the platform', async (context) => {
  needChromium(context);
  const { machine, folder, app, fill, file } = await startApplication();
  await withPage(file, join(folder, 'browser'), async (page) => {
    const expected = JSON.parse(readFileSync(join(folder, 'expect.json'), 'utf8'));
    writeFileSync(join(folder, 'other.json'), JSON.stringify({ ...expected, osImages: ['ab'.repeat(32)] }));
    await fill(page, app.url);
    await choose(page, 'roots', machine.trust.roots);
    await enter(page, 'accept', 'simulated');
    await choose(page, 'expect', [join(folder, 'other.json')]);
    expect(await pressVerify(page)).toMatchObject({
      state: 'refused',
      notes: expect.not.stringContaining('Choose a file with measurements'),
    });

    // That is all which an agent with `public_tcbinfo: false` shows.
    const { quote } = await new DstackClient(machine.agent.directory.dstackSock).getQuote('a');
    await choose(page, 'expect', [join(folder, 'expect.json')]);
    await click(page, 'from-saved');
    await enter(page, 'pasted', quote);
    const { notes } = await pressVerify(page);
    expect([notes.includes('lacks the event log'), notes.includes('Nitro')]).toEqual([true, false]);
  });
}, 180_000);
