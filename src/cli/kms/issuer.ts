import { existsSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { readRootPin } from '../../client/root-pin.ts';
import { fetchTokenKeys } from '../../client/token-keys.ts';
import { jsonResponse } from '../../http/rest/json-response.ts';
import { DISCOVERY_PATH, discoveryDocument, JWKS_PATH, jwksDocument } from '../../kms/identity/openid-documents.ts';
import { tokenJwk } from '../../lib/crypto/jwt-svid.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { KmsClientError } from '../../lib/errors/kms-client-error.ts';
import { readWholeFileSync } from '../../lib/files/read-file.ts';
import type { CommandIo } from '../command-io.ts';
import type { CommandResult } from '../command-result.ts';
import { rootOf } from '../root-option.ts';
import { replaceUserFile } from '../replace-file.ts';
import { readNamed } from '../run-command.ts';
import { table } from '../table.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { kmsOptionsOf, shellSystem } from '../shared/development/system-file.ts';

export interface IssuerOptions {
  readonly kmsUrl: string;
  /** File with the CA certificate of the KMS, or its public key in hex. */
  readonly rootCa: string;
  readonly output: string;
}

const MAX_DOCUMENT_BYTES = 1024 * 1024;

const ADVICE = {
  pending:
    'Publish these files before the pending root is activated. Then run this again, with that root as --root-ca.',
  retired: 'Run this again after core.identity.token_lifetime has passed: the files trust the retired key until then.',
};

/** `dstack kms issuer`: the two documents of spec/identity.md section 5, as files. */
export async function writeIssuer({ kmsUrl, rootCa, output }: IssuerOptions, io: CommandIo): Promise<CommandResult> {
  if (URL.parse(kmsUrl)?.protocol !== 'https:')
    throw new CommandError('USAGE', '--kms-url must be an https URL, such as https://kms.example.com:8000');
  if (output === '' || output === '-') throw new CommandError('USAGE', '--output must name a folder');
  const root = await rootOf(rootCa, io);
  const pin = readNamed('--root-ca', () => readRootPin(root));
  const { issuer, keys } = await fetchTokenKeys(kmsUrl, pin).catch((error: unknown) => {
    // A script must tell a KMS that cannot reach its policy from one that is not to be trusted.
    const isOutage = error instanceof KmsClientError && ['INTERNAL_ERROR', 'NOT_READY'].includes(error.kmsCode ?? '');
    throw isOutage ? new CommandError('UNAVAILABLE', messageChain(error)) : error;
  });
  const jwks = jwksDocument(keys.map(({ publicKey }) => publicKey));
  const [jwksFile, discoveryFile] = [join(output, JWKS_PATH), join(output, DISCOVERY_PATH)];
  checkSameIssuer(discoveryFile, issuer);
  mkdirSync(dirname(jwksFile), { recursive: true });
  // The keys first, since the other document points to them.
  await replaceUserFile(jwksFile, asServed(jwks));
  await replaceUserFile(discoveryFile, asServed(discoveryDocument(issuer)));

  const listed = keys.map(({ publicKey, rootEpoch, state }) => ({
    kid: tokenJwk(publicKey, 'sig').kid,
    rootEpoch,
    state,
  }));
  const advice = Object.entries(ADVICE).filter(([wanted]) => keys.some(({ state }) => state === wanted));
  return {
    text: [
      `issuer ${issuer}`,
      ...table(listed.map(({ kid, rootEpoch, state }) => [`key ${kid}`, `root epoch ${rootEpoch}`, state])),
      `wrote ${jwksFile} and ${discoveryFile}`,
      ...advice.map(([, sentence]) => sentence),
    ],
    json: { issuer, keys: listed, files: [jwksFile, discoveryFile] },
  };
}

/** These files get published, so the KMS of `dstack dev` is never the default. */
export function developmentAdvice(): string | null {
  const system = shellSystem();
  if (system === null) return null;
  return printable(`For the KMS of dstack dev, run \`dstack kms issuer ${kmsOptionsOf(system)} -o public\``);
}

const asServed = (document: Readonly<Record<string, unknown>>): string => String(jsonResponse(document).body);

/** A slip in `--output` must not give the relying parties of one issuer the keys of another. */
function checkSameIssuer(path: string, issuer: string): void {
  if (!existsSync(path)) return;
  if (!Buffer.from(readWholeFileSync(path, MAX_DOCUMENT_BYTES)).includes(JSON.stringify(issuer)))
    throw new CommandError(
      'REFUSED',
      `${path} is not of the issuer ${issuer}: give another --output, or rename that file`,
    );
}
