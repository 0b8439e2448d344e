import { readdirSync, readFileSync } from 'node:fs';
import { extname, join } from 'node:path';
import type { PlainRoute } from './plain-route.ts';
import { packageFolder } from '../../lib/files/build-version.ts';

/** Nothing runs or is loaded but the page's own files, and no other site can show it in a frame. */
const PAGE_HEADERS = {
  'Content-Security-Policy':
    "default-src 'none'; connect-src 'self'; img-src 'self'; script-src 'self'; style-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'Cache-Control': 'no-store',
};

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.svg': 'image/svg+xml',
};

/**
 * `GET /` and what that page loads: its folder in web/, and what all pages share. The files are read once, at start.
 * Where they are missing only the page fails, not the service.
 */
export function pageUrls(page: 'onboard' | 'agent' | 'kms'): readonly PlainRoute[] {
  const web = join(packageFolder(), 'web');
  try {
    const loaded = readdirSync(join(web, page)).filter((name) => extname(name) !== '.html');
    return [
      fileUrl('/', join(web, page, 'index.html')),
      ...loaded.map((name) => fileUrl(`/${name}`, join(web, page, name))),
      fileUrl('/style.css', join(web, 'style.css')),
      fileUrl('/parts.js', join(web, 'parts.js')),
      fileUrl('/favicon.ico', join(web, 'icon.svg')),
    ];
  } catch (error) {
    const fail = (): never => {
      throw error;
    };
    return [{ procedure: 'plain/page', verb: 'GET', path: '/', handle: fail }];
  }
}

function fileUrl(path: string, file: string): PlainRoute {
  const contentType = TYPES[extname(file)] ?? 'application/octet-stream';
  const response = { status: 200, contentType, body: readFileSync(file), headers: PAGE_HEADERS };
  return { procedure: 'plain/page', verb: 'GET', path, handle: () => response };
}
