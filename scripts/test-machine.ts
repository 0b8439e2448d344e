// `npm test -- machine [<vitest's arguments>]`: runs test/machine on machines with systemd, Docker and Compose, in
// private namespaces. Needs root and Debian.
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { kernelLacks, run } from './machine/cache.ts';
import { requireTools, runInSite } from './machine/site.ts';

process.chdir(dirname(import.meta.dirname));
requireTools({ buildah: 'buildah', strip: 'binutils', patchelf: 'patchelf' });
if (!existsSync('/dev/fuse')) kernelLacks('/dev/fuse, which the simulated devices of guests need');
// These need the network, which the machines do not have.
run('npm', 'run', '-s', 'container');
for (const script of ['image', 'container']) run('npm', 'run', '-s', script, '--', '--lean');
run('npm', 'run', '-s', 'container', '--', '--verifier');
run(process.execPath, 'bin/dstack.mjs', 'build-agent', '--output', 'build/dstack-agent.tar');
const vitest = ['node_modules/vitest/vitest.mjs', 'run', '--mode', 'machine'];
process.exit(await runInSite([process.execPath, ...vitest, ...process.argv.slice(2)]));
