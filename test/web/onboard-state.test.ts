// The Onboard page says only what it has checked, follows the service, and ignores no field.
import { createServer } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished, test, type TestContext } from 'vitest';
import { needChromium, type Page, withPage } from '../support/chromium.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { register } from '../support/kms/onboard-client.ts';
import { Replica, STANDALONE } from '../support/kms/replica.ts';
import { click, enter, expectAccessible, navigate, reload, shows, text } from '../support/looking.ts';

const all = (page: Page): Promise<string> => page.evaluate('document.body.innerText');
const isDisabled = (page: Page, id: string): Promise<boolean> =>
  page.evaluate(`document.getElementById('${id}').disabled`);

function onPage(context: TestContext, { port }: { port: number }, kms: Replica, use: (page: Page) => Promise<void>) {
  needChromium(context);
  return withPage(`http://127.0.0.1:${port}/`, join(kms.path(), 'browser'), use);
}

async function makeKeys(page: Page): Promise<string> {
  await shows(page, 'Your policy knows this machine');
  await click(page, 'make');
  await shows(page, 'It has its root keys');
  return text(page, 'k256_pubkey');
}

test('no error outlives its cause, and another KMS on the port is not taken for this one', async (context) => {
  const kms = new Replica();
  kms.policy = '{}';
  await kms.start();
  const { port } = kms;
  await onPage(context, kms, kms, async (page) => {
    await shows(page, 'Not registered');
    expect(await isDisabled(page, 'finish')).toBe(true);
    const comparing = async (pasted: string): Promise<string> => {
      await enter(page, 'computed', pasted);
      return text(page, 'comparison');
    };
    const [measurement, image] = [await text(page, 'mr_aggregated'), await text(page, 'os_image_hash')];
    expect(await comparing(image)).toBe('The image is the same. Paste the measurement too.');
    expect(await comparing(measurement)).toBe('The measurement is the same. Paste the hash of the image too.');
    expect(await comparing(`${measurement} ${'ab'.repeat(32)}`)).toMatch(/^The image is another one/);
    expect(await comparing(`${measurement}00 ${image.slice(1)}`)).toMatch(/^This holds no hash/);

    await page.evaluate("document.getElementById('choice').open = true");
    await click(page, 'make');
    await shows(page, 'not allowed to bootstrap');
    await register(port, kms.workspace, []);
    const root = await makeKeys(page);
    expect(await page.evaluate('document.body.textContent')).not.toMatch(/not allowed|no keys yet: call/);

    await kms.stop();
    await Replica.start({ port, core: STANDALONE });
    await shows(page, 'Another KMS answers here');
    expect(await all(page)).toContain(`another root than the one that was set up here, which was ${root}`);
    expect(await all(page)).not.toContain('Keep this');
    await expectAccessible(page, 'onboard-another-kms');
  });
}, 180_000);

test('it does not call a KMS started whose own port is taken', async (context) => {
  const taken = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void taken.close());
  await new Promise((resolve) => taken.once('listening', resolve));
  const { port } = taken.address() as { port: number };
  const listen = { rpc: { address: '127.0.0.1', port } };
  const kms = await Replica.onboarding([], { listen, core: { onboard: { address: '127.0.0.1', port: 0 } } });
  await onPage(context, kms, kms, async (page) => {
    await makeKeys(page);
    await click(page, 'finish');
    await expect(kms.app.ended).rejects.toThrow('EADDRINUSE');
    await shows(page, 'It is not known whether the KMS has started');
    expect(await text(page, 'commands')).toBe(`curl -k --fail-with-body https://127.0.0.1:${port}/ready`);
  });
}, 180_000);

