import { request } from 'node:http';

/**
 * A client written from notes/guest-api-v1.md section 16 alone. It sends what the official client of dstack 0.6 sends, and
 * is as strict with the answers.
 */
export class OfficialGuestClient {
  readonly #socketPath: string;

  constructor(socketPath: string) {
    this.#socketPath = socketPath;
  }

  async getKey(
    domain: string,
    algorithm: string,
    epochs: { readonly root_epoch?: number; readonly app_epoch?: number } = {},
  ): Promise<{
    readonly key: Buffer;
    readonly publicKey: Buffer;
    readonly signatureChain: readonly Buffer[];
    readonly rootEpoch: number;
    readonly appEpoch: number;
  }> {
    const answer = await this.#call('GetKey', { domain, algorithm, ...epochs });
    return {
      key: hexField(answer, 'key'),
      publicKey: hexField(answer, 'public_key'),
      signatureChain: listField(answer, 'signature_chain').map(hexBytes),
      rootEpoch: Number(answer['root_epoch'] ?? 0),
      appEpoch: Number(answer['app_epoch'] ?? 0),
    };
  }

  async issueCert(
    wanted: { readonly subject?: string; readonly alt_names?: readonly string[]; readonly usage_ra_tls?: boolean } = {},
  ): Promise<{ readonly key: string; readonly certificateChain: readonly string[] }> {
    const usual = { subject: '', usage_ra_tls: false, usage_server_auth: true, usage_client_auth: false };
    const answer = await this.#call('IssueCert', { ...usual, with_app_info: false, ...wanted });
    if (typeof answer['key'] !== 'string') throw new Error('no key');
    return { key: answer['key'], certificateChain: listField(answer, 'certificate_chain').map(String) };
  }

  async attest(
    reportData: Uint8Array,
  ): Promise<{ readonly attestation: Buffer; readonly boottimeGpuEvidence: readonly unknown[] }> {
    const report_data = Buffer.from(reportData).toString('hex');
    const answer = await this.#call('Attest', { report_data, include_boottime_gpu_evidence: false });
    return {
      attestation: hexField(answer, 'attestation'),
      boottimeGpuEvidence: (answer['boottime_gpu_evidence'] ?? []) as readonly unknown[],
    };
  }

  #call(method: string, message: object): Promise<Record<string, unknown>> {
    const body = JSON.stringify(message);
    const headers = { 'Content-Type': 'application/json', 'Content-Length': Buffer.byteLength(body) };
    return new Promise((resolve, reject) => {
      const options = { socketPath: this.#socketPath, path: `/v1/${method}`, method: 'POST', headers };
      const sent = request(options, async (answer) => {
        const text = Buffer.concat(await answer.toArray()).toString('utf8');
        if (answer.statusCode === 200) resolve(JSON.parse(text) as Record<string, unknown>);
        else reject(new Error(`${answer.statusCode}: ${text}`));
      });
      sent.on('error', reject).end(body);
    });
  }
}

function listField(answer: Record<string, unknown>, name: string): readonly unknown[] {
  const value = answer[name];
  if (!Array.isArray(value)) throw new Error(`no ${name}`);
  return value;
}

function hexField(answer: Record<string, unknown>, name: string): Buffer {
  return hexBytes(answer[name]);
}

function hexBytes(value: unknown): Buffer {
  if (typeof value !== 'string' || !/^([0-9a-f]{2})*$/.test(value))
    throw new Error(`${JSON.stringify(value)} is no hex`);
  return Buffer.from(value, 'hex');
}
