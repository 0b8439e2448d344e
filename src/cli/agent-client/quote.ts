import type { DstackClient } from '../../../sdk/typescript/src/index.ts';
import { readHex } from '../../lib/encoding/hex.ts';
import { readNamed } from '../run-command.ts';
import type { CommandResult } from '../command-result.ts';

const MAX_REPORT_DATA = 64;

/** `dstack quote`: evidence of this machine with its event log, which `dstack verify` reads. */
export async function getQuote(agent: DstackClient, reportData: string): Promise<CommandResult> {
  const data = readNamed('--report-data', () => readHex(reportData, 0, MAX_REPORT_DATA));
  const { attestation } = await agent.attest(data);
  return { text: [attestation], json: { attestation }, bytes: Buffer.from(attestation, 'hex') };
}
