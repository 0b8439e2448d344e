import { existsSync } from 'node:fs';
import { hostname } from 'node:os';
import { delimiter, join } from 'node:path';
import { noNewRoot } from '../../app/kms/onboard-mode.js';
import type { ListenAddress } from '../../http/listen/listener.js';
import type { KmsConfig } from '../../kms/config/kms-config.js';
import { curlOf, isEveryAddress, placeOf, urlOf } from '../announcement.js';
import { shellWord } from '../shell-word.js';

/** Offers Bootstrap only to a KMS that may make a root. */
export function onboardLines(config: KmsConfig, address: ListenAddress): string[] {
  const serving = `Serving Onboard over plain HTTP at ${placeOf(address)}`;
  if (config.join.length > 0)
    return [serving, 'This KMS has no keys yet. It gets them by itself from a KMS of core.join.'];
  const joining = 'To join a KMS that has them, open that address in a browser.';
  if (noNewRoot(config) !== null) return [serving, `This KMS has no keys yet, and makes none. ${joining}`];
  const domain = address.kind === 'tcp' && !isEveryAddress(address) ? address.host : hostname();
  return [
    serving,
    `This KMS has no keys yet. ${joining}`,
    'For a first KMS, make new root keys. "domain" must be the name under which applications will reach it:',
    `  ${curlOf(address, '/prpc/Onboard.Bootstrap?json')} -d ${shellWord(JSON.stringify({ domain }))}`,
    'On real hardware, verify the answer (docs/reference/kms-by-hand.md). Then let the KMS serve:',
    `  ${curlOf(address, '/finish')}`,
  ];
}

export function servingLines({ admin: { socket } }: KmsConfig, address: ListenAddress): string[] {
  const dstack = ownCommand();
  return [
    `Serving the KMS over RA-TLS at ${placeOf(address, 'https')}`,
    'Applications get keys once the policy lists them. In another terminal, see whether the KMS is ready:',
    // The KMS also serves when it could not open that socket.
    dstack !== null && socket !== null && existsSync(socket)
      ? `  ${dstack} kms status --admin ${shellWord(`unix:${socket}`)}`
      : `  curl -k ${shellWord(`${urlOf(address, 'https')}/ready`)}`,
  ];
}

/** A clone puts no `dstack` on the search path, but its launcher is executable. */
function ownCommand(): string | null {
  const isInstalled = (process.env['PATH'] ?? '').split(delimiter).some((folder) => existsSync(join(folder, 'dstack')));
  if (isInstalled) return 'dstack';
  const [, script = ''] = process.argv;
  return script.endsWith('/bin/dstack.mjs') ? shellWord(script) : null;
}
