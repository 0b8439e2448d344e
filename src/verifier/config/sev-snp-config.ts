import { amdProductOfRoot } from '../../attestation/roots/amd-roots.ts';
import { readRoot } from '../../attestation/roots/given-roots.ts';
import { readSnpTcbRequirements } from '../../attestation/sev-snp/tcb-requirements.ts';
import { MAX_SNP_REQUIREMENTS_BYTES } from '../../lib/encoding/file-sizes.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { DstackError, messageChain, orNull } from '../../lib/errors/base.ts';
import { FormatError, readOrThrow } from '../../lib/errors/format-error.ts';
import { readPath } from '../../lib/files/path.ts';
import { readConfiguredFile } from '../../lib/config/load-file.ts';
import { textValue } from '../../lib/config/values.ts';

/** The list in the file that the setting names; null for "". Read with the configuration, so `config check` covers it. */
export const snpTcbRequirementsFile = textValue((text) => {
  if (text === '') return null;
  const path = readPath(text);
  const file = contentOf(path);
  return readOrThrow(
    () => readSnpTcbRequirements(readJson(file)),
    (reason) => new FormatError(`${path} ${reason}`),
  );
});

/** True when the file has one of AMD's own roots, so that naming it replaces nothing. */
export function holdsAmdRoot(path: string): boolean {
  return orNull(DstackError, () => amdProductOfRoot(readRoot(contentOf(path), path))) !== null;
}

function contentOf(path: string): Uint8Array {
  try {
    return readConfiguredFile(path, MAX_SNP_REQUIREMENTS_BYTES);
  } catch (error) {
    throw error instanceof DstackError ? new FormatError(messageChain(error)) : error;
  }
}
