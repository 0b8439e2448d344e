import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fail, run } from './cache.ts';
import { requireTools } from './site.ts';

const INPUTS = [
  'deploy/agent',
  'deploy/kms/Containerfile',
  'deploy/image',
  'gen',
  'native',
  'package-lock.json',
  'scripts',
  'src',
  'web',
];
const LOCK = 'build/cloud-images.lock';

function changedAt(path: string): number {
  const inside = statSync(path).isDirectory() ? readdirSync(path).map((name) => changedAt(join(path, name))) : [];
  return Math.max(statSync(path).mtimeMs, ...inside);
}

/**
 * Builds the agent, its container and the lean KMS, unless they are newer than their sources. A cloud that runs has their files in use,
 * so a second one must not build them again without need.
 */
export function buildCloudImages(): void {
  requireTools({ buildah: 'buildah', strip: 'binutils', patchelf: 'patchelf' });
  if (!existsSync('/dev/fuse')) fail('the simulated devices of guests need /dev/fuse');
  run('npm', 'run', '-s', 'build');
  // The KMS's container is built last.
  const build = `[ "$(stat -c %Y build/dstack-kms-lean.tar 2>/dev/null || echo 0)" -gt "$0" ] && [ -d build/image ] && exit
    npm run -s image -- --lean && node bin/dstack.mjs build-agent --output build/dstack-agent.tar && npm run -s container -- --lean`;
  run('flock', LOCK, 'sh', '-c', build, String(Math.floor(Math.max(...INPUTS.map(changedAt)) / 1000)));
}
