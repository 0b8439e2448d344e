// Fails on citations of docs/spec/ and notes/ that lead nowhere: "spec/api.md section 2", "sections 5.2 and 8",
// "section 7, step 4", "appendix A.2", "example 17", "trap T4", also when broken over the lines of a comment. Inside
// those two folders, the folder and the name of the file are optional.
import { readFileSync, readdirSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { root } from './setup.mjs';

const FOLDERS = ['src', 'native', 'test', 'bench', 'fuzz', 'scripts', 'sdk', 'docs', 'notes', 'proto'];
const CITED = ['docs/spec', 'notes'];

const GAP = String.raw`(?:[ \t]|\r?\n(?:[ \t]*(?:\*|//|#|>))?)+`;
const NUMBER = String.raw`(?:T\d+|(?:\d+|[A-Z])(?:\.\d+)*)\b`;
const LIST = `${NUMBER}(?:(?:,|${GAP}and|${GAP}to)${GAP}${NUMBER})*`;
const PLACE = String.raw`(?<kind>[Ss]ections?|[Aa]ppendix|[Ee]xample)${GAP}(?<list>${LIST})(?:,?${GAP}steps?${GAP}(?<steps>${LIST}))?`;
const BY_FILE = new RegExp(String.raw`(?<folder>spec|notes)/(?<file>[a-z0-9-]+\.md)(?:[\x60)]*,?${GAP}${PLACE})?`, 'g');
const IN_SPEC = new RegExp(
  String.raw`(?:(?<file>[a-z0-9-]+\.md)[\x60)]*,?${GAP}|(?<other>RFC${GAP}\d+,?${GAP}))?${PLACE}`,
  'g',
);
const TRAP = new RegExp(String.raw`\b[Tt]raps?${GAP}(?<list>${LIST})`, 'g');

/** Citable places of a specification: "6.3", "6.3 step 11", "A.2", "example 17", "T4". */
function placesOf(text) {
  const places = new Set();
  let section = '';
  for (const line of text.split('\n')) {
    section = /^#{2,4} (?:Appendix )?((?:\d+|[A-Z])(?:\.\d+)*)\.? /.exec(line)?.[1] ?? section;
    places.add(section);
    const [, step, example, trap] = /^(?:(\d+)\. |\*\*(\d+)\. |\| \*\*(T\d+)\*\* )/.exec(line) ?? [];
    if (step) places.add(`${section} step ${step}`);
    if (example) places.add(`example ${example}`);
    if (trap) places.add(trap);
  }
  return places;
}

function* citations(path, text) {
  const own = CITED.includes(dirname(path)) ? basename(path) : null;
  for (const match of text.matchAll(own === null ? BY_FILE : IN_SPEC)) {
    const { folder, file: name = own, other, kind = '', list = '', steps = '' } = match.groups;
    const file = folder ? `${folder}/${name}` : name;
    if (other) continue;
    const numbers = list.match(new RegExp(NUMBER, 'g')) ?? [''];
    for (const number of numbers)
      yield { at: match.index, file, place: /^e/i.test(kind) ? `example ${number}` : number };
    for (const step of steps.match(/\d+/g) ?? [])
      yield { at: match.index, file, place: `${numbers.at(-1)} step ${step}` };
  }
  for (const match of text.matchAll(TRAP)) {
    for (const trap of match.groups.list.match(/T\d+/g) ?? [])
      yield { at: match.index, file: 'attestation.md', place: trap };
  }
}

function* files() {
  for (const name of readdirSync(root)) if (name.endsWith('.md')) yield name;
  for (const folder of FOLDERS) {
    for (const name of readdirSync(join(root, folder), { recursive: true })) {
      if (/\.(ts|mjs|cc|h|py|go|rs|md|proto)$/.test(name) && !/(^|\/)(node_modules|target|dist)\//.test(name))
        yield `${folder}/${name}`;
    }
  }
}

const specs = new Map();
for (const folder of CITED)
  for (const name of readdirSync(join(root, folder))) {
    const places = placesOf(readFileSync(join(root, folder, name), 'utf8'));
    specs.set(name, places).set(`${basename(folder)}/${name}`, places);
  }
let checked = 0;
for (const path of files()) {
  const text = readFileSync(join(root, path), 'utf8');
  for (const { at, file, place } of citations(path, text)) {
    checked++;
    if (specs.get(file)?.has(place)) continue;
    console.error(
      `${path}:${text.slice(0, at).split('\n').length}: ${file} ${specs.has(file) ? `has no ${place}` : 'does not exist'}`,
    );
    process.exitCode = 1;
  }
}
if (checked === 0) throw new Error('no citation found: the patterns of this check no longer fit');
