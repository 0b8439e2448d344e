// `revoked-*.json`, which releases store in a collateral cache since 0.4.0.
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type Checkout, readJson } from './checkout.ts';
import type { Observer } from './fleet.ts';
import { ROOTS } from './services.ts';

/** The collateral in `revoked-cache` is from before the revocation, so only that file refuses the machine. */
export async function writeRevocations(release: Checkout): Promise<void> {
  const pki = await release.call('createDevelopmentTdxPki', Buffer.from(readFileSync('dev/seed', 'utf8'), 'hex'));
  const verdict = { ...(await release.load('UP_TO_DATE')), revoked: 'pck' };
  const set = await release.call('createDevelopmentCollateral', pki, { now: readJson('about.json').time }, verdict);
  writeFileSync('news.json', await release.call('collateralJson', set));
  mkdirSync('news');
  await release.dstack(`collateral import news.json --cache-dir news ${ROOTS}`);
  cpSync('collateral-cache', 'revoked-cache', { recursive: true });
  for (const name of globSync('revoked-*.json', { cwd: 'news' })) cpSync(`news/${name}`, `revoked-cache/${name}`);
  for (const name of ['news', 'news.json']) rmSync(name, { recursive: true });
}

export async function readRevocations(observer: Observer): Promise<void> {
  const { time, challenge } = readJson('about.json');
  const args = `evidence/answer.json --at ${time} --challenge ${challenge} ${ROOTS} --collateral revoked-cache`;
  const { code } = await observer.command('verify', args, 1);
  observer.value('refusal with revoked-*.json', code);
}
