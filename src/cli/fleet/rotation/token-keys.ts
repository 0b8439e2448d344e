// The public keys with which relying parties verify the KMS's tokens (JWTs). The commands write them to issuer/ as
// static files, and the operator publishes those at the issuer's address.
import { z } from 'zod';
import { JWKS_PATH } from '../../../kms/identity/openid-documents.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { callUrl } from '../../call-url.ts';
import { writeIssuer } from '../../kms/issuer.ts';
import { terminalIo } from '../../terminal-io.ts';
import { finding, PersonMustAct } from '../finding.ts';
import { caFile, issuerFolder } from '../../shared/fleet-folder/paths.ts';
import { SLOW_CALL_MS } from '../state/main-port.ts';
import type { Serving } from '../state/replicas.ts';
import type { Run } from '../run.ts';

const written = z.object({ keys: z.array(z.object({ kid: z.string(), state: z.string() })) });

export interface TokenKeys {
  readonly folder: string;
  readonly issuer: string;
  readonly keys: z.infer<typeof written>['keys'];
}

/**
 * Fetches the token keys from this replica, and writes the issuer's static files. Returns null if the fleet issues no
 * tokens.
 */
export async function writeTokenKeys({ fleet, say }: Run, { url, rootEpoch }: Serving): Promise<TokenKeys | null> {
  const { issuer } = fleet.config.identity;
  if (issuer === null) return null;
  const folder = issuerFolder(fleet, issuer);
  say(`Writing the token keys to ${folder}.`);
  const { json } = await writeIssuer({ kmsUrl: url, rootCa: caFile(fleet, rootEpoch), output: folder }, terminalIo());
  return { folder, issuer, ...written.parse(json) };
}

/** @throws PersonMustAct unless the issuer's address serves every token key that is not retired */
export async function assertPublished({ folder, issuer, keys }: TokenKeys): Promise<void> {
  const fault = await whyNotPublished(new URL(issuer + JWKS_PATH), keys);
  if (fault !== null)
    throw new PersonMustAct(
      finding('TOKEN_KEYS_NOT_PUBLISHED', folder, [
        `Logins with the KMS's tokens would fail, since ${fault}.`,
        `Publish ${folder} at ${issuer}, and repeat this command.`,
      ]),
    );
}

/**
 * Says why this URL does not serve every token key that is not retired, or returns null if it does. This check only
 * prevents failed logins and grants nothing, so the issuer's certificate is not verified.
 */
async function whyNotPublished(url: URL, keys: TokenKeys['keys']): Promise<string | null> {
  try {
    const { body } = await callUrl(url, { timeoutMs: SLOW_CALL_MS, maxAnswer: 2 ** 20 });
    const hasAll = keys.every(({ kid, state }) => state === 'retired' || Buffer.from(body).includes(kid));
    return hasAll ? null : `${url.href} lacks the next token key`;
  } catch (error) {
    return messageChain(error);
  }
}
