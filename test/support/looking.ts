import { readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { expect } from 'vitest';
import type { Page } from './chromium.ts';

const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** Waits until the page shows `text`. After a minute it fails with what the page shows instead. */
export async function shows(page: Page, text: string): Promise<void> {
  await expect.poll(() => page.evaluate('document.body.innerText'), { timeout: 60_000 }).toContain(text);
}

export const text = (page: Page, id: string): Promise<string> =>
  page.evaluate(`document.getElementById('${id}').innerText`);

export const click = (page: Page, id: string): Promise<void> =>
  page.evaluate(`document.getElementById('${id}').click()`);

export const enter = (page: Page, id: string, value: string): Promise<void> =>
  page.evaluate(`{
    document.getElementById('${id}').value = ${JSON.stringify(value)};
    document.getElementById('${id}').dispatchEvent(new Event('input', { bubbles: true }));
  }`);

/** The text that a Copy button would take from that element. */
export const copied = (page: Page, id: string): Promise<string> =>
  page.evaluate(`{
    getSelection().selectAllChildren(document.getElementById('${id}'));
    const selected = getSelection().toString();
    getSelection().empty();
    selected;
  }`);

export async function navigate(page: Page, url: string): Promise<void> {
  const loaded = page.event('Page.loadEventFired');
  await page.send('Page.navigate', { url });
  await loaded;
}

export async function reload(page: Page): Promise<void> {
  const loaded = page.event('Page.loadEventFired');
  await page.send('Page.reload');
  await loaded;
}

const WIDTHS = [375, 1280] as const;
const THEMES = ['light', 'dark'] as const;

/**
 * Fails if axe-core finds anything or the page is wider than its window, on a telephone and a desktop, in both themes.
 * With SCREENSHOTS=<folder>, which must exist, it also writes what it saw to `<name>-<width>-<theme>.png` there.
 */
export async function expectAccessible(page: Page, name: string): Promise<void> {
  await page.evaluate(`{${axe}} undefined`);
  for (const width of WIDTHS) {
    const size = { width, height: 800, deviceScaleFactor: 1, mobile: width === WIDTHS[0] };
    await page.send('Emulation.setDeviceMetricsOverride', size);
    for (const value of THEMES) {
      await page.send('Emulation.setEmulatedMedia', { features: [{ name: 'prefers-color-scheme', value }] });
      const findings = await page.evaluate(
        'axe.run().then(({ violations }) => violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => [id, html])))',
      );
      expect(findings, `${name} at ${width}, ${value}`).toEqual([]);
      await screenshot(page, `${name}-${width}-${value}.png`);
    }
    expect(await page.evaluate('document.documentElement.scrollWidth'), name).toBeLessThanOrEqual(width);
  }
}

async function screenshot(page: Page, file: string): Promise<void> {
  const folder = process.env['SCREENSHOTS'];
  if (folder === undefined) return;
  const { data } = await page.send<{ readonly data: string }>('Page.captureScreenshot', {
    captureBeyondViewport: true,
  });
  writeFileSync(join(folder, file), Buffer.from(data, 'base64'));
}
