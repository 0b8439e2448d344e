// `npm run test:machine [-- <vitest's arguments>]`: runs test/machine on machines with systemd, Docker and Compose, in
// private namespaces. Needs root and Debian.
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { fail, run } from './machine/cache.ts';
import { requireTools, runInSite } from './machine/site.ts';

process.chdir(dirname(import.meta.dirname));
requireTools({ buildah: 'buildah', strip: 'binutils' });
if (!existsSync('/dev/fuse')) fail('the simulated devices of guests need /dev/fuse');
// These need the network, which the machines do not have.
for (const script of ['build', 'container']) run('npm', 'run', '-s', script);
for (const script of ['image', 'container']) run('npm', 'run', '-s', script, '--', '--lean');
run('npm', 'run', '-s', 'container', '--', '--verifier');
const vitest = ['node_modules/vitest/vitest.mjs', 'run', '--mode', 'machine'];
process.exit(await runInSite([process.execPath, ...vitest, ...process.argv.slice(2)]));
