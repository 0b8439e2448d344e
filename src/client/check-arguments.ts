// Programs in JavaScript have no compiler to stop these mistakes.
import { isUint8Array } from 'node:util/types';
import type { TlsKeyOptions } from '../../sdk/typescript/src/messages.ts';
import {
  checkTimeout,
  readCertificateOptions,
  readEpochs,
  readOptions,
  warnOnce,
} from '../../sdk/typescript/src/options.ts';
import type { AppraisalPolicy } from '../attestation/appraisal/policy.ts';
import { readTcbPolicy } from '../attestation/appraisal/tcb-policy.ts';
import { PROOF_KEY_NAME, type ProofKey } from '../lib/crypto/key-proof.ts';
import { ConfigError } from '../lib/errors/config-error.ts';
import { readOrThrow } from '../lib/errors/format-error.ts';
import type { DstackKmsOptions } from './options.ts';

export const invalid = (message: string): ConfigError => new ConfigError('CONFIG_INVALID', message);

/** The text "false" of an environment variable would count as true. @throws ConfigError */
export function readFlag(name: string, value: unknown): boolean {
  if (value !== undefined && typeof value !== 'boolean') throw invalid(`${name} is neither true nor false`);
  return value === true;
}

const OPTIONS = [
  'urls',
  'root',
  'insecureAllowUnpinnedKms',
  'insecureAllowUnattestedKms',
  'attest',
  'proofKey',
  'proofEpochs',
  'proxy',
  'appId',
  'sysConfigFile',
  'vmConfig',
  'mrConfig',
  'launchTicket',
  'bindSession',
  'timeoutMs',
  'sources',
  'tcb',
  'trustRoots',
] as const;

const TCB = [
  'acceptedTcbStatuses',
  'acceptedAdvisoryIds',
  'tcbGraceSeconds',
  'minimumTcbEvaluationNumber',
  'measurements',
  'insecureAllowDebug',
] as const;

const ROOTS = ['tdx', 'nitroEnclave', 'nitroTpm', 'gcpTpm', 'sevSnp'] as const;

/** @throws ConfigError */
export function checkOptions(given: DstackKmsOptions): DstackKmsOptions {
  const options = readOptions('DstackKms', given, OPTIONS, invalid);
  const { urls } = options;
  if (!Array.isArray(urls) || urls.length === 0) throw invalid('urls must name at least one KMS, in an array');
  checkTimeout(options.timeoutMs, invalid);
  if (options.attest && options.appId)
    throw invalid('appId cannot choose the application, because the evidence of attest names it. Leave appId out');
  for (const name of ['sysConfigFile', 'mrConfig'] as const)
    if (options.attest && options[name]) warnOnce(`DstackKms ignores the option "${name}": attest makes the evidence`);
  return {
    ...options,
    ...(options.trustRoots && {
      trustRoots: readOptions('trustRoots of DstackKms', options.trustRoots, ROOTS, invalid),
    }),
    bindSession: readFlag('bindSession', options.bindSession),
    insecureAllowUnpinnedKms: readFlag('insecureAllowUnpinnedKms', options.insecureAllowUnpinnedKms),
    insecureAllowUnattestedKms: readFlag('insecureAllowUnattestedKms', options.insecureAllowUnattestedKms),
    tcb: appraisalOf(readOptions<Partial<AppraisalPolicy>>('tcb of DstackKms', options.tcb ?? {}, TCB, invalid)),
  };
}

/** @throws ConfigError */
export function readProofKey({ proofKey, proofEpochs }: DstackKmsOptions): ProofKey | null {
  if (proofKey === undefined) {
    if (proofEpochs === undefined) return null;
    throw invalid('proofEpochs needs proofKey');
  }
  if (!isUint8Array(proofKey) || proofKey.length !== 32)
    throw invalid(`proofKey must be the 32 bytes that the guest agent's GetKey gives for ${PROOF_KEY_NAME}`);
  const { rootEpoch = 0, appEpoch = 0 } = readEpochs('proofEpochs', proofEpochs ?? {}, invalid);
  if ([rootEpoch, appEpoch].some((epoch) => typeof epoch !== 'number' || epoch >>> 0 !== epoch))
    throw invalid('proofEpochs takes whole numbers, as in { rootEpoch: 1, appEpoch: 0 }');
  return { key: Uint8Array.from(proofKey), rootEpoch, appEpoch };
}

function appraisalOf({ measurements, insecureAllowDebug, ...tcb }: Partial<AppraisalPolicy>): Partial<AppraisalPolicy> {
  return {
    ...readOrThrow(() => readTcbPolicy(tcb), invalid),
    ...(measurements === undefined ? {} : { measurements }),
    insecureAllowDebug: readFlag('tcb.insecureAllowDebug', insecureAllowDebug),
  };
}

/** @throws ConfigError */
export function checkCertificateOptions(given: TlsKeyOptions): TlsKeyOptions {
  const options = readCertificateOptions('getTlsKey', given, invalid);
  for (const name of ['usageServerAuth', 'usageClientAuth', 'usageRaTls', 'withAppInfo'] as const)
    readFlag(name, options[name]);
  return options;
}
