import { readAmdFile } from '../../attestation/sev-snp/given-files.ts';
import { readSnpTcbRequirements } from '../../attestation/sev-snp/tcb-requirements.ts';
import type { JudgeOptions } from '../../attestation/verdict/options.ts';
import { MAX_SNP_REQUIREMENTS_BYTES } from '../../lib/encoding/file-sizes.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { type CommandIo, readContent, readInput } from '../command-io.ts';

export interface SnpCommandOptions {
  /** Files of a VCEK or VLEK, AMD's chain and its revocation list. */
  readonly amdCert?: readonly string[];
  /** File as `core.attestation.sev_snp_tcb_requirements_file`. */
  readonly sevSnpTcbRequirements?: string;
}

/** @throws VerifyInputError naming the file */
export async function snpOptionsOf(
  { amdCert = [], sevSnpTcbRequirements: path }: SnpCommandOptions,
  io: CommandIo,
): Promise<Pick<JudgeOptions, 'amdCertificates' | 'sevSnpTcbRequirements'>> {
  const amdCertificates: Uint8Array[] = [];
  for (const name of amdCert) {
    const file = await readInput(name, io);
    // The library would refuse it too, but without its name.
    readAmdFile(file, name);
    amdCertificates.push(file);
  }
  if (path === undefined) return { amdCertificates };
  const file = await readInput(path, io, MAX_SNP_REQUIREMENTS_BYTES);
  const sevSnpTcbRequirements = readContent(path, () => readSnpTcbRequirements(readJson(file)));
  return { amdCertificates, sevSnpTcbRequirements };
}
