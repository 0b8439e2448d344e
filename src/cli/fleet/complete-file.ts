// Looks up, once, what fleet.toml need not state: the number of its project, and the CAs of its providers.
import { X509Certificate } from 'node:crypto';
import { type DetailedPeerCertificate, getCACertificates } from 'node:tls';
import { openTls } from '../../http/client/open-connection.ts';
import { defaultRoute } from '../../http/client/route.ts';
import { destinationOf } from '../../http/client/transport.ts';
import { valueAt } from '../../lib/config/merge.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { type FleetFile, readFleetDocument, readFleetFile } from '../shared/fleet-file/fleet-file.ts';
import { providersWithoutPins } from '../shared/fleet-file/provider-pins.ts';
import { pinFile, savePin, saveProjectNumber } from '../shared/fleet-folder/cloud.ts';
import { locateFleetFile } from '../shared/fleet-folder/named-files.ts';
import { readMachines } from './folder/machines.ts';
import { askProjectNumber } from './machines/gcp/project.ts';
import { refused, type Run } from './run.ts';

const MAX_PINS = 16;
const CONNECT_MS = 20_000;

/** Writes pins/<host>.pem for each provider without a pin. It comes first, since a file without pins is refused. */
export async function pinProviders(file: string, say: Run['say']): Promise<void> {
  const folder = locateFleetFile(file);
  for (const url of providersWithoutPins(folder, valueAt(readFleetDocument(file), 'settings'))) {
    const roots = await rootsOfCertifier(url);
    await savePin(folder, url.hostname, roots.map(String).join(''));
    say(
      `Pinned these CAs for ${url.hostname} in ${pinFile(folder, url.hostname)}. Ask the provider whether it uses others:`,
    );
    for (const { subject } of roots) say(`  ${subject.replaceAll('\n', ', ')}`);
  }
}

/** The trusted root that vouches for this host, and the other trusted roots of its organisation as spares. */
async function rootsOfCertifier(url: URL): Promise<X509Certificate[]> {
  const store = [...new Set([...getCACertificates('default'), ...getCACertificates('system')])];
  const options = { signal: AbortSignal.timeout(CONNECT_MS), openTransport: defaultRoute() };
  const socket = await openTls(destinationOf(url), { ca: store }, options).catch((cause: unknown) => {
    throw new CommandError('UNAVAILABLE', `the CAs of ${url.hostname} are not pinned: ${messageChain(cause)}`);
  });
  const chain: DetailedPeerCertificate[] = [];
  for (
    let one = socket.getPeerCertificate(true);
    one !== undefined && !chain.includes(one);
    one = one.issuerCertificate
  )
    chain.push(one);
  socket.destroy();
  const trusted = [
    ...new Map(store.map((pem) => new X509Certificate(pem)).map((one) => [one.fingerprint256, one])).values(),
  ];
  const issuers = chain
    .map(({ raw }) => new X509Certificate(raw))
    .flatMap((one) => trusted.filter((ca) => one.checkIssued(ca) && one.verify(ca.publicKey)));
  const [root] = issuers;
  if (root === undefined)
    throw refused(`the CAs of ${url.hostname} are not pinned, since its root was not found. Set its ca yourself`);
  const organisationOf = ({ subject }: X509Certificate): string | undefined => /^O=.*$/m.exec(subject)?.[0];
  const spares = trusted.filter(
    (one) => one !== root && organisationOf(one) !== undefined && organisationOf(one) === organisationOf(root),
  );
  return [root, ...spares].slice(0, MAX_PINS);
}

/** Returns the file with its project's number. */
export async function withProjectNumber(fleet: FleetFile): Promise<FleetFile> {
  if (fleet.gcp === null || fleet.gcp.number !== null) return fleet;
  const number = await askProjectNumber(fleet.gcp.project);
  const ofOthers = readMachines(fleet).filter(
    ({ zone, inputs }) => zone !== undefined && !inputs['settings.core.gcp_projects']?.includes(number),
  );
  if (ofOthers.length > 0)
    throw refused(
      `${ofOthers[0]?.name} was made in another project than ${fleet.gcp.project}. Put that project back into ${fleet.path}`,
    );
  await saveProjectNumber(fleet, fleet.gcp.project, number);
  return readFleetFile(fleet.path);
}
