// Where an owner lets code run. Each platform has its own check of the OS image, so without these rules a machine chooses
// its check by the kind of evidence that it sends.
import { FormatError } from '../lib/errors/format-error.ts';
import type { Platform } from './tee-variant.ts';

export interface PlatformRules {
  /** null when the owner names none. */
  readonly platforms: readonly Platform[] | null;
  /** The Google Cloud projects that a machine on GCP may be in, by their numbers in decimal; null for any. */
  readonly gcpProjects: readonly string[] | null;
}

/** null for any. Projects alone mean GCP, since a machine elsewhere would escape them. */
export function allowedPlatforms({ platforms, gcpProjects }: PlatformRules): readonly Platform[] | null {
  if (platforms !== null) return platforms;
  return gcpProjects === null ? null : ['gcp-tdx'];
}

/** True for rules that name projects and exclude the only platform that has projects. */
export function hasProjectsWithoutGcp({ platforms, gcpProjects }: PlatformRules): boolean {
  return gcpProjects !== null && platforms !== null && !platforms.includes('gcp-tdx');
}

/**
 * The number of a Google Cloud project in decimal, from text or from a number.
 * @throws FormatError
 */
export function readGcpProject(value: unknown): string {
  const text = Number.isSafeInteger(value) ? String(value) : value;
  if (typeof text === 'string' && /^[1-9]\d{0,19}$/.test(text)) return text;
  throw new FormatError('must be the number of a Google Cloud project, such as "123456789012", and not its id or name');
}