test('the errors of a proxy end neither the polling nor the set-up', async (context) => {
  const kms = await Replica.onboarding([]);
  const [proxy, failures] = [await startFakeServer(), [] as number[]];
  let signsIn = false;
  onTestFinished(() => proxy.close());
  proxy.respond = async ({ url, method }, response, body) => {
    const failure = url === '/status.json' ? failures.shift() : method === 'POST' && signsIn ? 200 : undefined;
    if (failure !== undefined) return void response.writeHead(failure).end('<html>Bad Gateway</html>');
    const answer = await fetch(`http://127.0.0.1:${kms.port}${url}`, method === 'POST' ? { method, body } : {});
    response.writeHead(answer.status, { 'content-type': answer.headers.get('content-type') ?? '' });
    response.end(await answer.text());
  };
  await onPage(context, { port: Number(new URL(proxy.url).port) }, kms, async (page) => {
    await shows(page, 'Your policy knows this machine');
    failures.push(502, 400, 200);
    for (const status of [502, 400, 200]) {
      await shows(page, `Something other than the service has answered, with status ${status}`);
      expect(await text(page, 'headline')).toBe('No answer from Onboard');
    }
    const failsAtSignIn = async (button: string, place: string): Promise<void> => {
      signsIn = true;
      await click(page, button);
      await expect.poll(() => text(page, place), { timeout: 60_000 }).toContain('has answered, with status 200');
      expect(await isDisabled(page, button)).toBe(false);
      signsIn = false;
    };
    await shows(page, 'Your policy knows this machine');
    await failsAtSignIn('make', 'refused');
    expect(await makeKeys(page)).toMatch(/^0[23][0-9a-f]{64}$/);
    await failsAtSignIn('finish', 'not-finished');
  });
}, 180_000);

test('a join needs a root, words its failures, and keeps its warning', async (context) => {
  const source = await Replica.onboarding([], { core: { identity: { trust_domain: 'a.example' } } });
  const root = await source.makeKeys();
  const [unpinned, pinned] = [
    await Replica.onboarding([]),
    await Replica.onboarding([], { core: { expected_root: root } }),
  ];
  await onPage(context, unpinned, unpinned, async (page) => {
    const joining = async (url: string, expected: string): Promise<void> => {
      await enter(page, 'source', url);
      await enter(page, 'expected', expected);
      await click(page, 'take');
    };
    await shows(page, 'two development systems cannot join');
    for (const expected of [' ', root.slice(2), 'not hex']) {
      await joining(source.url, expected);
      expect(await text(page, 'not-joined')).toMatch(/^A root public key has 66 hex digits/);
    }
    await joining(`https://127.0.0.1:${pinned.port}`, root);
    await shows(page, 'The last attempt failed');
    expect(await text(page, 'not-joined')).toMatch(/it speaks no TLS, like a KMS that waits in Onboard mode$/);

    await joining(source.url, root);
    await shows(page, 'The handover window of that KMS is closed. Ask its administrator to open it');
    await source.openWindow();
    await joining(source.url, ` 0x${root.toUpperCase()} `);
    await shows(page, 'It has its root keys');
    await reload(page);
    await shows(page, `other values on this KMS than on ${source.url}: core.identity.trust_domain`);
    expect(await all(page)).toContain('add that setting');

    await navigate(page, `http://127.0.0.1:${pinned.port}/`);
    await shows(page, 'It does not find the root keys');
    await joining(source.url, root);
    await shows(page, 'It has its root keys');
    expect(await all(page)).not.toContain('add that setting');
  });
}, 180_000);

test('a join that somebody has forestalled does not look like a success', async (context) => {
  const kms = await Replica.onboarding([]);
  await onPage(context, kms, kms, async (page) => {
    await shows(page, 'Your policy knows this machine');
    await enter(page, 'source', 'https://127.0.0.1:1');
    await enter(page, 'expected', `02${'ab'.repeat(32)}`);
    // The page cannot ask for the status between this call and the click.
    await page.evaluate(`{
      const request = new XMLHttpRequest();
      request.open('POST', '/prpc/Onboard.Bootstrap?json', false);
      request.send('{"domain":"localhost"}');
      document.getElementById('take').click();
    }`);
    await shows(page, 'The last attempt failed');
    expect(await text(page, 'headline')).toBe('This KMS has other root keys');
    expect([await isDisabled(page, 'finish'), (await all(page)).includes('Keep this')]).toEqual([true, false]);
    await expectAccessible(page, 'onboard-other-keys');
    await reload(page);
    await shows(page, 'It has its root keys');
  });
}, 180_000);
