// Upstream's dstack-ingress, as a visitor sees it. It ends TLS, serves its folder, and leaves all else to the application.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { VerifiableMachine } from '../cli/machines.ts';
import { call } from '../running-agent.ts';
import { type Identity, type Reply, serveTls, type Site } from './sites.ts';

export const NOT_FOUND: Reply = [404, '<html><head><title>404 Not Found</title></head></html>'];
const INDEX: Reply = [200, '<!DOCTYPE html><html><head><title>Index of ./</title></head></html>'];

/** Has the machine attest the list that is in the folder now. */
export async function attestList({ agent }: VerifiableMachine, folder: string, isLegacy = false): Promise<void> {
  const hash = createHash('sha256').update(readFileSync(join(folder, 'sha256sum.txt')));
  const query = `report_data=${hash.digest('hex').padEnd(128, '0')}`;
  const { json } = isLegacy
    ? await call(agent.directory.tappdSock, `http://localhost/prpc/Tappd.RawQuote?${query}`)
    : await call(agent.directory.dstackSock, `http://localhost/GetQuote?${query}`);
  // The real one saves an error too.
  writeFileSync(join(folder, 'quote.json'), JSON.stringify(json));
}

/** Adds the file of dstack-ingress 2.6. Where `GetQuote` fails, it stands alone. */
export async function addAttestation({ agent }: VerifiableMachine, folder: string): Promise<void> {
  const hash = createHash('sha256').update(readFileSync(join(folder, 'sha256sum.txt')));
  const query = `report_data=${hash.digest('hex').padEnd(128, '0')}`;
  const { json } = await call(agent.directory.dstackSock, `http://localhost/v1/Attest?${query}`);
  writeFileSync(join(folder, 'attestation.json'), JSON.stringify(json));
}

/** @param certificates by file name. With `cert.pem` the folder is that of the first versions */
export async function publish(machine: VerifiableMachine, certificates: Record<string, Pick<Identity, 'cert'>>) {
  const folder = mkdtempSync(join(machine.agent.directory.path, 'evidences-'));
  writeFileSync(join(folder, 'acme-account.json'), '{"body": {}, "uri": "https://acme.example.com/acct/1"}');
  for (const [name, { cert }] of Object.entries(certificates)) writeFileSync(join(folder, name), cert);
  const names = ['acme-account.json', ...Object.keys(certificates).toSorted()];
  writeFileSync(join(folder, 'sha256sum.txt'), execFileSync('sha256sum', names, { cwd: folder }));
  await attestList(machine, folder, 'cert.pem' in certificates);
  return folder;
}

export function serveIngress(
  identity: Identity,
  folder: string,
  application: Parameters<typeof serveTls>[1] = () => NOT_FOUND,
): Promise<Site> {
  return serveTls(identity, (challenge, url) => {
    if (!url.pathname.startsWith('/evidences')) return application(challenge, url);
    const name = decodeURIComponent(url.pathname.slice('/evidences'.length));
    if (name === '') return [400, '<html><title>400 Bad Request</title></html>'];
    if (name === '/') return INDEX;
    return existsSync(join(folder, name)) ? [200, readFileSync(join(folder, name))] : NOT_FOUND;
  });
}
