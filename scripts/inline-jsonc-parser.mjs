// @ts-check
// Replaces the compiled reader of JSON by one that has the used parts of jsonc-parser inside it.
// The public entries reach that reader, and no way to import the package works everywhere: Node cannot load its ES modules,
// and its main file is UMD, whose imports the bundlers of applications cannot follow.
import { join } from 'node:path';
import { rolldown } from 'rolldown';
import { root } from './native-compile.mjs';

const READER = 'src/lib/encoding/json';
const input = join(root, `${READER}.ts`);

const bundle = await rolldown({
  cwd: root,
  input,
  external: (name, importer) => importer === input && name.startsWith('.'),
  makeAbsoluteExternalsRelative: false,
  resolve: { symlinks: false, mainFields: ['module'] },
  onLog(_level, { message }) {
    throw new Error(message);
  },
});
await bundle.write({
  file: join(root, 'dist', `${READER}.js`),
  paths: (name) => name.replace(/\.ts$/, '.js'),
  banner:
    '/*! Contains jsonc-parser, Copyright (c) Microsoft, MIT licence: see dist/commands/third-party-licenses.txt */',
});
await bundle.close();
