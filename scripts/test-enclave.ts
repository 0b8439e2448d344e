// `npm test -- enclave [<vitest's arguments>]`: boots the image of deploy/nitro in QEMU, in the private namespaces of
// the test machines. Needs root and Debian on x86-64, and no KVM.
import { dirname } from 'node:path';
import { enclaveParts, fail, run } from './machine/cache.ts';
import { requireTools, runInSite } from './machine/site.ts';

process.chdir(dirname(import.meta.dirname));
if (process.arch !== 'x64') fail('QEMU emulates enclaves of x86-64 only, and the agent is built for this machine');
requireTools({ buildah: 'buildah', strip: 'binutils', patchelf: 'patchelf' });
const parts = `ENCLAVE_PARTS=${JSON.stringify(enclaveParts())}`;
// The agent of the enclave, and the `dstack` of its parent.
run('npm', 'run', '-s', 'image', '--', '--lean');
run('npm', 'run', '-s', 'container');
const vitest = ['node_modules/vitest/vitest.mjs', 'run', '--mode', 'enclave'];
process.exit(await runInSite(['env', parts, process.execPath, ...vitest, ...process.argv.slice(2)]));
