import { type TpmClient, type TpmOptions, TpmRefusal, withTpm } from './client.ts';
import { TPM_RC } from './constants.ts';
import { passwordSession } from './marshal.ts';
import { nvName, readNvWith, writeNvWith } from './nv.ts';
import { authorize, withSaltedSession } from './salted-session.ts';
import { withTemporaryIndex } from './temporary-index.ts';

const BUFFER_BYTES = 8192;

/**
 * Sends a request to the Nitro Security Module behind a NitroTPM. Request and response pass through an NV index, which
 * AWS's vendor command names (notes/attestation.md section 1.8).
 * @returns the whole index, which begins with the response
 * @throws EvidenceSourceError
 */
export async function nsmRequestOverTpm(options: TpmOptions, request: Uint8Array): Promise<Uint8Array> {
  try {
    return await withTpm(options, (tpm) => exchange(tpm, request));
  } catch (error) {
    // Before Linux 6.3, /dev/tpmrm0 passes on no vendor command. /dev/tpm0 does.
    const devices = options.devices.slice(1);
    const isBlocked = error instanceof TpmRefusal && error.responseCode === TPM_RC.unknownToKernel;
    if (!isBlocked || devices.length === 0) throw error;
    return nsmRequestOverTpm({ ...options, devices }, request);
  }
}

/** The session comes first: making its key is slow, and a process that is killed leaves the index behind. */
function exchange(tpm: TpmClient, request: Uint8Array): Promise<Uint8Array> {
  return withSaltedSession(tpm, (session) =>
    withTemporaryIndex(tpm, BUFFER_BYTES, async ({ index, password }) => {
      await writeNvWith(tpm, index, passwordSession(password), request);
      const name = await nvName(tpm, index);
      const command = { name: 'awsNsmRequest', handles: [index, index], parameters: [] } as const;
      await tpm.send(authorize(session, command, { names: [name, name], password }));
      return readNvWith(tpm, index, passwordSession(password));
    }),
  );
}
