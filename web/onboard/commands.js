// @ts-check
// The commands that do what this page cannot, since it comes over plain HTTP from a machine that nobody has verified yet.
import { element, shellWord, show, showWords } from './parts.js';

/** The files that `dstack dev` writes into its folder. */
const SIMULATOR = ['--collateral "${DSTACK_DEV_DIR:-.}/collateral.json"', '--root "${DSTACK_DEV_DIR:-.}/tdx-root.pem"'];
const SNP_MINIMUM = '--sev-snp-tcb-requirements minimum.json';
/** @type {Record<string, string>} */
const PLATFORM_NEEDS = { 'dstack-amd-sev-snp': SNP_MINIMUM, 'dstack-aws-nitro-tpm': '--accept nitro-tpm' };

/**
 * @typedef {object} Status the fields of `/status.json` that the commands depend on
 * @property {boolean} simulated
 * @property {{ tee_variant: string } | null} machine
 * @property {number | null} backup_threshold
 * @property {string | null} no_new_root
 * @property {object | null} keys
 */

/** @param {Status} status */
export function showVerifying({ simulated, machine }) {
  const usual = ['--online', '--expect expect.json', '--accept root-keys'];
  // A KMS that simulates its own machine has no compose file, so there is no code that a verdict could expect.
  const options = simulated
    ? [...SIMULATOR, '--accept simulated,root-keys,any-application,any-os-image']
    : [...usual, PLATFORM_NEEDS[machine?.tee_variant ?? ''] ?? ''];
  showWords('verify-command', ['dstack verify bootstrap.json', ...options]);
  element('on-hardware').hidden = simulated;
  element('on-simulator').hidden = !simulated;
}

/** @param {Status} status */
export function showRestoring({ simulated, machine, backup_threshold, no_new_root, keys }) {
  element('restore').hidden = backup_threshold === null || keys !== null;
  element('no-pin').hidden = no_new_root !== null;
  show('threshold', String(backup_threshold));
  showWords('restore-command', [
    'dstack kms restore',
    shellWord(location.origin),
    '--backup backup.json',
    '--identity holder.key',
    '--expected-root "${ROOT:?}"',
    '--measurement "${MR:?}"',
    machine?.tee_variant === 'dstack-amd-sev-snp' ? SNP_MINIMUM : '',
    ...(simulated ? SIMULATOR : []),
  ]);
}
