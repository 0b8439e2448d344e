import type { AppraisalPolicy } from '../../attestation/appraisal/policy.ts';
import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.ts';
import { KmsClientError } from '../../lib/errors/kms-client-error.ts';
import type { KeySource, KeySourceTarget } from './key-source.ts';
import type { RequestOf, ResponseOf } from '../../client/messages.ts';
import { type ClientCertificateOptions, makeClientCertificate, readTempCa } from '../../client/temp-ca-certificate.ts';
import { createKmsCall, type KmsCall, type KmsCallSession } from '../../client/kms-call.ts';
import { KmsReplicas } from '../../client/kms-replicas.ts';
import { checkAttestedKms } from '../../client/kms-server-trust.ts';

/** Milliseconds for one call to `KeySource`. */
const TOTAL_TIMEOUT_MS = 60_000;
/** As many as the key directory may have. */
const MAX_EPOCHS = 1000;

export interface KmsKeySourceOptions extends ClientCertificateOptions {
  readonly verifier: AttestationVerifier;
  readonly appraisal: AppraisalPolicy;
  /** True to take keys on a bound session only; otherwise sessions are bound where the source knows how. */
  readonly requireSessionBinding: boolean;
  /** True to show token and ticket to a source that cannot prove the session. */
  readonly insecureJoinUnbound: boolean;
}

/**
 * Asks a KMS, ours or upstream's, for its root keys over RA-TLS (notes/kms.md section 8). Its certificate chain and
 * host name prove nothing before its root is known: it is trusted for its evidence, which is judged on every connection.
 */
export function createKmsKeySource(options: KmsKeySourceOptions): KeySource {
  const open = ({ url, admit, signal, launchTicket = '', token, rootEpochHash }: KeySourceTarget): Opened => {
    const timeout = AbortSignal.timeout(TOTAL_TIMEOUT_MS);
    const trust: KmsCallSession['trust'] = {
      rootPem: null,
      check: async (certificate) => {
        const verified = await checkAttestedKms(certificate, options);
        await admit(verified);
        return verified;
      },
    };
    const balancer = new KmsReplicas([{ url, client: createKmsCall({ ...options, url }) }]);
    return {
      call: (method, body, session, until) => balancer.ask((call) => call(method, body, session, until), until),
      anonymous: { trust, client: null, bind: options.requireSessionBinding, token, tokenAfterProof: true },
      // An empty configuration stands for the one in the evidence (notes/kms.md section 12).
      request: {
        vm_config: '',
        launch_ticket: launchTicket || undefined,
        root_epoch_hash: rootEpochHash,
        knows_leak_mark: true,
      },
      signal: signal === undefined ? timeout : AbortSignal.any([signal, timeout]),
    };
  };
  return {
    async publicRoot(target) {
      const { call, anonymous, signal } = open(target);
      return (await call('GetMeta', {}, anonymous, signal)).hex('k256_pubkey', 33);
    },
    async rootKeys(target) {
      const opened = open(target);
      const { call, anonymous, signal } = opened;
      const tempCa = target.token ? null : readTempCa(await call('GetTempCaCert', {}, anonymous, signal));
      const client = await makeClientCertificate(tempCa, options);
      const response = await getKmsKey(opened, { ...anonymous, client }, target, options);
      const roots = response.objects('keys', MAX_EPOCHS);
      if (roots.length === 0) throw response.refusal('keys', 'is empty');
      const servedHashes = response.strings('served_root_hashes', MAX_EPOCHS, 'optional');
      if (!servedHashes.every((hash) => /^[0-9a-f]{64}$/.test(hash)))
        throw response.refusal('served_root_hashes', 'holds something other than hashes');
      return {
        servedHashes,
        servedEpochs: response.optionalString('served_epochs'),
        settingsDigest: response.has('settings_digest') ? response.hex('settings_digest', null) : undefined,
        tempCaKey: response.string('temp_ca_key'),
        roots: roots.map((root) => ({
          caKey: root.string('ca_key'),
          k256Key: root.hex('k256_key', 32),
          attestation: root.optionalString('attestation') ? root.hex('attestation', null) : undefined,
        })),
        tempCaCert: tempCa?.tempCaCert ?? null,
        rootCaCert: tempCa?.caCert ?? null,
      };
    },
  };
}

type KmsKeys = ResponseOf<'GetKmsKey'>;

interface Opened {
  readonly call: KmsCall;
  readonly anonymous: KmsCallSession;
  readonly request: RequestOf<'GetKmsKey'>;
  readonly signal: AbortSignal;
}

/**
 * Token and ticket follow the source's proof of the session. Upstream's KMS has no such proof, and whoever has the TLS
 * key of a KMS can pose as it.
 */
async function getKmsKey(
  { call, request, signal }: Opened,
  session: KmsCallSession,
  { url, token, launchTicket }: KeySourceTarget,
  { requireSessionBinding, insecureJoinUnbound }: KmsKeySourceOptions,
): Promise<KmsKeys> {
  const ask = (how: Partial<KmsCallSession>): Promise<KmsKeys> =>
    call(token ? 'Admin.GetKmsKey' : 'GetKmsKey', request, { ...session, ...how }, signal);
  try {
    return await ask({ bind: true });
  } catch (error) {
    if (requireSessionBinding || !(isWithoutCodes(error) || wantsTokenFirst(error))) throw error;
    if ((token || launchTicket) && !insecureJoinUnbound)
      throw new KmsClientError(
        'KMS_NOT_TRUSTED',
        `${url} does not prove the session, so it gets neither token nor ticket: if it is a KMS of upstream dstack, set core.insecure_join_unbound = true`,
      );
    return ask({ bind: false });
  }
}

function wantsTokenFirst(error: unknown): boolean {
  return error instanceof KmsClientError && error.code === 'KMS_NOT_TRUSTED' && error.kmsCode === 'UNAUTHORIZED';
}

/** Only upstream's KMS refuses without a code; it knows no session binding. */
function isWithoutCodes(error: unknown): boolean {
  return error instanceof KmsClientError && error.code === 'KMS_REFUSED' && error.kmsCode === null;
}
