// Before the package in the working directory is packed. The patterns in `files` also match what a user has put into
// those folders, which may be a secret. Only git can tell such a file from ours.
import { spawnSync } from 'node:child_process';
import { isBuilt, packedFiles } from './packed-files.ts';

const git = spawnSync('git', ['ls-files', '-z'], { encoding: 'utf8', maxBuffer: 1 << 26 });
if (git.status !== 0) {
  console.error(`Cannot list the files that git tracks: ${git.error?.message ?? git.stderr.trim()}`);
  console.error('Run `npm pack` in a git clone, so that none of your own files gets into the package.');
  process.exit(1);
}
const tracked = new Set(git.stdout.split('\0'));
const untracked = (await packedFiles('.')).filter((path) => !isBuilt(path) && !tracked.has(path));
if (untracked.length > 0) {
  console.error(['npm would pack these files, which git does not track:', ...untracked].join('\n  '));
  console.error(`Move them out of ${process.cwd()}, or run \`git add\` on those that belong in the package.`);
  process.exit(1);
}
