import type { Agent } from './ask-agent.js';
import { CommandError } from '../../errors/command-error.js';
import type { CommandResult } from '../command-result.js';

const MAX_REPORT_DATA = 64;

/** `dstack quote`: evidence of this machine with its event log, which `dstack verify` reads. */
export async function getQuote(agent: Agent, reportData: string): Promise<CommandResult> {
  const { attestation } = await agent.attest(reportDataOf(reportData));
  return { text: [attestation], json: { attestation }, bytes: Buffer.from(attestation, 'hex') };
}

function reportDataOf(text: string): Uint8Array {
  const digits = text.replace(/^0x/i, '');
  if (!/^([0-9a-f]{2})*$/i.test(digits) || digits.length > 2 * MAX_REPORT_DATA)
    throw new CommandError('USAGE', `--report-data is not hex of at most ${MAX_REPORT_DATA} bytes`);
  return Buffer.from(digits, 'hex');
}
