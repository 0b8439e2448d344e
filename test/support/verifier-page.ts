import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import type { Page } from './chromium.ts';
import { click, enter } from './looking.ts';
import { root } from './packed-package.ts';

/** Builds the verifier page into `folder`, and returns its file:// URL. */
export async function buildVerifierPage(folder: string): Promise<string> {
  await promisify(execFile)(process.execPath, [join(root, 'scripts/build-page.mjs'), folder]);
  return pathToFileURL(join(folder, 'index.html')).href;
}

/** Chooses files as a person does. */
export async function choose(page: Page, id: string, files: readonly string[]): Promise<void> {
  const { result } = await page.send<{ readonly result: { readonly objectId: string } }>('Runtime.evaluate', {
    expression: `document.getElementById('${id}')`,
  });
  await page.send('DOM.setFileInputFiles', { files, objectId: result.objectId });
}

/** @param seconds Unix time */
export const judgeAt = (page: Page, seconds: number): Promise<void> =>
  enter(page, 'at', new Date(seconds * 1000).toISOString().slice(0, 19));

export interface Seen {
  /** `accepted` is green, `unproven` amber and `refused` red. */
  readonly state: string;
  readonly headline: string;
  readonly summary: string;
  readonly notes: string;
  /** By the name of each row: its result, a colon, and its detail. */
  readonly rows: Readonly<Record<string, string>>;
}

/** Presses Verify, and waits for the end. The headline is empty if the page asks for a request by hand. */
export async function pressVerify(page: Page): Promise<Seen> {
  await click(page, 'verify');
  return page.evaluate(`new Promise((resolve) => {
    const text = (id) => document.getElementById(id).textContent;
    const row = ({ children: [name, result, detail] }) =>
      [name.textContent, result.textContent.slice(2) + ': ' + detail.textContent];
    const look = () => {
      if (text('headline').startsWith('Checking')) return setTimeout(look, 20);
      resolve({
        state: document.getElementById('verdict').classList[1] ?? '',
        headline: text('headline'),
        summary: text('summary'),
        notes: text('notes'),
        rows: Object.fromEntries([...document.querySelectorAll('#checks li')].map(row)),
      });
    };
    look();
  })`);
}

export async function verifySaved(page: Page, file: string): Promise<Seen> {
  await click(page, 'from-saved');
  await choose(page, 'evidence', [file]);
  return pressVerify(page);
}
