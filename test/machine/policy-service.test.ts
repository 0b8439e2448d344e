// The two set-ups of the policy service's guide, under Docker and Compose.
import { mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { CHECKOUT, startLaptop } from '../support/machine/laptop.ts';
import { writePolicyImages } from '../support/machine/policy-images.ts';
import { openTerminal, type Terminal } from '../support/machine/terminal.ts';
import { blocksOf, examplesOf } from '../support/page.ts';
import { sampleOf } from '../support/sample.ts';

const PAGE = 'docs/guides/policy-service.md';
const HOST = 'laptop.example.com';
const APP = 'ab'.repeat(20);
const ALLOW = `dstack policy allow --app-id ${APP} --compose-hash ${'cd'.repeat(32)} --platform tdx`;
const ASK = `curl -sS --retry 20 --retry-delay 1 --retry-all-errors --cacert ~/kms/pins.pem https://${HOST}:8443/app/0x${APP}`;
/** The laptop has no ssh, and is its own server. The folder ~/server stands for the home of the login there. */
const SSH = 'scp() { cp "$1" "$2" ~/server; }; ssh() { (cd ~/server && "${@:2}" </dev/null); }';

async function withDatabase(operator: Terminal, home: string): Promise<void> {
  writePolicyImages(join(home, 'images'));
  for (const image of ['haproxy:3.0', 'postgres:17'])
    await operator.run(`docker build --quiet --target ${image.split(':')[0]} --tag ${image} ~/images`);
  await operator.run(`mkdir ~/server; ${SSH}`);

  const blocks = blocksOf(PAGE, 'Set it up', 'Pin its CA');
  expect(blocks.flatMap(examplesOf)).toHaveLength(3);
  await operator.follow(PAGE, { from: 'Set it up', to: 'Pin its CA' });
  expect(await operator.run(ASK)).toContain('app not registered');
  const line = blocks.find(({ language }) => language === 'toml')?.text.replace('policy.example.com', HOST);
  await operator.run(`echo '${line}' >fleet.toml && ${ALLOW}`);
  expect(await operator.run(ASK)).toContain('"currentAppEpoch":0');

  await operator.follow('docs/guides/renewals.md', { from: "The policy service's certificates" });
  const read = (path: string): string => readFileSync(join(home, 'kms', path), 'utf8').trim();
  const shown = (target: string) => () =>
    operator.run(`openssl s_client -CAfile pins.pem -verify_return_error -connect ${HOST}:${target} </dev/null 2>&1`);
  for (const [folder, target] of Object.entries({ service: '8443', private: '5432 -starttls postgres' }))
    await expect.poll(shown(target), { timeout: 60_000 }).toContain(read(`policy-server/${folder}/cert.pem`));
  expect(await operator.run('dstack policy history')).toMatch(/revision 2 by alice[^]*revision 1 by policy_owner/);

  const logs = await operator.run('cd ~/server/policy-server && docker compose logs 2>&1 && docker compose config');
  for (const path of ['secrets/pgpass', 'policy-server/service/pgpass', 'policy-server/private/owner-password'])
    expect(logs).not.toContain(read(path).slice(-64));
}

async function withFile(operator: Terminal): Promise<void> {
  await operator.follow(PAGE, { from: 'Serve a file', to: 'Try it on a laptop' });
  expect(await operator.run(ASK)).toContain('app not registered');
  await operator.run(`${ALLOW} --policy policy/policy.json`);
  expect(await operator.run(ASK)).toContain('"currentAppEpoch":0');
  await operator.run('docker compose stop');
  expect(await operator.run(`docker inspect -f '{{.State.ExitCode}}' $(docker compose ps -aq)`)).toBe('0');
}

const SET_UPS = [
  ['three commands lead to a policy that a database serves, and three renew its certificates', withDatabase],
  ['a service that reads a file sees an edit, and ends with status 0', withFile],
] as const;

it.for(sampleOf('policy service', SET_UPS, 1))('%s', async ([, follow]) => {
  const home = mkdtempSync(join(tmpdir(), 'home-'));
  const laptop = await startLaptop('laptop', home);
  onTestFinished(() => laptop.stop());
  const reader = { own: { 'policy.example.com': HOST }, variables: `CLONE=${CHECKOUT}` };
  const operator = await openTerminal(laptop, '~', reader);
  await operator.run('docker load --quiet --input "$CLONE/build/dstack-kms.tar" && mkdir kms && cd kms');
  await follow(operator, home);
});
