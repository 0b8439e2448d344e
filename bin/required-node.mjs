// @ts-check
// Importing this ends the process on a Node.js that is too old. Such a Node must be able to load this file, and a program
// imports its other modules dynamically, since a failure to load one of them would come first.
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The exit status of a wrong use. A script would take 1 for the verdict "refused". */
export const CANNOT_RUN = 2;

const OLDEST_NODE = 26;
/** Malformed frames end an older HTTP/2 library (CVE-2026-27135). Node 26.0 has one, and distributions link their own. */
const OLDEST_NGHTTP2 = '1.68.1';

const { node, nghttp2 = '' } = process.versions;

/** npm runs the scripts of a clone on the Node of tools/node, where that is installed. An earlier commit may have left it. */
export const IS_PINNED_NODE = process.execPath.startsWith(
  join(fileURLToPath(import.meta.url), '../../node_modules/node-'),
);

if (Number.parseInt(node, 10) < OLDEST_NODE) {
  const step = IS_PINNED_NODE
    ? 'run `npm ci` in the clone to replace it'
    : 'install a current one from https://nodejs.org';
  console.error(`dstack needs Node.js ${OLDEST_NODE} or later, but ${process.execPath} is ${node}: ${step}.`);
  process.exit(CANNOT_RUN);
}

if (nghttp2.localeCompare(OLDEST_NGHTTP2, 'en', { numeric: true }) < 0) {
  console.error(
    `dstack: this Node.js has nghttp2 ${nghttp2}, which lets a stranger crash a service over HTTP/2: ` +
      `use one with nghttp2 ${OLDEST_NGHTTP2} or later, such as the latest from https://nodejs.org.`,
  );
  process.exit(CANNOT_RUN);
}
