import { createVerifierServices, warnOfUnwritableCaches } from '../../app/verifier/services.ts';
import { SILENT } from '../../lib/log/log.ts';
import {
  parseVerifierConfig,
  readVerifierConfig,
  type VerifierDocument,
} from '../../verifier/config/verifier-config.ts';
import { Rehearsal } from '../rehearsal.ts';

/** Reads every file that the Verifier service reads at its start. @throws ConfigError CONFIG_INVALID */
export async function checkVerifier(
  file: string | null,
  environment: Readonly<Record<string, string | undefined>>,
): Promise<readonly [VerifierDocument, Rehearsal]> {
  const document = readVerifierConfig(file, environment);
  const config = parseVerifierConfig(document);
  const rehearsal = new Rehearsal();
  const { problems, notes } = rehearsal;
  problems.push(...document.errors);
  notes.push(...document.variables.used.map((name) => `${name} is set, and overrides the file`));
  notes.push(...document.variables.unused.map((name) => `${name} names no setting`));
  const log = { ...SILENT, warn: (_fields: object, text: string) => void notes.push(text) };
  await rehearsal.step(null, () => createVerifierServices(config, { log }).close());
  await warnOfUnwritableCaches(config, log);
  return [document, rehearsal];
}
