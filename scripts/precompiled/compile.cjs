// Makes each .cjs file of the current folder a function, as start.cjs calls it, and writes its bytecode beside it.
'use strict';
const { readdirSync, readFileSync, writeFileSync } = require('node:fs');
const { setFlagsFromString } = require('node:v8');
const { Script } = require('node:vm');

const files = readdirSync('.').filter((name) => name.endsWith('.cjs'));
for (const filename of files.sort()) {
  const source = `(function (exports, require, __filename, __dirname) {${readFileSync(filename, 'utf8')}\n})\n`;
  writeFileSync(filename, source);
  // Compiles all functions without running any. Bytecode fits only the options it is written under, so they are set back.
  setFlagsFromString('--no-lazy');
  const script = new Script(source, { filename });
  setFlagsFromString('--lazy');
  writeFileSync(`${filename}.bytecode`, script.createCachedData());
}
