// A copy of the verifier page that fills in its own form. The page itself takes nothing from its address or its server,
// so no link can make it trust simulated roots.
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { basename, join } from 'node:path';
import { messageChain } from '../../lib/errors/base.ts';
import { packageFolder } from '../../lib/files/build-version.ts';
import type { System } from './bring-up.ts';
import { ACCEPTED, expectFileOf } from './expectations.ts';
import { httpClient } from './http.ts';
import type { Workspace } from './workspace.ts';

const NOTICE = `<p class="verdict unproven">This copy is served by <code>dstack dev</code>, and trusts its simulated hardware.
The form is filled in, and its address leads to your guest agent. Verify no real application here.</p>`;

/** Does what a visitor would do. */
const FILL_FORM = `
const field = (id) => document.getElementById(id);
const { accept, files } = await (await fetch('/form.json')).json();
for (const [id, chosen] of Object.entries(files)) {
  const transfer = new DataTransfer();
  for (const { name, text } of chosen) transfer.items.add(new File([text], name));
  field(id).files = transfer.files;
}
field('accept').value = accept;
field('url').value = location.origin;
field('url').dispatchEvent(new Event('input', { bubbles: true }));
field('form').requestSubmit();
`;

type Answer = readonly [status: number, type: string, body: string];

/**
 * Serves that copy on a free port of the loopback interface, until this process ends.
 * @param address `host:port` of the agent that serves `/attestation`
 * @returns its address; null in a build without the page, and on GCP, where the page knows only Google's real firmware
 */
export async function serveVerifierPage(system: System, workspace: Workspace, address: string): Promise<string | null> {
  const page = join(packageFolder(), 'dist/verifier-page/index.html');
  if (workspace.platform === 'gcp-tdx' || !existsSync(page)) return null;
  const agent = httpClient(`http://${address}`);
  const answer = async ({ url = '', headers }: IncomingMessage): Promise<Answer> => {
    // Another name is that of a site which points it at this machine.
    if (!/^(127\.0\.0\.1|localhost)(:\d+)?$/.test(headers.host ?? ''))
      return [403, 'text/plain', 'open this page as 127.0.0.1 or localhost'];
    const [path] = url.split('?');
    if (path === '/') return [200, 'text/html', filledIn(readFileSync(page, 'utf8'))];
    if (path === '/form.json') return [200, 'application/json', JSON.stringify(formOf(system, workspace))];
    if (path !== '/attestation') return [404, 'text/plain', 'the verifier page is at /'];
    // The agent lets no page of another origin read its evidence.
    const { status, text } = await agent.get(url);
    return [status, 'application/json', text];
  };
  const server = createServer((request, response) => {
    void answer(request)
      .catch((error: unknown): Answer => [502, 'text/plain', messageChain(error)])
      .then(([status, type, body]) =>
        response.writeHead(status, { 'Content-Type': `${type}; charset=utf-8`, 'Cache-Control': 'no-store' }).end(body),
      );
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
}

function filledIn(page: string): string {
  const hash = createHash('sha256').update(FILL_FORM).digest('base64');
  return page
    .replace('script-src ', `$&'sha256-${hash}' `)
    .replace('<form id="form"', `${NOTICE}<script type="module">${FILL_FORM}</script>$&`);
}

/** By the ids of the form's fields. None of these files is secret. */
function formOf({ verification }: System, workspace: Workspace): object {
  const read = (...paths: string[]): object =>
    paths.map((path) => ({ name: basename(path), text: readFileSync(path, 'utf8') }));
  return {
    accept: ['simulated', ...(ACCEPTED[workspace.platform] ?? [])].join(', '),
    files: {
      expect: read(expectFileOf(workspace)),
      roots: read(...verification.roots),
      collateral: read(verification.collateral),
      measurements: read(verification.knownMeasurements),
    },
  };
}
