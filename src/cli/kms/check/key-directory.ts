import { withRemedies } from '../../remedies.ts';
import { existsSync } from 'node:fs';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { whyUnwritable } from '../../../lib/files/why-unwritable.ts';
import { whyUnlockable } from '../../../kms/store/directory-lock.ts';
import { freeBytesAt } from '../../../kms/store/disk-probes.ts';
import { inspectKeyDirectory } from '../../../kms/store/disk-key-store.ts';
import { inspectKeyring } from '../../../kms/store/keyring-store.ts';
import { shellWord } from '../../shell-word.ts';
import { compareWithRegistry } from './registered-roots.ts';
import { fault, type Outcome, type Trial, trial } from './trial.ts';
import { unlessAbsent } from '../../../lib/files/read-file.ts';

/**
 * Checks that the KMS has root keys that the policy accepts, or can get them.
 * @param file of the configuration, by which the commands in a remedy find this KMS
 */
export async function tryKeyDirectory(config: KmsConfig, file: string | null = null): Promise<Trial> {
  const found = await inspect(config);
  const option = file === null ? '' : ` --config ${shellWord(file)}`;
  return {
    ...found,
    says: withRemedies(found.says).replaceAll(/(?<=`)dstack kms [^`]+/g, (command) => command + option),
  };
}

export async function hasStoredKeys(config: KmsConfig): Promise<boolean> {
  return config.persist && (await stateOf(config).catch(() => null)) === 'complete';
}

function stateOf({ certDir, keyringDir }: KmsConfig): ReturnType<typeof inspectKeyDirectory> {
  return keyringDir === null ? inspectKeyDirectory(certDir) : inspectKeyring({ keyringDir, certDir });
}

function inspect(config: KmsConfig): Promise<Trial> {
  const { certDir, keyringDir, persist, expectedRoots, join, onboard } = config;
  return trial('key directory', keyringDir ?? certDir, async () => {
    if (!persist) return { says: 'holds no keys: they stay in memory, and will come from a KMS of core.join' };
    const state = (await unlessAbsent(stateOf(config))) ?? 'absent';
    if (state === 'complete') {
      const findings = [...(await accessFaults(config)), ...(await compareWithRegistry(config))];
      if (findings.length === 0) return { says: 'has root keys' };
      return {
        ...findings.find(({ untried }) => untried !== undefined),
        status: findings.some(({ status }) => status === 'failed') ? 'failed' : 'warning',
        says: `has root keys, but ${findings.map(({ says }) => says).join('; ')}`,
      };
    }
    const missing = state === 'absent' ? 'does not exist' : 'has no keys';
    const unwritable =
      (await whyUnwritable(keyringDir ?? certDir)) ??
      (await whyUnwritable(certDir)) ??
      (await whyUnlockable(keyringDir ?? certDir)) ??
      ((await freeBytesAt(keyringDir ?? certDir)) === 0 ? 'its disk is full' : null);
    const wouldWrite = join.length > 0 || (expectedRoots === null && onboard.enabled);
    if (wouldWrite && unwritable !== null) return { status: 'failed', says: `${missing}, and ${unwritable}` };
    if (join.length > 0) return { says: `${missing}: the keys will come from a KMS of core.join` };
    if (expectedRoots !== null)
      return { status: 'failed', says: `${missing}, but core.expected_root is set: mount the volume that has them` };
    return onboard.enabled
      ? {
          status: 'warning',
          says: `${missing}: the KMS will make new root keys, or wait for an operator`,
          untried: 'the permission to create root keys',
        }
      : { status: 'failed', says: `${missing}, and core.onboard.enabled is false` };
  });
}

/** Of a directory that has its keys. */
async function accessFaults({ certDir, keyringDir }: KmsConfig): Promise<readonly Outcome[]> {
  const unmade = existsSync(certDir) ? null : await whyUnwritable(certDir);
  if (unmade !== null) return [fault(`core.cert_dir cannot be made: ${unmade}`, { stillServes: false })];
  const readOnly = await whyUnwritable(keyringDir ?? certDir);
  if (readOnly !== null)
    return [fault(`${readOnly}, so renewed certificates are kept in memory`, { stillServes: true })];
  const unlocked = await whyUnlockable(keyringDir ?? certDir);
  if (unlocked === null) return [];
  return [fault(`${unlocked}, so the KMS runs without its lock and can store no new root`, { stillServes: true })];
}
