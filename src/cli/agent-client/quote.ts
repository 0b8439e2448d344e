import { readHex } from '../../lib/encoding/hex.js';
import { readOrThrow } from '../../lib/errors/format-error.js';
import type { Agent } from './ask-agent.js';
import { CommandError } from '../../lib/errors/command-error.js';
import type { CommandResult } from '../command-result.js';

const MAX_REPORT_DATA = 64;

/** `dstack quote`: evidence of this machine with its event log, which `dstack verify` reads. */
export async function getQuote(agent: Agent, reportData: string): Promise<CommandResult> {
  const { attestation } = await agent.attest(reportDataOf(reportData));
  return { text: [attestation], json: { attestation }, bytes: Buffer.from(attestation, 'hex') };
}

function reportDataOf(text: string): Uint8Array {
  return readOrThrow(
    () => readHex(text, 0, MAX_REPORT_DATA),
    (reason) => new CommandError('USAGE', `--report-data ${reason}`),
  );
}
