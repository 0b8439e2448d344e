// Starts the bundle that has this file's name with .cjs, from the bytecode beside each of its files. Where that is missing
// or does not fit this Node and its options, the sources are compiled as usual.
'use strict';
const { existsSync, readFileSync } = require('node:fs');
const { join } = require('node:path');
const { Script } = require('node:vm');

const loaded = new Map();

function compile(filename) {
  const bytecode = `${filename}.bytecode`;
  const cachedData = existsSync(bytecode) ? readFileSync(bytecode) : undefined;
  return new Script(readFileSync(filename, 'utf8'), { filename, cachedData }).runInThisContext();
}

function load(filename) {
  if (loaded.has(filename)) return loaded.get(filename);
  const run = compile(filename);
  const exported = {};
  loaded.set(filename, exported);
  try {
    run(exported, (name) => (name.startsWith('./') ? load(join(__dirname, name)) : require(name)), filename, __dirname);
  } catch (error) {
    loaded.delete(filename);
    throw error;
  }
  return exported;
}

load(__filename.replace(/\.js$/, '.cjs'));
