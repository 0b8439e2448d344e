import { AgentConnection, type ClientOptions } from '../../../sdk/typescript/src/agent-connection.ts';
import { DstackError } from '../../../sdk/typescript/src/dstack-error.ts';
import { isoTime } from '../../attestation/verdict/claims.ts';
import type { AgentRequestOf } from '../../client/messages.ts';

export interface Identity {
  /** null without a valid SVID. Its end is in unix seconds. */
  readonly svid: { readonly spiffeId: string; readonly expiresAt: number } | null;
  /** Why the agent cannot get or renew the SVID. It is null also where there are no identities. */
  readonly failure: DstackError | null;
  /** All of that for people. */
  readonly says: string;
}

/** The refusals that are no fault, by their codes. `REFUSED` is from upstream's agent, which sends none. */
const NOT_OFFERED: ReadonlyMap<string, string> = new Map([
  ['REFUSED', 'none: this agent has no GetSvid'],
  [
    'NOT_FOUND',
    'not offered by this agent or by its KMS; on a stock OS image, ask the socket of the service dstack-agent',
  ],
  ['UNAUTHORIZED', 'not shown: this socket lacks the group "identity"'],
  ['UNSUPPORTED_PLATFORM', 'none: the keys are not from a KMS'],
]);

/** The identity for mutual TLS. Its private key stays in the agent. */
export async function askIdentity(endpoint: string | undefined, options: ClientOptions = {}): Promise<Identity> {
  try {
    const request: AgentRequestOf<'GetSvid'> = { without_key: true };
    const answer = await new AgentConnection(endpoint, options).call('/GetSvid', request);
    const svid = { spiffeId: answer.filled('spiffe_id'), expiresAt: answer.time('expires_at') };
    const says = `${svid.spiffeId} until ${isoTime(svid.expiresAt)}`;
    if (answer.text('renewal_code') === '') return { svid, failure: null, says };
    const failure = new DstackError(answer.text('renewal_code'), answer.text('renewal_error'));
    return { svid, failure, says: `${says}, but its renewal fails: ${failure.message}` };
  } catch (error) {
    if (!(error instanceof DstackError)) throw error;
    const absence = NOT_OFFERED.get(error.code);
    if (absence !== undefined) return { svid: null, failure: null, says: absence };
    return { svid: null, failure: error, says: `no valid SVID: ${error.message}` };
  }
}

/** True when the KMS has decided against the application. Every other failure is an outage. */
export const isRefusal = ({ code }: DstackError): boolean => code === 'MEASUREMENT_NOT_FOUND';
