import { decodeAttestation } from '../../attestation/wire/decode.ts';
import { parseNsmDocument } from '../../attestation/nitro/document.ts';
import { parseQuote } from '../../attestation/tdx/quote.ts';
import { quotedPcr } from '../../attestation/tpm/pcrs.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { type Checks, expectEqual, expectPrpcRefusal, expectTrue, success } from './checks.ts';
import type { Client } from './http.ts';
import { CHALLENGE, MACHINE_KINDS } from './platforms.ts';
import { acceptedByCommand, genuineByCommand, refusedByCommand } from './verify-evidence.ts';
import type { Workspace } from './workspace.ts';

/**
 * Checks the evidence calls of the guest agent. Each succeeds on the platforms that support it; on others its error
 * names the call to use.
 */
export function evidenceChecks(client: Client, workspace: Workspace): Checks {
  const { roots, variant } = MACHINE_KINDS[workspace.platform];
  const checks: Checks = {};
  const add = (name: string, run: Checks[string]): void => void (checks[name] = run);
  const addRefusal = (path: string, query: string): void =>
    add(`GET ${path} names the platform and the call to use`, () => refusal(client, `${path}?${query}`));
  if (!roots.includes('tdx')) {
    addRefusal('/GetQuote', `report_data=0x${CHALLENGE}`);
    if (variant === 'dstack-aws-nitro-tpm') add('EmitEvent extends PCR 14', () => emitEvent(client, ['PCR 14']));
  } else {
    add('GET /GetQuote: base64 quote that dstack verify accepts, RTMRs read from it', () =>
      documentedQuote(client, workspace),
    );
    add('POST /GetQuote in hex', () => hexQuote(client));
    if (variant === 'dstack-gcp-tdx')
      add('EmitEvent extends RTMR3, and PCR 14 of the vTPM', () => emitEvent(client, ['RTMR3', 'PCR 14']));
    else add('EmitEvent extends RTMR3', () => emitEvent(client, ['RTMR3']));
  }
  if (variant === 'dstack-nitro-enclave')
    add('GET /GetAttestation: base64 document that dstack verify accepts', () => nsmDocument(client, workspace));
  else addRefusal('/GetAttestation', `user_data=0x${CHALLENGE}`);
  add('POST /Attest: an attestation that dstack verify accepts', async () =>
    acceptedByCommand(await attested(client), workspace),
  );
  add("dstack verify refuses it under the vendors' roots", async () =>
    refusedByCommand(await attested(client), workspace),
  );
  return checks;
}

async function documentedQuote(client: Client, workspace: Workspace): Promise<void> {
  const response = success(await client.get(`/GetQuote?report_data=0x${CHALLENGE}`));
  const quote = Buffer.from(String(response['quote']), 'base64');
  const { report } = parseQuote(quote);
  if (!('rtmrs' in report)) throw new Error('the quote holds no TD report');
  for (const [i, rtmr] of report.rtmrs.entries()) expectEqual(response[`rtmr${i}`], hex(rtmr), `rtmr${i}`);
  expectEqual(response['report_data'], CHALLENGE.padEnd(128, '0'), 'report_data');
  await genuineByCommand(quote, workspace);
}

async function nsmDocument(client: Client, workspace: Workspace): Promise<void> {
  const padded = CHALLENGE.padEnd(128, '0');
  const { document } = success(await client.get(`/GetAttestation?user_data=0x${padded}&nonce=0x0102`));
  await genuineByCommand(Buffer.from(String(document), 'base64'), workspace);
}

async function attested(client: Client): Promise<Buffer> {
  return Buffer.from(String(success(await client.post('/Attest', { report_data: CHALLENGE }))['attestation']), 'hex');
}

async function refusal(client: Client, path: string): Promise<void> {
  const response = await client.get(path);
  expectPrpcRefusal(response, 'UNSUPPORTED_PLATFORM');
  expectTrue(response.text.includes('Attest'), 'the error does not name Attest');
}

async function hexQuote(client: Client): Promise<void> {
  const quote = success(await client.post('/GetQuote', { report_data: CHALLENGE }));
  expectEqual(quote['report_data'], CHALLENGE.padEnd(128, '0'), 'report_data');
  expectTrue(String(quote['quote']).startsWith('0400'), 'quote is not version 4 in hex');
}

async function emitEvent(client: Client, registers: readonly ('RTMR3' | 'PCR 14')[]): Promise<void> {
  const rtmr3 = async (): Promise<unknown> => success(await client.get('/GetQuote'))['rtmr3'];
  const read = (): Promise<unknown[]> =>
    Promise.all(registers.map((register) => (register === 'RTMR3' ? rtmr3() : quotedPcr14(client))));
  const before = await read();
  expectEqual((await client.post('/EmitEvent', { event: 'example', payload: '00ff' })).text, 'null', 'answer');
  for (const [i, value] of (await read()).entries()) expectTrue(value !== before[i], `${registers[i]} did not change`);
}

async function quotedPcr14(client: Client): Promise<string> {
  const { platform } = decodeAttestation(await attested(client));
  if (platform.kind === 'aws-nitro-tpm') return hex(quotedPcr(parseNsmDocument(platform.attestationDoc).pcrs, 14));
  const value =
    platform.kind === 'gcp-tdx' ? platform.tpmQuote.pcrValues.find(({ index }) => index === 14)?.value : undefined;
  if (value === undefined) throw new Error('the attestation holds no PCR 14');
  return hex(value);
}
