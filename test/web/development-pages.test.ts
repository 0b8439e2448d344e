import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { homeFolder, paste, spawnDev } from '../support/bin/dev.ts';
import { needChromium, withPage } from '../support/chromium.ts';
import { click, copied, enter, expectAccessible, navigate, shows, text } from '../support/looking.ts';
import { root } from '../support/packed-package.ts';
import { buildVerifierPage, pressVerify } from '../support/verifier-page.ts';

test('the links of `dstack dev` lead from Onboard to a verdict', async (context) => {
  needChromium(context);
  const built = join(root, 'dist/verifier-page');
  if (!existsSync(join(built, 'index.html'))) await buildVerifierPage(built);
  const home = homeFolder();
  const dev = spawnDev(home, ['--onboard']);
  const links = (): string[] =>
    dev.lines.filter((line) => !line.startsWith('  ')).flatMap((line) => line.match(/https?:\S+/g) ?? []);
  await dev.until('waiting for Bootstrap …');
  await withPage(links()[0] ?? '', join(home, 'browser'), async (page) => {
    await shows(page, 'Your policy knows this machine');
    await click(page, 'make');
    await shows(page, 'Root public key');
    await shows(page, 'SIMULATED_ROOT_NOT_VERIFIED');
    await expectAccessible(page, 'onboard-development');
    await click(page, 'finish');
    await dev.until('ready');
    await shows(page, 'The KMS has started');
    const [, agent = '', verifier = '', ...others] = links();
    expect(others).toEqual([]);

    await navigate(page, agent);
    await shows(page, 'dstack verify');
    expect(paste(home, ['. ~/.dstack-onboard/env', await copied(page, 'command')])[1]).toMatch(/^SIMULATED/);

    await navigate(page, verifier);
    await shows(page, 'What the evidence names');
    expect(await text(page, 'headline')).toBe('Simulated hardware: this proves nothing');
    expect(await text(page, 'summary')).toContain('application, operating system and KMS as expected');
    await expectAccessible(page, 'verifier-development');
    await enter(page, 'url', agent);
    await click(page, 'verify');
    await shows(page, 'For the guest agent of dstack dev, enter');
    await expectAccessible(page, 'verifier-development-agent');
    await enter(page, 'url', await text(page, 'own-address'));
    await enter(page, 'app-id', '00'.repeat(20));
    expect((await pressVerify(page)).headline).toBe('Refused: another application');

    const status = 'curl -so /dev/null -w "%{http_code}"';
    const refused = [`${status} -H "Host: other.example" ${verifier}form.json`, `${status} ${verifier}seed`];
    expect(paste(home, refused)).toEqual(['403', '404']);
  });
}, 240_000);
