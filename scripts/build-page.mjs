// Makes the verifier page (web/verifier/) as one HTML file, with the licences of its packages beside it.
//   node scripts/build-page.mjs [<folder instead of dist/verifier-page>]
// A page that is opened from disk may not load modules, so its script and styles are inside it, allowed by their hashes.
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bundleForBrowsers } from './bundle-verifier.mjs';
import { root } from './native-compile.mjs';

const folder = process.argv[2] ?? join(root, 'dist/verifier-page');
const source = (name) => join(root, 'web/verifier', name);
/** Browsers hash the text as their parser leaves it, which is with LF line ends. */
const withLf = (text) => text.replaceAll(/\r\n?/g, '\n');
const read = (name) => withLf(readFileSync(source(name), 'utf8'));
const hashOf = (text) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;

const style = read('../style.css') + read('verifier.css');
const script = withLf(await bundleForBrowsers(source('verifier.js'), folder));
if (/<\/?script/i.test(script)) throw new Error('the bundle has a script tag, which would break the page around it');

let page = read('index.html');
for (const [mark, text] of [
  ["script-src 'self'", `script-src ${hashOf(script)}`],
  ["style-src 'self'", `style-src ${hashOf(style)}`],
  ['href="icon.svg"', `href="data:image/svg+xml,${encodeURIComponent(read('../icon.svg').trim())}"`],
  ['<link rel="stylesheet" href="verifier.css" />', `<style>${style}</style>`],
  ['<script type="module" src="verifier.js"></script>', `<script type="module">${script}</script>`],
]) {
  if (!page.includes(mark)) throw new Error(`web/verifier/index.html lacks ${mark}`);
  page = page.replace(mark, () => text);
}
writeFileSync(join(folder, 'index.html'), page);
