// Nobody can compute the measurement of a machine on Google Cloud, so it is taken from evidence for the machine's files.
import { judgeAnswer } from '../../../attestation/verdict/judge-answer.ts';
import { isUndecided } from '../../../attestation/verdict/summary.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { DstackError, messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { terminalIo } from '../../terminal-io.ts';
import { imagesOf, osImageOf } from './os-image.ts';
import { type Trust, verdictOptionsOf } from './trust.ts';

/** Hex, and the project's number. */
export type GcpMachine = Readonly<Record<'composeHash' | 'osImageHash' | 'project', string>>;

/**
 * Returns the measurement and the host's device id of a machine that runs these files in this project.
 * @param info the answer of its guest agent to Info. An earlier one names an earlier host of the same machine.
 * @throws CommandError REFUSED, or UNAVAILABLE if a vendor's service does not answer
 */
export async function verifyGcpMachine(
  trust: Trust,
  info: Uint8Array,
  { composeHash, osImageHash, project }: GcpMachine,
): Promise<Record<'measurement' | 'device', string>> {
  const { files, isForDevelopment } = await osImageOf(osImageHash, null);
  const { verdict, confirmed } = await judgeAnswer(info, {
    ...(await verdictOptionsOf(trust)),
    images: { ...(await imagesOf(trust, files, terminalIo())), isForDevelopment },
    expected: { composeHash, osImageHash, platforms: ['gcp-tdx'], gcpProjects: [project] },
    accept: ['certificate-key', ...trust.accept],
  }).catch((error: unknown) => {
    throw error instanceof DstackError ? new CommandError('REFUSED', messageChain(error)) : error;
  });
  if (!verdict.accepted || !confirmed?.appInfo)
    throw new CommandError(isUndecided(verdict) ? 'UNAVAILABLE' : 'REFUSED', messageChain(verdict.refusal));
  return { measurement: hex(confirmed.appInfo.mrAggregated), device: hex(confirmed.appInfo.deviceId) };
}
