import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';

export interface PolicyRequest {
  readonly path: string;
  readonly body: Record<string, unknown>;
}

const NO_ROOTS = '00'.repeat(32);

/**
 * An auth service with the calls of notes/epochs.md section 8, and with the older ones, for which launch tickets do not
 * exist. It decides by tickets and operations alone.
 */
export class PolicyService {
  /** How a service before dstack 0.6.4 answers the newer calls; null for a newer one. */
  withoutAuthorize: number | null = null;
  /** False for a service that has dropped all applications, when it is asked about their epochs. */
  knowsApps = true;
  /** Answered in place of everything else; null for none. */
  status: number | null = null;
  rootEpoch = 0;
  appEpoch = 0;
  /** Hash of the registered root keys up to the current epoch, hex; without them all but bootstrap is refused. */
  rootEpochHash = NO_ROOTS;
  /** Registered and not yet current; null for none. */
  nextRootEpochHash: string | null = null;
  /** Hashes, of which a machine must present one; null where none is needed. */
  tickets: readonly string[] | null = null;
  /** Reasons for which it refuses everybody, by operation. */
  refusals: Readonly<Record<string, string>> = {};
  /** A root epoch that nobody may ask for; null for none. */
  closedRootEpoch: number | null = null;
  /** Further members of each decision. */
  extensions: object = {};
  /** All requests since the last `take`. */
  #asked: PolicyRequest[] = [];
  readonly #server: Server;

  constructor() {
    this.#server = createServer((request, response) => {
      const chunks: Buffer[] = [];
      request.on('data', (chunk: Buffer) => chunks.push(chunk));
      request.once('end', () => {
        const body = JSON.parse(Buffer.concat(chunks).toString() || '{}') as PolicyRequest['body'];
        const asked = { path: request.url ?? '', body };
        this.#asked.push(asked);
        const unknown = !this.knowsApps && asked.path.startsWith('/app/') ? 404 : null;
        const status = this.status ?? (asked.path.startsWith('/authorize') ? this.withoutAuthorize : unknown);
        response.writeHead(status ?? 200).end(JSON.stringify(status === null ? this.#answer(asked) : {}));
      });
    });
  }

  async start(host = '127.0.0.1'): Promise<string> {
    await new Promise<void>((resolve) => this.#server.listen(0, host, resolve));
    return `http://${host}:${(this.#server.address() as AddressInfo).port}`;
  }

  stop(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  take(): readonly PolicyRequest[] {
    const asked = this.#asked;
    this.#asked = [];
    return asked;
  }

  #answer({ path, body }: PolicyRequest): object {
    const { rootEpoch, rootEpochHash } = this;
    const root = rootEpochHash === NO_ROOTS ? {} : { rootEpoch, rootEpochHash: `0x${rootEpochHash}` };
    if (path === '/')
      return { status: 'ok', kmsContractAddr: '', gatewayAppId: '', chainId: 1, appImplementation: '', ...root };
    if (path.startsWith('/app/')) return { currentAppEpoch: this.appEpoch };
    if (path.startsWith('/bootAuth/')) return { isAllowed: true, gatewayAppId: 'older', reason: '' };
    const rejectionReason = this.#objection(body);
    return {
      authorized: rejectionReason === '',
      rejectionReason,
      ...this.extensions,
      gatewayAppId: 'newer',
      currentRootEpoch: rootEpoch,
      currentAppEpoch: this.appEpoch,
      currentRootEpochHash: `0x${this.rootEpochHash}`,
      latestRootEpoch: rootEpoch + (this.nextRootEpochHash === null ? 0 : 1),
      latestRootEpochHash: `0x${this.nextRootEpochHash ?? this.rootEpochHash}`,
    };
  }

  #objection({ operation, launchTicketHash, requestedRootEpoch }: PolicyRequest['body']): string {
    const refusal = this.refusals[String(operation)];
    if (refusal !== undefined) return refusal;
    if (this.closedRootEpoch !== null && requestedRootEpoch === this.closedRootEpoch) return 'not in that epoch';
    if (operation === 'kms_bootstrap') return '';
    if (this.rootEpochHash === NO_ROOTS) return 'Root epoch not registered';
    if (this.tickets === null || operation === 'kms_serve' || operation === 'kms_export_keys') return '';
    return this.tickets.includes(String(launchTicketHash)) ? '' : 'Invalid launch ticket';
  }
}
