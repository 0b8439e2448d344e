// `npm test -- nodes`: checks that a fresh checkout works with any installed Node. Older versions must switch to the
// pinned Node, newer ones must keep running. The client for applications must run on each of them.
//   node scripts/test-nodes.mjs [version …]
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sampleOf } from '../test/support/sample.ts';
import { root, run } from './setup.mjs';

/** Node 18 and 20 as shipped by distributions, and the newest long-term support version. */
const VERSIONS = ['18.20.8', '20.20.2', '26.15.0'];
/** Debian 12 has npm 9.2.0 with Node 18. npm 10 is the last that runs on all others. */
const npmFor = (version) => (version.startsWith('18.') ? '9.2.0' : '10.9.4');

const USE_CLIENT = `
import { createServer } from 'node:http';
import { DstackClient } from '@dstack/sdk';
const answer = JSON.stringify({ key: '11'.repeat(32), signature_chain: ['22'.repeat(65), ''] });
const agent = createServer((_, response) => response.end(answer)).listen('client.sock');
const key = await new DstackClient('client.sock').getKey('a');
agent.close();
if (key.length !== 32) throw new Error('not the key');`;

const folder = mkdtempSync(join(tmpdir(), 'dstack-nodes-'));
try {
  const versions = process.argv.length > 2 ? process.argv.slice(2) : sampleOf('nodes', VERSIONS, 1);
  for (const version of versions) testOn(version, join(folder, version));
  console.log(`${versions.length} passed, 0 failed`);
} finally {
  rmSync(folder, { recursive: true, force: true });
}

function testOn(version, place) {
  const machine = join(place, 'machine');
  const checkout = join(place, 'checkout');
  run('git', ['clone', '-q', root, checkout]);
  run('mkdir', ['-p', machine]);
  writeFileSync(join(machine, 'package.json'), '{}');
  run('npm', [
    'install',
    '--prefix',
    machine,
    '--no-audit',
    '--no-fund',
    '--loglevel=error',
    `node-${process.platform}-${process.arch}@${version}`,
    `npm@${npmFor(version)}`,
  ]);
  const PATH = `${join(machine, 'node_modules/.bin')}:${process.env.PATH.split(':')
    .filter((entry) => !entry.includes('node_modules'))
    .join(':')}`;
  const start = Date.now();
  const { status } = spawnSync('npm', ['start', '--', '--once'], {
    cwd: checkout,
    stdio: ['ignore', 1, 2],
    env: { ...process.env, PATH },
  });
  if (status !== 0) throw new Error(`npm start -- --once on Node ${version} ended with status ${status}`);
  // `npm start` builds no addon.
  const help = spawnSync(join(machine, 'node_modules/.bin/node'), ['bin/dstack.mjs', '--help'], { cwd: checkout });
  if (help.status !== 0 || help.stderr.length > 0) throw new Error(`dstack --help on Node ${version}: ${help.stderr}`);
  const client = spawnSync(join(machine, 'node_modules/.bin/node'), ['--input-type=module', '-e', USE_CLIENT], {
    cwd: checkout,
    stdio: ['ignore', 2, 2],
  });
  if (client.status !== 0) throw new Error(`sdk/typescript does not run on Node ${version}`);
  console.log(
    `Node ${version}: npm start -- --once passed, first start in ${Math.round((Date.now() - start) / 1000)} s`,
  );
}
