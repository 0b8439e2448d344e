// The CA of a policy service, its spare, and the pins that name both.
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { decodePem } from '../../../lib/encoding/pem.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { DurableFiles } from '../../../lib/files/durable-files.ts';
import { readNamed } from '../../run-command.ts';
import { keep, readKept } from '../../shared/fleet-folder/disk.ts';
import { type Authority, certifyAuthority, DAY_MS, DAYS, keyPem, newKey } from './certificates.ts';
import { CA_FOLDER, keepSecret, PINS, SECRETS } from './files.ts';

export interface PinnedAuthority extends Authority {
  /** The text of pins.pem. */
  readonly pins: string;
  /** What the operator must know about files that this run has made. */
  readonly news: readonly string[];
  readonly warnings: readonly string[];
}

const MAX_PINS = 16;
const refused = (message: string): CommandError => new CommandError('REFUSED', message);

/** Opens the CA of the current folder, and makes what it lacks. It never replaces a key or the pins. */
export async function openAuthority(now: Date): Promise<PinnedAuthority> {
  // dstack-node 0.7 has put the keys beside the pins.
  const isBesidePins = !existsSync(CA_FOLDER) && ['ca.key', 'spare-ca.key'].some((name) => existsSync(name));
  const folder = isBesidePins ? '.' : CA_FOLDER;
  const isNew = !existsSync(folder) && !existsSync(PINS);
  if (isNew) await createAuthority(now);

  const [keyFile, certFile] = [join(folder, 'ca.key'), join(folder, 'ca.pem')];
  const takeSpare = `move spare-ca.key to ${keyFile} and spare-ca.pem to ${certFile}, and repeat this command`;
  if (!existsSync(keyFile) || !existsSync(certFile))
    throw refused(
      `${keyFile} or ${certFile} is missing, and no KMS would trust a new CA. Run this command in the folder that has both. If they are lost, ${takeSpare}`,
    );
  const [key, certificate] = [readKey(keyFile), readCertificate(certFile)];
  if (!certificate.ca || !certificate.checkPrivateKey(key))
    throw refused(`${certFile} is not the certificate of a CA with the key in ${keyFile}. Put the right files back`);
  const end = certificate.validToDate;
  if (end <= now)
    throw refused(`the CA in ${certFile} has ended, so nobody would accept its certificates. To go on, ${takeSpare}`);

  const news = [
    ...(isNew
      ? [`Made your CA in ${folder}/. Whoever has its key decides who gets keys, so keep it off the servers.`]
      : []),
    ...(existsSync(PINS) ? [] : await createPins(folder, certificate, now)),
  ];
  const pins = readKept(PINS);
  if (!readNamed(PINS, () => decodePem(pins, 'CERTIFICATE', MAX_PINS)).some((pin) => certificate.raw.equals(pin)))
    throw refused(
      `${PINS} lacks the CA in ${certFile}, so no KMS would accept its certificates. Put a pinned CA there`,
    );
  const endsFirst = end.getTime() < now.getTime() + DAYS.server * DAY_MS;
  const warning = `Warning: the new certificates work only until ${end.toISOString()}, when the CA ends. Before then, ${takeSpare}.`;
  return { cert: certificate.toString(), key, pins, news, warnings: endsFirst ? [warning] : [] };
}

/** The folder gets its name only once it is whole, so that an interrupted run looks like none. */
async function createAuthority(now: Date): Promise<void> {
  const [draft, key] = [`${CA_FOLDER}.new`, newKey()];
  await keepSecret(join(draft, 'ca.key'), keyPem(key));
  await keep(join(draft, 'ca.pem'), await certifyAuthority('ca', key, now));
  await new DurableFiles().rename(draft, CA_FOLDER, [SECRETS, '.']);
}

async function createPins(folder: string, ca: X509Certificate, now: Date): Promise<string[]> {
  const [keyFile, certFile] = [join(folder, 'spare-ca.key'), join(folder, 'spare-ca.pem')];
  if (!existsSync(certFile)) {
    if (!existsSync(keyFile)) await keep(keyFile, keyPem(newKey()), 0o600);
    await keep(certFile, await certifyAuthority('spare-ca', readKey(keyFile), now));
  }
  const spare = readCertificate(certFile);
  if (spare.publicKey.equals(ca.publicKey))
    throw refused(
      `the spare has become the CA, so ${PINS} would have no spare. Delete ${keyFile} and ${certFile}, and repeat this command`,
    );
  await keep(PINS, `${ca.toString()}${spare.toString()}`);
  return [`Made ${PINS} with your CA and a spare. Move ${keyFile} and ${certFile} to another place.`];
}

function readKey(path: string): KeyObject {
  const key = parsed(path, 'private key without a passphrase', createPrivateKey);
  if (key.asymmetricKeyDetails?.namedCurve !== 'prime256v1')
    throw new CommandError('USAGE', `${path} must have a key on the curve P-256`);
  return key;
}

export const readCertificate = (path: string): X509Certificate =>
  parsed(path, 'certificate', (text) => new X509Certificate(text));

function parsed<T>(path: string, what: string, parse: (text: string) => T): T {
  const text = readKept(path);
  try {
    return parse(text);
  } catch {
    throw new CommandError('USAGE', `${path} has no ${what} in PEM`);
  }
}
