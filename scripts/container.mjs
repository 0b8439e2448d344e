// `npm run container`: writes build/kms and builds deploy/kms/Containerfile with it, without a container engine. Needs
// Debian, root or a user namespace, and the package buildah. With --verifier, read `verifier` for each `kms`. With --lean,
// the KMS has only its server and administration, and its names in build/ have `kms-lean` for `kms`.
//   node scripts/container.mjs [--lean | --verifier] [--base <image>] [<archive instead of build/dstack-kms.tar>]
import { chmodSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { buildImage } from './assembly/image.mjs';
import { writeInstalledFolder } from './installed-folder.mjs';
import { root } from './native-compile.mjs';

const { values, positionals } = parseArgs({
  options: { base: { type: 'string' }, lean: { type: 'boolean' }, verifier: { type: 'boolean' } },
  allowPositionals: true,
});
if (values.lean && values.verifier) {
  console.error('Give either --lean or --verifier: the verifier has one build, which is lean');
  process.exit(2);
}
const service = values.verifier ? 'verifier' : 'kms';
const build = values.lean ? 'kms-lean' : service;
const tag = `dstack-${build}`;
const archive = resolve(positionals[0] ?? join(root, `build/${tag}.tar`));
const context = join(root, 'build', build);

rmSync(context, { recursive: true, force: true });
const contents = await writeInstalledFolder(join(context, 'usr'), build);
mkdirSync(join(context, 'empty'));
if (values.verifier) {
  const settings = join(context, 'dstack-verifier.toml');
  // The other defaults are the values of the file in upstream's image.
  writeFileSync(settings, 'address = "0.0.0.0"\nport = 8080\n');
  chmodSync(settings, 0o644);
}

const digest = buildImage(archive, { service, tag, context, contents, base: values.base });
console.log(`${archive}\n${digest}`);
