// Records the public surface and the stored formats of a release, for `npm test -- compat`.
//   node scripts/compat/record.ts <checkout of the release, after `npm ci && npm run build`>
// Stored files that were recorded before are kept, and only read again.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Checkout } from './checkout.ts';
import { DECLARED } from './declared-surface.ts';
import { RECORDINGS, REPOSITORY, writeFacts } from './facts.ts';
import { inTemporaryFolder, readStored } from './read-stored.ts';
import { recordSettings } from './settings.ts';
import { writeStored } from './write-stored.ts';

if (process.argv[2] === undefined) throw new Error('name the built checkout of a release');
const release = new Checkout(resolve(process.argv[2]));
const folder = join(RECORDINGS, JSON.parse(release.read('package.json')).version);
const archive = join(folder, 'stored.tar.gz');
mkdirSync(folder, { recursive: true });
const commit = execFileSync('git', ['rev-parse', 'HEAD'], { cwd: release.root, encoding: 'utf8' }).trim();
writeFacts(join(folder, 'commit.txt'), [commit]);

const buf = join(REPOSITORY, 'node_modules/.bin/buf');
execFileSync(buf, ['build', release.root, '--exclude-source-info', '-o', join(REPOSITORY, 'proto/baseline.binpb')]);
for (const [name, factsOf] of Object.entries(DECLARED)) writeFacts(join(folder, `${name}.txt`), await factsOf(release));
writeFacts(join(folder, 'settings.txt'), await recordSettings(release));
if (!existsSync(archive))
  await inTemporaryFolder(async () => {
    await writeStored(release);
    execFileSync('tar', ['--owner=0', '--group=0', '--numeric-owner', '--sort=name', '-czf', archive, '.']);
  });
for (const [name, facts] of Object.entries(await readStored(release, archive)))
  writeFacts(join(folder, `${name}.txt`), facts);
